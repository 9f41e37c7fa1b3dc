//! Tests of `check`. Each starts from the facts of a healthy cluster, introduces a fault, and looks at the resulting
//! row.

mod actors;
mod defaults;
mod hooks;
mod patches;
mod platforms;
mod setups;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::*;
use crate::core::facts::certificate::Certificate;
use crate::core::facts::metrics::Metrics;
use crate::core::facts::pod::Pod;
use crate::core::facts::seen::Unseen;
use crate::core::facts::service::{Raft, Room, ServicePod};
use crate::core::sample::{self, now, root, typed};

const STORE: &str = "etcd_server_quota_backend_bytes 1000\netcd_mvcc_db_total_size_in_bytes ";

fn certificates(days: i64) -> Vec<Certificate> {
    Certificate::from_pem(root(days).as_bytes())
}

fn service(role: Role) -> Service {
    let replica = |number| {
        let mut pod = sample::read_pod(&sample::pod(&format!("{}-{number}", role.name()), ""));
        pod.is_ours = true;
        let room = (role == Role::Scheduler).then_some(Room::Enough);
        let raft = Raft { leader: Some("a".into()), quorum: true, voters: 3, room, ..Raft::default() };
        ServicePod { pod, metrics: Ok(Metrics(format!("{STORE}10\n"))), raft: Ok(raft) }
    };
    Service {
        role,
        wanted: Some(3),
        replicas: (0..3).map(replica).collect(),
        claims: Vec::new(),
        is_held: false,
        backed_up: None,
    }
}

fn healthy() -> Facts {
    let pem = root(300);
    let anchors = Certificate::from_pem(pem.as_bytes());
    let client = json!({"caBundle": BASE64_STANDARD.encode(&pem), "service": {"namespace": "dapr-system"}});
    let schema = json!({"openAPIV3Schema": {"properties": {"spec": {"items": {"properties": {"route": {}}}}}}});
    let crd = json!({"spec": {
        "names": {"kind": "Subscription"},
        "versions": [{"name": "v2alpha1", "served": true, "schema": schema}],
        "conversion": {"strategy": "Webhook", "webhook": {"clientConfig": client}},
    }});
    let mut pod = sample::read_pod(&sample::pod("cart-0", "cart"));
    pod.container.as_mut().unwrap().anchors = anchors.clone();
    Facts {
        now: now(),
        namespace: "dapr-system".into(),
        kubernetes: "v1.30.0".into(),
        definitions: vec![Definition { released: crd.clone(), installed: Ok(crd) }],
        services: Ok(Role::ALL.map(service).into()),
        endpoint_slices: Ok(Vec::new()),
        injector_webhook: Ok(typed(&json!({"webhooks": [{"clientConfig": client, "namespaceSelector": {}}]}))),
        injection: Probe { namespace: "shop".into(), answer: Ok(()), was_counted: Ok(true) },
        conversion: Ok(()),
        is_quick: true,
        anchors: Ok(anchors),
        retired_roots: crate::core::facts::certificate::RetiredRoots::default(),
        issuer_chain: Ok(certificates(300)),
        backups: Err(Unseen::Absent),
        budgets: Vec::new(),
        hooks: Vec::new(),
        chart_warnings: String::new(),
        secret_readers: Ok(Vec::new()),
        backlog_users: Ok(Vec::new()),
        pods: Ok(vec![pod]),
        faulty_objects: Ok(Vec::new()),
    }
}

fn of(facts: &mut Facts, role: Role) -> &mut Service {
    facts.services.as_mut().unwrap().iter_mut().find(|service| service.role == role).unwrap()
}

fn each(facts: &mut Facts, role: Role, change: impl Fn(&mut ServicePod)) {
    of(facts, role).replicas.iter_mut().for_each(change);
}

fn reports(facts: &mut Facts, role: Role, page: &str) {
    each(facts, role, |replica| replica.metrics = Ok(Metrics(page.into())));
}

fn scheduler_state(facts: &mut Facts, number: usize) -> &mut Raft {
    of(facts, Role::Scheduler).replicas[number].raft.as_mut().unwrap()
}

fn fix_of(facts: &Facts, id: &str) -> String {
    Report::health(facts).checks.into_iter().find(|row| row.id == id).unwrap().verdict.fix.unwrap()
}

fn app(facts: &mut Facts) -> &mut Pod {
    &mut facts.pods.as_mut().unwrap()[0]
}

fn crd(facts: &mut Facts) -> &mut Value {
    &mut facts.definitions[0].installed.as_mut().unwrap()["spec"]
}

fn assert_link_exists(link: &str) {
    assert!(manual::find(manual::command(link).rsplit(' ').next().unwrap()).is_some(), "{link}");
}

/// Exactly these rows are not ok. Each is "id: status: a part of its message".
#[track_caller]
fn assert_rows(report: &Report, expected: &[&str]) {
    let rows: Vec<_> = report.checks.iter().filter(|row| row.verdict.status != Status::Ok).collect();
    assert_eq!(rows.len(), expected.len(), "{rows:#?}");
    for (Row { id, verdict }, expected) in rows.into_iter().zip(expected) {
        let part = expected.strip_prefix(&format!("{id}: {:?}: ", verdict.status));
        assert!(part.is_some_and(|part| verdict.message.contains(part)), "{expected}\n{id}: {verdict:#?}");
        verdict.link.into_iter().for_each(assert_link_exists);
    }
}

#[track_caller]
fn assert_named(fault: impl FnOnce(&mut Facts), expected: &[&str]) {
    let mut facts = healthy();
    fault(&mut facts);
    assert_rows(&Report::health(&facts), expected);
}

#[test]
fn a_healthy_cluster_has_only_good_rows() {
    let text = Report::health(&healthy()).text(Colours::Off);
    assert!(
        text.starts_with("ok    kubernetes          Kubernetes v1.30.0 answers\n")
            && text.ends_with("\n2 with a note, 25 ok\n"),
        "{text}"
    );
}

#[test]
fn a_control_plane_that_is_not_seen_is_neither_good_nor_bad() {
    let mut slow = Facts { services: Err(Unseen::Late), conversion: Err(Unseen::Late), is_quick: false, ..healthy() };
    (slow.injection.answer, slow.injection.was_counted) = (Err(Unseen::Late), Err(Unseen::Late));
    let report = Report::health(&slow);
    assert!(report.is_blind() && report.count(Status::Failed) == 0, "{report:#?}");
    let text = report.text(Colours::Off);
    assert!(text.matches("no answer within").count() == 1 && text.contains("a longer --timeout"), "{text}");
    assert!(!Report::health(&healthy()).is_blind());
    let [services, pods] = ["get deployments", "list pods"].map(|right| Unseen::Forbidden(right.into()));
    let text = Report::health(&Facts { services: Err(services), pods: Err(pods), ..healthy() }).text(Colours::Off);
    assert!(["get deployments (", "list pods ("].iter().all(|right| text.matches(right).count() == 1), "{text}");
}

#[test]
fn faults_of_the_cluster_and_its_crds_are_named() {
    assert_named(|f| f.kubernetes = "v1.29.9".into(), &["kubernetes: Failed: 1.30 and newer"]);
    assert_named(|f| f.definitions[0].installed = Err(Unseen::Absent), &["crds: Failed: no CRD for Subscription"]);
    let older = |f: &mut Facts| crd(f)["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] = json!({});
    assert_named(older, &["crds: Failed: drops Subscription.spec.route"]);
    let newer = |f: &mut Facts| {
        older(f);
        crd(f)["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["later"] = json!({});
    };
    assert_named(newer, &["crds: Warning: lack Subscription.spec.route"]);
    let upstream = |f: &mut Facts| {
        older(f);
        each(f, Role::Operator, |replica| replica.pod.is_ours = false);
    };
    assert_named(upstream, &[]);
    let nothing = Role::ALL.map(|role| Service {
        role,
        wanted: None,
        replicas: Vec::new(),
        claims: Vec::new(),
        is_held: false,
        backed_up: None,
    });
    assert_named(|f| f.services = Ok(nothing.into()), &["control-plane: Failed: namespace dapr-system"]);
}

#[test]
fn faults_of_replicas_are_named() {
    let stop = |replica: &mut ServicePod| (replica.pod.is_ready, replica.pod.trouble) = (false, Some("no node".into()));
    assert_named(
        |f| stop(&mut of(f, Role::Sentry).replicas[1]),
        &["sentry: Warning: 2 of 3 replicas ready; sentry-1: no node"],
    );
    assert_named(|f| each(f, Role::Sentry, stop), &["sentry: Failed: sidecars cannot start"]);
    assert_named(|f| of(f, Role::Sentry).wanted = Some(0), &["sentry: Failed: scaled to 0"]);
    assert_named(|f| of(f, Role::Sentry).wanted = None, &["sentry: Failed: does not exist"]);
    assert_named(|f| of(f, Role::Placement).wanted = None, &[]);
    assert_named(|f| reports(f, Role::Sentry, "dapr_certificate_expiry_seconds -1"), &["sentry: Warning: has expired"]);
    assert_named(
        |f| of(f, Role::Sentry).replicas[0].pod.is_ours = false,
        &["versions: Warning: and upstream's 1.18.3"],
    );
    let stale = "dapr_operator_watch_stale_seconds{kind=\"Component\"} 301";
    assert_named(|f| reports(f, Role::Operator, stale), &["watches: Failed: its watch of Component"]);
}

#[test]
fn a_limit_is_named_before_it_is_reached() {
    let mut facts = healthy();
    reports(&mut facts, Role::Operator, "dapr_operator_connections_used_ratio 0.79");
    assert!(!Report::health(&facts).text(Colours::Off).contains("capacity"));
    reports(&mut facts, Role::Operator, "dapr_operator_connections_used_ratio 0.81");
    assert_eq!(fix_of(&facts, "capacity"), "raise dapr_operator.maxConnections");
    reports(&mut facts, Role::Operator, r#"dapr_limit_used_ratio{limit="memory"} 0.9"#);
    assert_eq!(fix_of(&facts, "capacity"), "raise dapr_operator.resources.limits.memory");
    assert_rows(&Report::health(&facts), &[]);
}

#[test]
fn a_webhook_that_fails_open_is_not_taken_for_reached() {
    let unreached = |f: &mut Facts| f.injection.was_counted = Ok(false);
    assert_named(unreached, &["injector-webhook: Failed: the way to it is blocked"]);
    let late = |was_counted, is_quick| {
        move |f: &mut Facts| {
            (f.injection.answer, f.injection.was_counted, f.is_quick) = (Err(Unseen::Late), was_counted, is_quick);
        }
    };
    assert_named(late(Err(Unseen::Late), true), &["injector-webhook: Failed: waits for the injector"]);
    assert_named(late(Err(Unseen::Late), false), &["injector-webhook: Unknown: no answer"]);
    assert_named(late(Ok(true), true), &[]);
    let with = |field: &'static str, value: Value| {
        move |f: &mut Facts| {
            unreached(f);
            let mut configuration = json!(f.injector_webhook.as_ref().unwrap());
            configuration["webhooks"][0][field] = value;
            f.injector_webhook = Ok(typed(&configuration));
        }
    };
    assert_named(with("clientConfig", json!({})), &["injector-webhook: Failed: caBundle lacks the root"]);
    assert_named(with("objectSelector", json!({"matchLabels": {}})), &["injector-webhook: Unknown: selectors"]);
    assert_named(|f| f.injector_webhook = Err(Unseen::Absent), &["injector-webhook: Failed: does not exist"]);
    let refused = Err(Unseen::Failed("conversion webhook for dapr.io/v1alpha1 failed".into()));
    assert_named(|f| f.conversion = refused, &["conversion-webhook: Failed: the operator is ready"]);
    assert_named(
        |f| crd(f)["conversion"] = json!({"strategy": "None"}),
        &["conversion-webhook: Failed: has no conversion"],
    );
}

#[test]
fn only_a_failing_webhook_whose_pod_has_just_become_ready_is_settling() {
    let settles = |fault: fn(&mut Facts), role: Role, ready_for: i64| {
        let mut facts = healthy();
        fault(&mut facts);
        of(&mut facts, role).replicas[0].pod.since = Some(now() - jiff::SignedDuration::from_secs(ready_for));
        is_settling(&facts)
    };
    let unreached = |f: &mut Facts| f.injection.was_counted = Ok(false);
    let refused = |f: &mut Facts| f.conversion = Err(Unseen::Failed("conversion webhook failed".into()));
    assert!(settles(refused, Role::Operator, 1) && settles(unreached, Role::Injector, 1));
    assert!(!settles(refused, Role::Operator, 10) && !settles(refused, Role::Injector, 1));
    assert!(!settles(|_| {}, Role::Operator, 1));
}

#[test]
fn an_external_issuer_is_judged_by_its_renewal() {
    let external = |due_hours: i64, problem: u8, chain_days: &'static [i64]| {
        move |f: &mut Facts| {
            f.issuer_chain = Ok(chain_days.iter().flat_map(|days| certificates(*days)).collect());
            let (due, left) = (due_hours * 3600, (due_hours + 48) * 3600);
            let problem = format!("dapr_sentry_issuer_problem{{reason=\"unavailable\"}} {problem}");
            let times =
                format!("dapr_sentry_issuer_renewal_seconds {due}\ndapr_sentry_issuer_remaining_seconds {left}");
            reports(f, Role::Sentry, &format!("{times}\n{problem}"));
        }
    };
    assert_named(external(24, 0, &[3]), &[]);
    assert_named(external(0, 0, &[2]), &[]);
    assert_named(
        external(24, 1, &[3]),
        &["issuer: Warning: (unavailable); the issuer is valid until 2026-01-04 12:00 UTC, for 3d"],
    );
    assert_named(
        external(-3, 1, &[2]),
        &["issuer: Warning: overdue by 3h (unavailable); the issuer is valid until 2026-01-03 09:00"],
    );
    assert_named(external(-30, 0, &[1]), &["issuer: Failed: the issuer is valid until 2026-01-02 06:00 UTC, for 18h"]);
    assert_named(external(24, 0, &[3, 20]), &["issuer: Warning: the signer of the issuer expires in 20d"]);
    let unmoved = "dapr_sentry_issuer_problem{reason=\"unbridgeable\"} 1\ndapr_sentry_issuer_expiry_seconds 8640000";
    assert_named(
        |f| reports(f, Role::Sentry, unmoved),
        &["issuer: Warning: (unbridgeable); its issuer expires in 100d"],
    );
}

#[test]
fn faults_of_the_authority_are_named_also_without_the_secret() {
    assert_named(|f| f.issuer_chain = Ok(certificates(-2)), &["issuer: Failed: expired 2d ago, on 2025-12-30"]);
    assert_named(|f| f.issuer_chain = Ok(certificates(29)), &["issuer: Warning: expires in 29d"]);
    assert_named(|f| f.issuer_chain = Ok(Vec::new()), &["issuer: Failed: cannot be read"]);
    assert_named(
        |f| f.issuer_chain = Ok([certificates(300), f.anchors.clone().unwrap(), certificates(2)].concat()),
        &[],
    );
    let told = |page: &'static str| {
        move |f: &mut Facts| {
            f.issuer_chain = Err(Unseen::Forbidden("get secrets".into()));
            reports(f, Role::Sentry, page);
        }
    };
    assert_named(told("dapr_sentry_bundle_problem{reason=\"expired\"} 1"), &["issuer: Failed: stored CA (expired)"]);
    assert_named(told("dapr_sentry_bundle_problem{reason=\"unreachable\"} 1"), &["issuer: Failed: cannot read"]);
    assert_named(told("dapr_sentry_issuercert_expiry_timestamp 1.7674e+09"), &["issuer: Warning: on 2026-01-03"]);
    assert_named(told(""), &["issuer: Unknown: you may not get secrets"]);
    assert_named(
        |f| f.anchors = Ok(certificates(-2)),
        &["root: Failed: expired", "sidecar-roots: Failed: shop/cart-0"],
    );
    assert_named(
        |f| f.anchors.as_mut().unwrap().extend(certificates(600)),
        &["sidecar-roots: Warning: only the old root"],
    );
    let rotating = |f: &mut Facts| {
        f.anchors.as_mut().unwrap().extend(certificates(600));
        reports(f, Role::Sentry, "dapr_sentry_old_root_end_timestamp_seconds 1767400200");
    };
    assert_named(rotating, &["sidecar-roots: Warning: on 2026-01-03 00:30 UTC"]);
    let retired = |f: &mut Facts| {
        let stolen = certificates(9).remove(0);
        f.retired_roots = crate::core::sample::retired(&stolen);
        f.pods.as_mut().unwrap()[0].container.as_mut().unwrap().anchors.push(stolen);
    };
    assert_named(retired, &["sidecar-roots: Warning: still trust a retired root"]);
    assert_named(told("dapr_sentry_leaving_external_root 1"), &["issuer: Warning: moves to a root of its own"]);
}

#[test]
fn faults_of_the_majorities_are_named() {
    let raft =
        |change: fn(&mut Raft)| move |f: &mut Facts| each(f, Role::Scheduler, |one| change(one.raft.as_mut().unwrap()));
    assert_named(raft(|raft| raft.quorum = false), &["scheduler-quorum: Failed: no quorum, so jobs wait: 3 of 3"]);
    assert_named(raft(|raft| raft.missing = vec!["b".into()]), &["scheduler-quorum: Warning: unreachable: b"]);
    assert_named(raft(|raft| raft.complete = Some(false)), &["scheduler-quorum: Failed: not migrated"]);
    let upstream = |metrics: Seen<&'static str>| {
        move |f: &mut Facts| {
            let metrics = metrics.map(|page| Metrics(page.into()));
            each(f, Role::Placement, |one| (one.raft, one.metrics) = (Err(Unseen::Absent), metrics.clone()));
        }
    };
    assert_named(upstream(Ok("dapr_placement_leader_status 1")), &[]);
    assert_named(upstream(Ok("dapr_placement_leader_status 0")), &["placement-quorum: Failed: actors stop"]);
    assert_named(
        upstream(Err(Unseen::Forbidden("forward".into()))),
        &["placement-quorum: Unknown: you may not forward"],
    );
}

#[test]
fn a_damaged_replica_among_sound_ones_is_a_warning_also_if_it_is_not_ready() {
    let mut facts = healthy();
    scheduler_state(&mut facts, 1).damage = Some("tables/7".into());
    let damaged = "scheduler-store: Warning: the store of scheduler-1 is corrupt: tables/7";
    assert_rows(&Report::health(&facts), &[damaged]);
    let command = "kubectl exec --namespace dapr-system scheduler-1 -- /scheduler repair";
    assert!(fix_of(&facts, "scheduler-store").ends_with(command));

    let page = json!({
        "leader": null, "quorum": false, "voters": 0, "missing": [],
        "damage": "tables/7", "room": "enough", "abstains": false,
    });
    *scheduler_state(&mut facts, 1) = serde_json::from_value(page).unwrap();
    of(&mut facts, Role::Scheduler).replicas[1].pod.is_ready = false;
    assert_rows(&Report::health(&facts), &["scheduler: Warning: 2 of 3 replicas ready", damaged]);
}

#[test]
fn a_failing_disk_is_a_warning_and_a_replaced_store_needs_a_person() {
    let mut facts = healthy();
    for (health, row) in [
        ("unavailable", "scheduler-store: Warning: reports errors: scheduler-1"),
        ("replaced", "scheduler-store: Failed: others lack: scheduler-1"),
    ] {
        scheduler_state(&mut facts, 1).health = Some(health.into());
        assert_rows(&Report::health(&facts), &[row]);
    }
    assert!(fix_of(&facts, "scheduler-store").ends_with("scheduler-1 -- /scheduler repair"));
}

#[test]
fn damage_of_the_only_replica_fails_and_its_text_cannot_steer_the_terminal() {
    let mut facts = healthy();
    let scheduler = of(&mut facts, Role::Scheduler);
    scheduler.wanted = Some(1);
    scheduler.replicas.truncate(1);
    scheduler_state(&mut facts, 0).damage = Some("log\u{1b}[2J\nok".into());
    let report = Report::health(&facts);
    assert_rows(&report, &["scheduler-store: Failed: the store of scheduler-0 is corrupt"]);
    assert!(report.text(Colours::Off).contains(r"is corrupt: log\u{1b}[2J\nok"));
    assert!(fix_of(&facts, "scheduler-store").starts_with("kubectl exec"));
}

#[test]
fn a_missing_leader_is_explained_by_abstentions_and_damage() {
    let mut leaderless = healthy();
    each(&mut leaderless, Role::Scheduler, |one| one.raft.as_mut().unwrap().quorum = false);

    let mut facts = leaderless.clone();
    let follower = scheduler_state(&mut facts, 1);
    (follower.quorum, follower.leader) = (true, Some("scheduler-0".into()));
    assert_rows(&Report::health(&facts), &["scheduler-quorum: Failed: no quorum"]);

    let mut facts = leaderless.clone();
    scheduler_state(&mut facts, 0).abstains = true;
    assert!(fix_of(&facts, "scheduler-quorum").starts_with("let the replicas reach each other"));
    of(&mut facts, Role::Scheduler).replicas.truncate(2);
    let abstention = "scheduler-quorum: Failed: 2 of 3 members running; not voting yet after a torn write: scheduler-0";
    assert_rows(&Report::health(&facts), &["scheduler: Warning: 2 of 3", abstention]);
    assert!(fix_of(&facts, "scheduler-quorum").starts_with("bring back all replicas"));

    let mut facts = leaderless;
    for number in [0, 2] {
        scheduler_state(&mut facts, number).damage = Some("log".into());
    }
    let quorum = "scheduler-quorum: Failed: with a corrupt store: scheduler-0, scheduler-2";
    assert_rows(&Report::health(&facts), &[quorum, "scheduler-store: Failed: log; the store of scheduler-2"]);
    assert!(fix_of(&facts, "scheduler-quorum").contains("scheduler-store"));
    assert!(fix_of(&facts, "scheduler-store").starts_with("bring back a leader"));
}

#[test]
fn one_volume_without_space_fails() {
    let room = |word: &'static str| {
        move |f: &mut Facts| scheduler_state(f, 2).room = serde_json::from_value(json!(word)).unwrap()
    };
    assert_named(room("enough"), &[]);
    assert_named(room("short"), &["scheduler-volumes: Failed: short of space: scheduler-2"]);
    assert_named(room("full"), &["scheduler-volumes: Failed: full: scheduler-2"]);
}

#[test]
fn a_scheduler_that_tells_nothing_of_its_store_gets_no_rows_for_it() {
    let earlier = json!({"leader": "a", "quorum": true, "voters": 3, "missing": [], "complete": true});
    for raft in [Ok(serde_json::from_value::<Raft>(earlier).unwrap()), Err(Unseen::Absent)] {
        let mut facts = healthy();
        reports(&mut facts, Role::Scheduler, &format!("{STORE}10\netcd_server_is_leader 1"));
        each(&mut facts, Role::Scheduler, |one| one.raft.clone_from(&raft));
        let report = Report::health(&facts);
        assert_rows(&report, &[]);
        assert!(report.checks.iter().all(|row| row.id != "scheduler-store" && row.id != "scheduler-volumes"));
    }
}

#[test]
fn faults_of_the_store_and_its_backups_are_named() {
    assert_named(|f| reports(f, Role::Scheduler, &format!("{STORE}799")), &[]);
    assert_named(
        |f| reports(f, Role::Scheduler, &format!("{STORE}800")),
        &["room-for-jobs: Warning: 800 B of 1000 B (80 %)"],
    );
    assert_named(|f| reports(f, Role::Scheduler, &format!("{STORE}950")), &["room-for-jobs: Failed: is full"]);
    let unlimited = STORE.replace("1000", "9.2e+18") + "10";
    assert_named(
        |f| reports(f, Role::Scheduler, &unlimited),
        &["room-for-jobs: Unknown: only the size of the volumes"],
    );
    let began = |time: &str, active: &[Value]| {
        let status = json!({"lastSuccessfulTime": "2025-12-29T12:00:00Z", "lastScheduleTime": time, "active": active});
        move |f: &mut Facts| f.backups = Ok(typed(&json!({"status": status})))
    };
    assert_named(began("2025-12-29T11:59:00Z", &[]), &[]);
    assert_named(began("2026-01-01T11:59:00Z", &[json!({})]), &[]);
    assert_named(began("2026-01-01T09:00:00Z", &[json!({})]), &["backup: Warning: has not ended"]);
    assert_named(
        began("2026-01-01T09:00:00Z", &[]),
        &["backup: Failed: 3h ago has failed; the last backup was made 3d ago"],
    );
    assert_named(|f| f.backups = Ok(typed(&json!({"spec": {"suspend": true}}))), &["backup: Warning: suspended"]);
}

#[test]
fn the_newer_of_a_scheduled_backup_and_one_by_hand_counts() {
    let row = |by_hand: &str, cron_job: Seen<Value>| {
        let mut facts = Facts { backups: cron_job.map(|json| typed(&json)), ..healthy() };
        of(&mut facts, Role::Scheduler).backed_up = by_hand.parse().ok();
        let verdict = Report::health(&facts).checks.into_iter().find(|row| row.id == "backup").unwrap().verdict;
        format!("{:?}: {}", verdict.status, verdict.message)
    };
    let (hour, old) = ("2026-01-01T10:00:00Z", "2025-12-01T12:00:00Z");
    assert_eq!(row("", Err(Unseen::Absent)), "Ok: no backup is known; none is scheduled");
    assert_eq!(row(hour, Err(Unseen::Absent)), "Ok: the last backup was made 2h ago; none is scheduled");
    let status = json!({"lastSuccessfulTime": "2025-12-29T12:00:00Z", "lastScheduleTime": "2026-01-01T09:00:00Z"});
    let failed = "the scheduled backup of 3h ago has failed; the last backup was made";
    assert_eq!(row(hour, Ok(json!({ "status": status }))), format!("Warning: {failed} 2h ago"));
    assert_eq!(row(old, Ok(json!({ "status": status }))), format!("Failed: {failed} 3d ago"));
}

#[test]
fn faults_of_sidecars_are_named() {
    assert_named(|f| app(f).container = None, &["sidecars-injected: Failed: 1 pod (shop/cart-0)"]);
    assert_named(|f| app(f).container.as_mut().unwrap().has_exited = true, &["sidecars-running: Warning: cart-0"]);
    for version in ["1.15.9", "1.19.0"] {
        let unsupported = |f: &mut Facts| app(f).container.as_mut().unwrap().version = Some(version.into());
        assert_named(unsupported, &["sidecar-versions: Warning: cart-0"]);
    }
    assert_named(|f| f.faulty_objects = sample::shop().faulty(), &["resources: Warning: Component shop/typo"]);
}

#[test]
fn before_an_install_rights_nodes_and_storage_count_and_before_an_upgrade_the_version() {
    let lacking = Prerequisites {
        denied: Ok(vec!["secrets"]),
        nodes: Ok(vec![typed(&json!({}))]),
        storage_classes: Ok(vec![]),
        setup: Ok(Setup::default()),
    };
    let (rights, nodes) = ("rights: Failed: not create secrets", "nodes: Failed: no Linux node");
    let mut facts = healthy();
    each(&mut facts, Role::Operator, |replica| replica.pod.container.as_mut().unwrap().version = Some("1.15.0".into()));
    let old =
        [rights, nodes, "upgrade: Failed: too old", "versions: Warning: mixed", "sidecar-versions: Warning: newer"];
    assert_rows(&Report::readiness(&facts, &lacking), &old);
    facts.services.as_mut().unwrap().iter_mut().for_each(|service| service.wanted = None);
    facts.definitions[0].installed = Err(Unseen::Absent);
    let (other, storage) = ("control-plane: Failed: webhook exists", "storage: Warning: no default StorageClass");
    assert_rows(&Report::readiness(&facts, &lacking), &[rights, nodes, other, storage]);
    facts.injector_webhook = Err(Unseen::Absent);
    assert_rows(&Report::readiness(&facts, &lacking), &[rights, nodes, storage]);
}

#[test]
fn a_jwt_key_that_the_new_sidecar_refuses_is_named_before_an_upgrade() {
    for (bytes, expected) in [(512, &[][..]), (1024, &["jwt-key: Warning: 8192 bits"])] {
        let modulus = base64::prelude::BASE64_URL_SAFE_NO_PAD.encode([vec![0], vec![0xff; bytes]].concat());
        let keys = json!({"keys": [{"kty": "EC"}, {"kty": "RSA", "n": modulus}]});
        let trust_bundle = typed(&json!({"data": {"ca.crt": root(300), "jwks.json": keys.to_string()}}));
        let setup = Ok(Setup { trust_bundle, ..Setup::default() });
        let (nodes, storage_classes) = (Ok(Vec::new()), Ok(Vec::new()));
        let mut report =
            Report::readiness(&healthy(), &Prerequisites { denied: Ok(Vec::new()), nodes, storage_classes, setup });
        report.checks.retain(|row| row.id != "nodes");
        assert_rows(&report, expected);
    }
}

#[test]
fn a_downgrade_of_the_sidecar_is_a_note() {
    for (version, is_newer) in [("1.18.11", false), (env!("CARGO_PKG_VERSION"), false), ("1.19.99", true)] {
        let mut facts = healthy();
        each(&mut facts, Role::Operator, |replica| {
            replica.pod.container.as_mut().unwrap().version = Some(version.into());
        });
        let verdict = services::upgrade(&facts);
        assert_eq!((verdict.status, verdict.message.contains("note: ")), (Status::Ok, is_newer), "{version}");
    }
}

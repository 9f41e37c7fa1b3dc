//! Which failing requests are a fault. `e2e/tests/plugin/compat_failing_apps.rs` makes them fail on a cluster.

use super::*;
use crate::core::facts::backend::Backend;
use crate::core::facts::metrics::Metrics;
use crate::core::traffic::{Reading, Scrape};

const FAILS: &str = r#"dapr_component_state_count{component="store",success="false"}"#;
const WORKS: &str = r#"dapr_component_state_count{component="store",success="true"}"#;
const RETRIED: &str = r#"dapr_component_pubsub_ingress_count{component="events",status="retry",topic="paid"}"#;
const ACCEPTED: &str = r#"dapr_component_pubsub_ingress_count{component="events",status="success",topic="paid"}"#;
const SENT: &str = r#"dapr_runtime_service_invocation_req_sent_total{dst_app_id="bank"}"#;

fn http(path: &str, status: u16) -> String {
    format!(r#"dapr_http_server_request_count{{path="{path}",status="{status}"}}"#)
}

impl Shop {
    /// All series are at 10, and the `rising` ones go up by one each second.
    pub(super) fn counts(self, seconds: u8, rising: &[&str], still: &[&str]) -> Self {
        self.counts_from(10, seconds, rising, still)
    }

    fn counts_from(self, start: u8, seconds: u8, rising: &[&str], still: &[&str]) -> Self {
        let scrape = |more: u8| {
            let all = rising.iter().map(|it| (it, start + more)).chain(still.iter().map(|it| (it, start)));
            Scrape::read(&Metrics(all.map(|(it, count)| format!("{it} {count}\n")).collect::<Vec<_>>().concat()))
        };
        let mut reading = Reading::new(scrape(0));
        reading.again(Ok(scrape(seconds)), seconds.into());
        self.with(|shop| shop.answers().counters = Some(Ok(reading)))
    }

    fn started(self, seconds_ago: i64) -> Self {
        let state = json!({"running": {"startedAt": ago(seconds_ago)}});
        self.with(|shop| shop.objects[0]["status"]["containerStatuses"][0]["state"] = state)
    }

    /// A line each ten seconds until now, with another number for `ID`.
    fn repeats(self, seconds: i64, line: &str) -> Self {
        let lines =
            (0..=seconds / 10).rev().map(|at| format!("{} {}\n", ago(10 * at), line.replace("ID", &at.to_string())));
        self.with(|shop| shop.answers().log = Ok(Log::read(&lines.collect::<String>(), None)))
    }

    fn without_endpoints(self) -> Self {
        let cache = Backend { namespace: "shop".into(), name: "cache".into(), is_certain: false };
        self.with(|shop| _ = shop.evidence.surroundings.dead.insert(cache, "has no ready endpoint"))
    }
}

fn store() -> Shop {
    let mut store = sample::component("store", "state.redis", &[]);
    store["spec"]["metadata"] = json!([{"name": "redisHost", "value": "cache:6379"}]);
    Shop::new().and(store).reports(json!({"components": [{"name": "store"}]}))
}

#[test]
fn a_fault_needs_failures_without_a_success_and_a_second_witness() {
    let (failing, refused) =
        (|seconds| store().counts(seconds, &[FAILS], &[WORKS]), "redis: failed to dial: connection refused");
    let words = failing(2).is(Health::Healthy, "(ComponentFails)");
    assert!(
        ["store fails (2 of 2 in 2s, 12 of 22 since the sidecar started)", "is in the answer", "--interval 1m"]
            .iter()
            .all(|it| words.contains(it)),
        "{words}"
    );
    failing(60).is(Health::Degraded, "ComponentFails");
    failing(2).without_endpoints().is(Health::Degraded, "ComponentFails");
    failing(2).repeats(50, refused).is(Health::Healthy, "(ComponentFails)");
    let words = failing(2).repeats(120, refused).is(Health::Degraded, "ComponentFails");
    assert!(words.contains("has failed for at least 2m") && words.contains(refused), "{words}");
    store().counts(60, &[FAILS, WORKS], &[]).repeats(120, refused).is(Health::Healthy, "(ComponentFails)");
    store().counts(2, &[], &[WORKS]).without_endpoints().is(Health::Healthy, "(ComponentFails)");
    store().counts(2, &[WORKS], &[FAILS]).is(Health::Healthy, "");
    store().counts(2, &[], &[WORKS, FAILS]).is(Health::Healthy, "");
    store().counts(2, &[], &[WORKS, FAILS]).without_endpoints().is(Health::Healthy, "(ComponentFails)");
}

const ACTIVITY: &str = r#"dapr_runtime_workflow_activity_execution_count{activity_name="pay",status="failed"}"#;
const TICK: &str = r#"dapr_component_input_binding_count{component="round",success="false"}"#;
const SECRET: &str = r#"dapr_component_secret_count{component="vault",success="false"}"#;

#[test]
fn a_minute_of_failures_shows_in_the_totals_of_every_building_block() {
    let actors = r#"dapr_grpc_io_server_completed_rpcs{grpc_server_method="/dapr.proto.internals.v1.ServiceInvocation/CallActor",grpc_server_status="Internal"}"#;
    for (failing, reason) in [
        (FAILS, "ComponentFails"),
        (SECRET, "ComponentFails"),
        (
            r#"dapr_component_output_binding_count{component="store",operation="create",success="false"}"#,
            "ComponentFails",
        ),
        (RETRIED, "MessagesRefused"),
        (TICK, "HandlerFails"),
        (ACTIVITY, "HandlerFails"),
        (r#"dapr_runtime_workflow_execution_count{status="failed",workflow_name="settle"}"#, "HandlerFails"),
        (r#"dapr_runtime_actor_reminders_fired_total{actor_type="Locker",success="false"}"#, "HandlerFails"),
        (actors, "CallsFail"),
    ] {
        let working = ["false", "retry", "failed"].into_iter().zip(["true", "success", "success"]);
        let working = working.fold(failing.replace("Internal", "OK"), |series, (bad, good)| series.replace(bad, good));
        let note = format!("({reason})");
        store().counts_from(60, 8, &[failing], &[&working]).is(Health::Degraded, reason);
        store().counts_from(60, 2, &[failing], &[&working]).is(Health::Healthy, &note);
        store().counts_from(1, 8, &[failing], &[&working]).is(Health::Healthy, &note);
        store().counts_from(60, 8, &[failing, &working], &[]).is(Health::Healthy, &note);
    }
}

#[test]
fn one_failure_of_a_rare_request_leaves_the_health_open() {
    let mut shop = store().counts_from(60, 1, &[FAILS], &[WORKS]);
    shop.answers().counters.as_mut().unwrap().as_mut().unwrap().seconds = 8.0;
    shop.is(Health::Unknown, "(ComponentFails)");
}

#[test]
fn what_has_never_succeeded_stays_a_fault_between_two_requests_until_it_is_an_old_burst() {
    for (rising, still) in [(&[TICK][..], &[][..]), (&[], &[TICK])] {
        store().started(300).counts_from(5, 1, rising, still).is(Health::Degraded, "HandlerFails");
    }
    store().started(30).counts(2, &[], &[TICK]).is(Health::Healthy, "(HandlerFails)");
    store().started(3600).counts(2, &[], &[TICK]).is(Health::Healthy, "(HandlerFails)");
    store().started(90).counts_from(4, 2, &[], &[ACTIVITY]).is(Health::Healthy, "(HandlerFails)");
    store().started(3600).counts(2, &[], &[&http("/v1.0/state/stor", 400)]).is(Health::Degraded, "ComponentFails");
}

#[test]
fn normal_work_is_no_fault_however_long_it_is_watched_but_alone_it_proves_no_health() {
    let not_found = r#"dapr_runtime_service_invocation_res_recv_total{src_app_id="bank",status="404"}"#;
    let transaction = r#"dapr_component_state_count{component="store",operation="transaction",success="false"}"#;
    let published = r#"dapr_component_pubsub_egress_count{component="events",success="true",topic="paid"}"#;
    for (series, reasons) in [
        (&[FAILS, &http("/v1.0/state/store", 409)][..], "(ComponentFails)"),
        (&[transaction], "(ComponentFails)"),
        (&[SECRET], "(ComponentFails)"),
        (
            &[r#"dapr_component_output_binding_count{component="store",operation="get",success="false"}"#],
            "(ComponentFails)",
        ),
        (&[SENT, not_found, &http("/v1.0/invoke/bank/method/a", 404)], "(CallsFail)"),
        (&[&http("", 500), &http("", 204)], "(RequestsFail)"),
    ] {
        store().counts(120, &[series, &[published]].concat(), &[]).is(Health::Healthy, reasons);
        store().counts(120, series, &[]).is(Health::Unknown, reasons);
    }
    store()
        .counts(120, &[SENT, &http("/v1.0/healthz", 500), &http("/v1.0/metadata", 404), &http("", 204)], &[])
        .is(Health::Healthy, "");
    let logged =
        |series, line| store().counts(2, &[series], &[]).repeats(120, &format!("t level=debug msg=\"{line}\""));
    logged(SECRET, "failed getting secret a from vault: not found").is(Health::Healthy, "(ComponentFails)");
    logged(transaction, "error in store: possible etag mismatch").is(Health::Healthy, "(ComponentFails)");
    logged(SECRET, "failed getting secret a from vault: it is sealed").is(Health::Degraded, "ComponentFails");
    let retried =
        store().counts(2, &[transaction], &[]).repeats(120, "Error processing operation component[store] output.");
    retried.is(Health::Healthy, "(ComponentFails) (ErrorRepeats)");
    let locked_out = not_found.replace("404", "401");
    store().counts(60, &[SENT, &locked_out], &[]).is(Health::Degraded, "CallsFail");
}

#[test]
fn the_cause_of_failing_actors_and_workflows_is_sought_in_all_that_is_known() {
    let start = http("/v1.0/workflows/dapr/settle/start", 500);
    let flags = ["--app-port=8080", "--placement-host-address=a", "--scheduler-host-address=b"];
    let placed = || Shop::new().flags(&flags).reports(host("1.17.5", "placement: connected"));
    let says = |shop: Shop, series: &str, why: &str| {
        let apps = shop.counts(2, &[series], &[]).judged();
        let cause = &apps.get("shop", "cart").unwrap().causes[0];
        assert!(cause.is_fault && cause.message.contains(why), "{cause:?}");
    };
    says(placed(), &start, "gets no actor state store");
    says(placed().and(actor_store()), &start, "no workflow worker");
    says(placed().and(actor_store()).flags(&flags[..2]), &start, "not connected to the scheduler");
    says(Shop::new().and(actor_store()), &start, "not connected to placement");
    says(
        placed(),
        &http("/v1.0/actors/Locker/{id}/method", 500),
        "its host is cart, and cart gets no actor state store",
    );
    says(placed().and(actor_store()), &http("/v1.0/actors/Lock/{id}/method", 500), "no running app of this namespace");
}

#[test]
fn nothing_is_called_missing_from_a_list_that_was_not_read() {
    let shop = store().counts(2, &[&http("/v1.0/invoke/far/method/a", 500), &http("/v1.0/state/stor", 400)], &[]);
    let mut survey = sample::survey(shop.objects.clone());
    survey.gaps = ["components", "httpendpoints"].map(|plural| Gap { plural, reason: Unseen::Late }).into();
    let told = format!("{:?}", Apps::judge(&survey, &shop.evidence).apps[0].causes);
    assert!(told.contains("has not loaded it") && !told.contains("no such"), "{told}");
}

#[test]
fn requests_that_reach_nobody_are_explained_by_what_the_cluster_has() {
    for (path, status, reason, why) in [
        ("/v1.0/state/stor", 400, "ComponentFails", "let the app name store"),
        ("/v1.0-alpha1/publish/bulk/far/paid", 404, "ComponentFails", "none of that name, unlike other"),
        ("/v1.0/invoke/far/method/a", 500, "CallsFail", "call it as far.other"),
    ] {
        let shop = store().with(|shop| _ = shop.evidence.surroundings.homes.insert("far".into(), vec!["other".into()]));
        let words = shop.counts(2, &[&http(path, status)], &[]).is(Health::Degraded, reason);
        assert!(words.contains(why), "{words}");
    }
    let caller = store().and(sample::pod("bank-0", "bank")).counts(2, &[SENT, &http("/prices", 500)], &[]);
    caller.is(Health::Degraded, "CallsFail");
    assert_eq!(caller.judged().get("shop", "bank").unwrap().causes[0].reason, "NoAppPort");
}

#[test]
fn messages_are_a_fault_if_different_ones_fail_and_the_answer_stays_private() {
    let line = r#"t level=warning msg="retriable error returned from app while processing pub/sub event ID, topic: paid, body: private. status code returned: 500""#;
    let failing = || subscriber(&["cart"]).counts(2, &[RETRIED], &[ACCEPTED]);
    let words = failing().repeats(60, line).is(Health::Degraded, "MessagesRefused");
    assert!(words.contains("topic paid has failed for at least 60s") && words.contains("with 500"), "{words}");
    assert!(!words.contains("private"), "{words}");
    let raw = "t level=error msg=\"error deserializing cloud event in pubsub events and topic paid: invalid\"";
    assert!(failing().repeats(60, raw).is(Health::Degraded, "MessagesRefused").contains("rawPayload"));
    let odd =
        failing().repeats(60, "t level=error msg=\"paid: something new\"").is(Health::Degraded, "MessagesRefused");
    assert!(!odd.contains("app's log"), "{odd}");
    failing().repeats(50, line).is(Health::Healthy, "(MessagesRefused)");
    let one = || failing().repeats(600, &line.replace("ID", "one"));
    one().is(Health::Healthy, "(MessagesRefused)");
    let published = r#"dapr_component_pubsub_egress_count{component="events",success="true",topic="paid"}"#;
    one().counts(60, &[published], &[RETRIED]).is(Health::Healthy, "(MessagesRefused)");
    one().counts(2, &[RETRIED, published], &[ACCEPTED]).is(Health::Degraded, "MessagesRefused");
    one().counts(60, &[RETRIED], &[]).is(Health::Healthy, "(MessagesRefused)");
    subscriber(&["cart"]).repeats(60, line).is(Health::Unknown, "(ErrorRepeats)");
    let dropped = RETRIED.replace("retry", "drop");
    let astray = |scopes| subscriber(scopes).counts(2, &[&dropped], &[]).repeats(60, &line.replace("500", "404"));
    assert!(astray(&["cart"]).is(Health::Degraded, "MessagesRefused").contains("correct the route"));
    astray(&[]).is(Health::Unknown, "(MessagesRefused)");
    let of_another = "t level=error msg=\"error while processing pub/sub event ID: a. status code returned: 404\"";
    assert!(
        !failing().repeats(60, of_another).is(Health::Healthy, "(MessagesRefused) (ErrorRepeats)").contains("route")
    );
    let expired = "t level=warning msg=\"dropping expired pub/sub event ID\"";
    subscriber(&["cart"]).counts(60, &[&dropped], &[]).repeats(60, expired).is(Health::Healthy, "(MessagesRefused)");
    let unwanted = ACCEPTED.replace("status=", "process_status=\"drop\",status=");
    let told = "t level=warning msg=\"DROP status returned from app while processing pub/sub event ID\"";
    let filter = |lines: &[&str]| subscriber(&["cart"]).counts(60, lines, &[]).repeats(60, told);
    assert!(filter(&[&unwanted]).is(Health::Healthy, "(MessagesRefused)").contains("DROP status"));
    filter(&[&unwanted, ACCEPTED]).is(Health::Healthy, "");
    subscriber(&["cart"]).counts(60, &[&unwanted], &[]).is(Health::Healthy, "(MessagesRefused)");
}

#[test]
fn a_log_alone_is_a_fault_only_if_a_subscriber_has_lost_its_broker() {
    let lost = r#"t level=error msg="Error consuming: connection refused" component="events (pubsub.kafka/v1)""#;
    subscriber(&["cart"]).repeats(60, lost).is(Health::Degraded, "ComponentFails");
    subscriber(&["cart"]).repeats(60, lost).counts(2, &[ACCEPTED], &[]).is(Health::Healthy, "");
    subscriber(&["cart"])
        .repeats(60, &lost.replace("connection refused", "odd"))
        .is(Health::Degraded, "ComponentFails");
    let words =
        Shop::new().counts(2, &[], &[]).repeats(600, "export ID has failed").is(Health::Healthy, "(ErrorRepeats)");
    assert!(words.contains("for at least 10m, and last 0s ago: export 0 has failed"), "{words}");
    Shop::new().repeats(600, "error: lost leadership").is(Health::Healthy, "");
}

#[test]
fn check_tells_one_failure_once_also_as_a_note_and_a_failed_reading_fails_nothing() {
    let both = store().counts(2, &[FAILS], &[WORKS]).with(|shop| {
        shop.add_pod("mail-0", "mail");
        shop.evidence.answers.get_mut("shop/mail-0").unwrap().counters = shop.answers().counters.clone();
    });
    let report = Report::default().with_apps(&both.judged(), now());
    let (row, text) = (json!(report.checks[1]), report.text(crate::core::output::view::Colours::Off));
    assert_eq!(
        [&row["id"], &row["status"], &row["isNote"]],
        [&json!("failing/shop/Component-store"), &json!("ok"), &json!(true)]
    );
    let line = "note  failing/shop/Component-store  the Component store fails (2 of 2 in 2s, 12 of 22 since the sidecar \
                started); it affects cart, mail in shop\n";
    assert!(text.contains(line) && text.ends_with("\n2 with a note\n"), "{text}");
    store().with(|shop| shop.answers().counters = Some(Err(Unseen::Late))).is(Health::Unknown, "");
}

#[test]
fn reads_do_not_hide_writes_that_fail_and_a_line_that_has_stopped_is_no_cause() {
    let [read, unread] = [WORKS, FAILS].map(|series| series.replace("success", r#"operation="get",success"#));
    let full = store().counts(60, &[&read, FAILS], &[]).logs(50, &["store has no such key"]);
    let words = full.is(Health::Degraded, "ComponentFails");
    assert!(words.contains("store fails, except for reads") && !words.contains("no such key"), "{words}");
    store().counts(60, &[&read, &unread], &[]).is(Health::Healthy, "(ComponentFails)");
}

#[test]
fn the_backend_of_a_failing_component_is_looked_up_among_many() {
    let shop = (0..60).fold(store().counts(2, &[FAILS], &[]), |shop, number| {
        let mut other = sample::component(&format!("other-{number}"), "state.redis", &[]);
        other["spec"]["metadata"] = json!([{"name": "redisHost", "value": format!("a-{number}:6379")}]);
        shop.and(other)
    });
    let backends = Questions::new(&sample::survey(shop.objects), &shop.evidence.answers).backends;
    assert_eq!((backends.len(), &*backends[0].name), (50, "cache"));
}

#[test]
fn a_subject_its_duration_and_its_error_belong_to_one_failure() {
    let run =
        |name: &str| format!(r#"dapr_runtime_workflow_execution_count{{status="failed",workflow_name="{name}"}}"#);
    let line = |at: i64| {
        let why = if at > 9 { "no such app" } else { "connection refused" };
        format!(
            "{} t level=warning msg=\"Workflow actor 'a': execution failed with an error and is tried again in a while: {why}\"\n",
            ago(10 * at)
        )
    };
    let failing = |start, rising: &[&str], still: &[&str]| {
        let mut shop = store().without_endpoints().counts_from(start, 8, rising, still);
        shop.objects[1]["spec"]["metadata"]
            .as_array_mut()
            .unwrap()
            .push(json!({"name": "actorStateStore", "value": "true"}));
        shop.answers().log = Ok(Log::read(&(0..30).rev().map(line).collect::<String>(), None));
        let causes = shop.judged().apps.remove(0).causes;
        causes.into_iter().filter(|it| it.reason == "HandlerFails").map(|it| it.message).collect::<Vec<_>>()
    };
    let told = failing(1, &[&run("retry")], &[&run("once")]);
    assert!(
        told[0].starts_with("the workflow retry has failed for at least 90s") && told[0].ends_with("refused"),
        "{told:?}"
    );
    assert!(
        told[1].starts_with("the workflow once has failed earlier (no request in the last 8s")
            && !told[1].contains("refused"),
        "{told:?}"
    );
    let both = failing(9, &[&run("a"), &run("b")], &[]);
    assert!(both.len() == 2 && both.iter().all(|it| !it.contains("at least") && !it.contains("refused")), "{both:?}");
}

#[test]
fn an_error_that_has_stopped_stands_below_one_that_goes_on() {
    let apps = store().started(3600).counts(2, &[TICK, &TICK.replace("false", "true")], &[FAILS]).judged();
    let told: Vec<_> = apps.apps[0].causes.iter().map(|it| it.message.split(" (").next().unwrap()).collect();
    assert_eq!(told, ["the handler of the binding round fails at times", "the Component store has failed earlier"]);
}

#[test]
fn a_sidecar_that_expects_another_control_plane_is_cut_off_and_the_network_is_not_blamed() {
    let mut shop = Shop::new().job(None, 0).reports(json!({}));
    shop.objects[0]["spec"]["containers"][0]["env"] =
        json!([{"name": "DAPR_CONTROLPLANE_TRUST_DOMAIN", "value": "old"}]);
    shop.evidence.identity.trust_domain = Some("new".into());
    let told = format!("{:?}", shop.judged().apps[0].causes);
    assert!(
        told.contains("the trust domain old, but the control plane has new") && !told.contains("NetworkPolicy"),
        "{told}"
    );
    let lost = Shop::new().job(None, 0).repeats(90, "Failed to connect to scheduler host: timeout");
    assert_eq!(lost.judged().apps[0].health, Health::Degraded);
}

#[test]
fn an_app_that_has_had_jobs_is_degraded_while_no_scheduler_is_ready() {
    let without = |series| store().counts(2, &[], &[series]).with(|shop| shop.evidence.stopped.push(Role::Scheduler));
    without("dapr_component_job_success_count{}").is(Health::Degraded, "JobsWait");
    without(WORKS).is(Health::Healthy, "");
}

#[test]
fn the_duration_of_a_logged_error_ends_with_its_last_line() {
    let shop = Shop::new().counts(2, &[], &[]).repeats(30, "export ID has failed");
    let apps = shop.with(|shop| shop.evidence.now += SignedDuration::from_secs(50)).judged();
    let cause = &apps.apps[0].causes[0];
    assert!(cause.has_stopped && cause.message.contains("for at least 30s, and last 50s ago"), "{cause:?}");
}

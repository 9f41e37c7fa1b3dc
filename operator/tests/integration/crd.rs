//! The upkeep of the Subscription CRD.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use identity::{Namespace, TrustAnchors};
use operator::webhook::crd::{Contest, Patcher};
use operator::webhook::metrics::WebhookMetrics;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use runtime::CancellationToken;
use runtime::health::Health;
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Asked, Fault, Verb};
use testkit::ca::TestCa;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

const CRDS: &str = "customresourcedefinitions";
const NAME: &str = "subscriptions.dapr.io";
const OURS: &str = "dapr-system";
const SOON: Duration = Duration::from_millis(100);

fn crd(namespace: &str, bundle: &str) -> Value {
    json!({ "spec": { "conversion": {
        "strategy": "Webhook",
        "webhook": { "clientConfig": {
            "service": { "namespace": namespace, "name": "dapr-webhook", "path": "/convert" },
            "caBundle": STANDARD.encode(bundle),
        } },
    } } })
}

fn refusing(refused: Verb, fault: Fault) -> impl Fn(&Asked) -> Option<Fault> {
    move |asked| (asked.verb == refused).then_some(fault)
}

struct Run {
    server: ApiServer,
    anchors: watch::Sender<Option<Arc<TrustAnchors>>>,
    health: Health,
    registry: Registry,
    contests: Arc<Mutex<Vec<Contest>>>,
    _tasks: JoinSet<()>,
}

/// Starts a patcher with the trust anchors `pem`. It runs when the test first waits.
fn start(crd: Option<&Value>, pem: &str) -> Run {
    let server = ApiServer::new();
    server.serve("/apis/apiextensions.k8s.io/v1", CRDS);
    if let Some(crd) = crd {
        server.put(CRDS, "", NAME, crd);
    }
    let (anchors, anchors_rx) = watch::channel(Some(parse(pem)));
    let (health, contests) = (Health::new(), Arc::new(Mutex::new(Vec::new())));
    let (mut registry, metrics) = (Registry::default(), WebhookMetrics::default());
    metrics.register(&mut registry);
    let (reported, target) = (Arc::clone(&contests), health.target("operator-webhook"));
    let patcher = Patcher::new(server.client(), Namespace::parse(OURS).unwrap(), anchors_rx, metrics);
    let patcher = patcher.on_contest(move |contest| reported.lock().push(contest.clone()));
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { patcher.run(target, CancellationToken::new()).await.unwrap() });
    Run { server, anchors, health, registry, contests, _tasks: tasks }
}

fn parse(pem: &str) -> Arc<TrustAnchors> {
    Arc::new(TrustAnchors::parse(pem.to_owned()).unwrap())
}

impl Run {
    /// Returns namespace and CA bundle of each write after this time.
    async fn after(&self, time: Duration) -> Vec<(String, String)> {
        sleep(time).await;
        let written = |Asked { body: patch, .. }| {
            let config = "/spec/conversion/webhook/clientConfig";
            assert_eq!(patch[0]["path"], format!("{config}/service/namespace"));
            assert_eq!(patch[1]["path"], format!("{config}/caBundle"));
            assert_eq!((&patch[0]["op"], &patch[1]["op"]), (&json!("add"), &json!("add")));
            let bundle = STANDARD.decode(patch[1]["value"].as_str().unwrap()).unwrap();
            (patch[0]["value"].as_str().unwrap().to_owned(), String::from_utf8(bundle).unwrap())
        };
        self.server.accepted().into_iter().map(written).collect()
    }

    fn is_in_state(&self, state: &str) -> bool {
        let text = runtime::metrics::exposition(&self.registry).unwrap();
        let lines = text.lines().filter(|line| line.starts_with("dapr_operator_crd_state{") && line.ends_with(" 1"));
        lines.eq([format!("dapr_operator_crd_state{{state=\"{state}\"}} 1")])
    }
}

#[tokio::test(start_paused = true)]
async fn a_crd_that_was_just_applied_is_pointed_here_and_then_left_alone() {
    let pem = TestCa::new().root_pem();
    let run = start(Some(&crd("replaceme", "")), &pem);
    let expected = [(OURS.to_owned(), pem.clone())];
    assert_eq!(run.after(SOON).await, expected);
    assert!(run.health.is_ready() && run.is_in_state("in_place"));
    assert_eq!(run.after(Duration::from_hours(1)).await, expected);
    run.server.put(CRDS, "", NAME, &crd("replaceme", ""));
    assert_eq!(run.after(Duration::from_secs(2)).await.len(), 2, "one version is unreadable until then");
}

#[tokio::test(start_paused = true)]
async fn the_crd_is_polled_only_without_the_right_to_watch_it() {
    let pem = TestCa::new().root_pem();
    // A check may fall between two watches.
    for (forbidden, expected) in [(None, 1..15), (Some(Verb::List), 2400..2402)] {
        let run = start(Some(&crd(OURS, &pem)), &pem);
        run.server.fail(move |asked| (Some(asked.verb) == forbidden).then_some(Fault::Status(403)));
        run.after(Duration::from_hours(1)).await;
        let gets = run.server.count(Verb::Get, NAME);
        assert!(expected.contains(&gets), "{gets} requests in an hour");
        run.server.put(CRDS, "", NAME, &crd("replaceme", ""));
        assert_eq!(run.after(Duration::from_secs(2)).await.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crd_that_cannot_be_pointed_here_keeps_nobody_from_being_ready_and_is_looked_for_again() {
    let pem = TestCa::new().root_pem();
    let none = json!({ "spec": { "conversion": { "strategy": "None" } } });
    let url = json!({ "spec": { "conversion": { "webhook": { "clientConfig": { "url": "https://a" } } } } });
    for (object, forbidden, state) in [
        (None, None, "missing"),
        (Some(json!({})), None, "no_webhook"),
        (Some(none), None, "no_webhook"),
        (Some(url), None, "no_webhook"),
        (Some(crd("replaceme", "")), Some(Verb::Get), "forbidden"),
        (Some(crd("replaceme", "")), Some(Verb::Write), "forbidden"),
    ] {
        let run = start(object.as_ref(), &pem);
        run.server.fail(move |asked| (Some(asked.verb) == forbidden).then_some(Fault::Status(403)));
        assert_eq!(run.after(SOON).await, [], "{state} {object:?}");
        assert!(run.health.is_ready() && run.is_in_state(state), "{state} {object:?}");
        run.after(Duration::from_hours(1)).await;
        let gets = run.server.count(Verb::Get, NAME);
        // An object that can be read is watched instead.
        let expected = if state == "no_webhook" { 1..15 } else { 50..80 };
        assert!(expected.contains(&gets), "{gets} looks in an hour");
        run.server.put(CRDS, "", NAME, &crd("replaceme", ""));
        run.server.heal();
        assert_eq!(run.after(Duration::from_secs(61)).await.len(), 1);
        assert!(run.is_in_state("in_place"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_api_server_delays_readiness_for_a_limited_time() {
    let pem = TestCa::new().root_pem();
    for fault in [Fault::Silence, Fault::Status(500)] {
        let run = start(Some(&crd("replaceme", "")), &pem);
        run.server.fail(refusing(Verb::Get, fault));
        run.after(Duration::from_secs(9)).await;
        assert!(!run.health.is_ready());
        run.after(Duration::from_secs(30)).await;
        assert!(run.health.is_ready() && run.is_in_state("unknown"));
        run.server.heal();
        assert_eq!(run.after(Duration::from_secs(71)).await.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn every_step_of_an_anchor_rotation_is_written_once() {
    let (old, new) = (TestCa::new().root_pem(), TestCa::new().root_pem());
    let both = format!("{old}{new}");
    let run = start(Some(&crd(OURS, &old)), &old);
    assert_eq!(run.after(SOON).await, []);
    for (pem, writes) in [(&both, 1), (&new, 2)] {
        run.anchors.send_replace(Some(parse(pem)));
        let written = run.after(Duration::from_mins(5)).await;
        assert_eq!((written.len(), &written.last().unwrap().1), (writes, pem));
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_anchors_that_could_not_be_written_is_written_later() {
    let (old, new) = (TestCa::new().root_pem(), TestCa::new().root_pem());
    let both = format!("{old}{new}");
    let run = start(Some(&crd(OURS, &both)), &both);
    run.after(SOON).await;
    run.server.fail(refusing(Verb::Write, Fault::Status(500)));
    run.anchors.send_replace(Some(parse(&new)));
    assert_eq!(run.after(SOON).await, []);
    run.server.heal();
    assert_eq!(run.after(Duration::from_secs(11)).await, [(OURS.to_owned(), new)]);
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_knows_more_anchors_is_left_alone() {
    let (old, new) = (TestCa::new().root_pem(), TestCa::new().root_pem());
    let run = start(Some(&crd(OURS, &format!("{new}{old}"))), &old);
    assert_eq!(run.after(Duration::from_mins(9)).await, []);
    assert!(run.is_in_state("in_place"));
}

#[tokio::test(start_paused = true)]
async fn the_crd_is_left_to_another_control_plane_that_insists() {
    let pem = TestCa::new().root_pem();
    let run = start(Some(&crd("replaceme", "")), &pem);
    // After each write, the other one has taken the CRD back before the operator reads it again.
    let rival = run.server.clone();
    run.server.fail(move |_| {
        if !rival.accepted().is_empty() {
            rival.put(CRDS, "", NAME, &crd("other", "theirs"));
        }
        None
    });
    let writes = run.after(Duration::from_mins(25)).await.len();
    assert!((3..=4).contains(&writes), "{writes}");
    assert!(run.is_in_state("contested") && run.health.is_ready());
    let contest = Contest { crd: NAME, ours: Namespace::parse(OURS).unwrap(), theirs: "other".to_owned() };
    assert_eq!(*run.contests.lock(), [contest]);
    run.server.heal();
    let after = run.after(Duration::from_mins(10)).await;
    assert_eq!(after.len(), writes + 1, "tried again");
    assert!(run.is_in_state("in_place"));
}

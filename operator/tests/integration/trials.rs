//! The rules of a Component's trial, one by one. `sim` tests them together.

use std::collections::BTreeMap;
use std::time::Duration;

use identity::{AppId, Namespace};
use operator::core::api_kind::ApiKind::{self, Component};
use operator::core::distribution::app_pod::AppPod;
use operator::core::distribution::index::{Client, Effects, Index, Listing, Phase, Synced};
use operator::core::distribution::ledger::Ledger;
use operator::core::distribution::secret_index::SecretState;
use operator::core::distribution::sidecars::{SidecarId, StreamId};
use operator::raw_object::RawObject;
use serde_json::{Value, json};

/// A replica of the operator. The sidecars 1 and 2 are of the app `cart`, and the higher ones of `pay`.
struct Replica {
    index: Index,
    now: Duration,
    generation: u32,
}

fn id(number: u8) -> SidecarId {
    let app = if number <= 2 { "cart" } else { "pay" };
    SidecarId { app_id: AppId::parse(app).unwrap(), address: Some([10, 0, 0, number].into()) }
}

fn stream(number: u8) -> StreamId {
    StreamId { connection: number.into(), number: number.into() }
}

/// Events as in `1 Updated, 2 Deleted`.
fn events(effects: &Effects) -> String {
    let events = effects.events.iter().map(|(stream, event)| format!("{} {:?}", stream.connection, event.change));
    events.collect::<Vec<_>>().join(", ")
}

impl Replica {
    /// The sidecars 1 to 3 run the Component `store`, whose password is in the Secret `valkey`.
    fn new(fields: &Value) -> Self {
        let ledger = Ledger::new(Namespace::parse("shop").unwrap(), Duration::from_hours(9), true);
        let index = Index::new(Synced { kinds: [true; ApiKind::ALL.len()], pods: true }, ledger);
        let mut replica = Self { index, now: Duration::ZERO, generation: 0 };
        replica.apply("store", fields);
        replica.password("right");
        (1..=3).for_each(|number| replica.start(number));
        assert_eq!(replica.pass(60), "");
        replica
    }

    /// Applies a Component, with these further `fields` by their JSON pointers.
    fn apply(&mut self, name: &str, fields: &Value) -> String {
        self.generation += 1;
        let (generation, version) = (self.generation, self.generation.to_string());
        let password = json!({ "name": "redisPassword", "secretKeyRef": { "name": "valkey", "key": "k" } });
        let mut json = json!({
            "metadata": { "name": name, "namespace": "shop", "uid": name, "generation": generation, "resourceVersion": version, "annotations": {} },
            "spec": { "type": "state.redis", "version": "v1", "initTimeout": "", "ignoreErrors": false, "metadata": [password, { "name": "a" }] },
            "scopes": [],
        });
        for (pointer, value) in fields.as_object().unwrap() {
            *json.pointer_mut(pointer).unwrap() = value.clone();
        }
        let raw: RawObject = serde_json::from_value(json).unwrap();
        events(&self.index.apply(Component, raw.stored(Component).unwrap(), self.now))
    }

    fn password(&mut self, value: &str) -> String {
        let data = BTreeMap::from([("k".to_owned(), value.into())]);
        self.generation += 1;
        events(&self.index.observe_secret("valkey", SecretState::Data(data, self.generation.to_string()), self.now))
    }

    fn list(&mut self, kind: ApiKind, number: u8, phase: Phase) -> Listing {
        self.index.list(kind, Client { id: &id(number), connection: number.into() }, phase, self.now)
    }

    /// The passwords in the answer to a poll, in base64.
    fn polled(&mut self, number: u8) -> Vec<Value> {
        let Listing::Shown(versions) = self.list(Component, number, Phase::Running) else { panic!("it is refused") };
        let password = |json| serde_json::from_slice::<Value>(json).unwrap()["spec"]["metadata"][0]["value"].take();
        versions.iter().map(|version| password(&version.json)).collect()
    }

    /// Opens the stream first, as daprd 1.17 does.
    fn start(&mut self, number: u8) {
        assert_eq!(events(&self.index.subscribe(Component, &id(number), stream(number), self.now)), "");
        self.list(Component, number, Phase::Start);
        self.list(ApiKind::HttpEndpoint, number, Phase::Start);
    }

    fn pass(&mut self, seconds: u64) -> String {
        self.now += Duration::from_secs(seconds);
        events(&self.index.advance(self.now))
    }

    fn disconnect(&mut self, number: u8) {
        self.index.unsubscribe(Component, &id(number), stream(number), self.now);
    }

    /// Reads the canary's pod, whose sidecar has this status. A canary without one has no pod.
    fn observe(&mut self, number: u8, tag: &str, status: Option<Value>) -> String {
        assert_eq!(self.index.take_canaries(self.now), [(id(number), number.into())].into());
        let pod = status.map(|mut status| {
            status["name"] = "daprd".into();
            let status = json!({ "podIPs": [{ "ip": id(number).address }], "containerStatuses": [status] });
            let spec = json!({ "containers": [{ "name": "daprd", "image": format!("daprd:{tag}") }] });
            let pod = json!({ "metadata": { "name": format!("pod-{number}") }, "spec": spec, "status": status });
            AppPod::read(&pod.to_string()).unwrap()
        });
        events(&self.index.observe_canary(number.into(), pod.as_slice(), self.now))
    }

    fn exit(&mut self, number: u8) {
        self.disconnect(number);
        assert_eq!(self.observe(number, "1.18.12", Some(json!({ "state": { "terminated": { "exitCode": 1 } } }))), "");
    }

    fn problem(&self, name: &str) -> Option<String> {
        self.index.problem(Component, name).map(|problem| problem.to_problem().note)
    }
}

fn runs(is_ready: bool) -> Value {
    json!({ "ready": is_ready, "state": { "running": {} } })
}

#[test]
fn a_good_change_reaches_the_others_after_its_init_timeout_and_polls_agree_with_the_streams() {
    for (timeout, seconds) in [("", 8), ("30s", 33)] {
        let mut replica = Replica::new(&json!({ "/spec/initTimeout": timeout }));
        assert_eq!(replica.password("new"), "1 Updated");
        assert_eq!([replica.polled(1), replica.polled(2)], [["bmV3"], ["cmlnaHQ="]]);
        assert_eq!([replica.pass(seconds - 1), replica.pass(1)], ["", "2 Updated, 3 Updated"]);
        assert_eq!(replica.polled(2), ["bmV3"]);
    }
}

#[test]
fn a_bad_change_is_held_and_named_until_it_is_undone_corrected_exempted_or_survived() {
    let ways: [fn(&mut Replica) -> String; 4] = [
        |replica| replica.password("right"),
        |replica| replica.password("new") + ", " + &replica.pass(8),
        |replica| replica.apply("store", &json!({ "/metadata/annotations": { "dapr.io/canary": "false" } })),
        |replica| {
            replica.start(4);
            replica.pass(3)
        },
    ];
    for way in ways {
        let mut replica = Replica::new(&json!({}));
        replica.password("wrong");
        replica.exit(1);
        assert_eq!((replica.pass(600), replica.polled(2)), (String::new(), vec![json!("cmlnaHQ=")]));
        let problem = replica.problem("store").unwrap();
        assert!(problem.contains("pod pod-1 exited with 1 after it got a change of the Secret valkey"), "{problem}");
        assert!(!replica.index.ledger().save(replica.now).contains("d3Jvbmc"));
        assert_eq!((way(&mut replica), replica.problem("store")), ("2 Updated, 3 Updated".into(), None));
    }
}

#[test]
fn a_deletion_and_a_lost_scope_are_not_held() {
    let mut replica = Replica::new(&json!({}));
    replica.password("wrong");
    replica.exit(1);
    assert_eq!(replica.apply("store", &json!({ "/scopes": ["cart"] })), "3 Deleted, 2 Updated");
    assert_eq!(events(&replica.index.delete(Component, "store", replica.now)), "2 Deleted");
}

#[test]
fn a_wider_scope_is_tried_in_an_app_that_enters_it() {
    let mut replica = Replica::new(&json!({ "/scopes": ["cart"] }));
    assert_eq!([replica.apply("store", &json!({})), replica.pass(8)], ["3 Created", "1 Updated, 2 Updated"]);
}

#[test]
fn a_secret_of_two_components_ends_one_sidecar() {
    let mut replica = Replica::new(&json!({}));
    replica.apply("bus", &json!({ "/scopes": ["pay"] }));
    replica.pass(8);
    assert_eq!(replica.password("wrong"), "3 Updated, 3 Updated");
    replica.exit(3);
    assert!(replica.problem("store").unwrap().contains("and also a change of bus"));
}

#[test]
fn a_canary_that_leaves_for_another_reason_is_replaced_but_not_one_that_is_still_shutting_down() {
    let mut replica = Replica::new(&json!({}));
    replica.password("new");
    replica.disconnect(1);
    assert_eq!(replica.observe(1, "1.18.12", None), "2 Updated");
    replica.disconnect(2);
    for (seconds, is_ready, expected) in [(10, true, ""), (60, false, ""), (2, true, "3 Updated")] {
        assert_eq!([replica.pass(seconds), replica.observe(2, "1.18.12", Some(runs(is_ready)))], ["", expected]);
    }
    assert_eq!(replica.problem("store"), None);
}

#[test]
fn a_sidecar_that_ignores_the_change_of_an_actor_store_proves_nothing() {
    let mut replica = Replica::new(&json!({ "/spec/metadata/1/name": "actorStateStore" }));
    for number in [2, 3] {
        let stream = StreamId { number: 10 + u64::from(number), ..stream(number) };
        replica.index.subscribe(ApiKind::Resiliency, &id(number), stream, replica.now);
    }
    assert_eq!([replica.password("new"), replica.pass(60)], ["2 Updated", ""]);
    assert_eq!(replica.observe(2, "1.18.1", Some(runs(true))), "3 Updated");
    assert_eq!([replica.observe(3, "1.18.12", Some(runs(true))), replica.pass(8)], ["", "1 Updated"]);
}

#[test]
fn a_component_whose_errors_are_ignored_goes_to_all_at_once() {
    let mut replica = Replica::new(&json!({ "/spec/ignoreErrors": true }));
    assert_eq!(replica.password("wrong"), "1 Updated, 2 Updated, 3 Updated");
}

/// A sidecar reloads for a Resiliency. It would then list the change that is held, or exit while it starts the Component.
#[test]
fn a_reload_waits_until_the_change_has_passed_and_started() {
    let (mut replica, kind) = (Replica::new(&json!({})), ApiKind::Resiliency);
    replica.index.subscribe(kind, &id(3), StreamId { number: 13, ..stream(3) }, replica.now);
    replica.password("wrong");
    replica.exit(1);
    let raw = json!({ "metadata": { "name": "retries", "namespace": "shop", "resourceVersion": "1" }, "spec": {} });
    let stored = serde_json::from_value::<RawObject>(raw).unwrap().stored(kind).unwrap();
    assert_eq!(events(&replica.index.apply(kind, stored, replica.now)), "");
    assert_eq!([replica.password("new"), replica.pass(8)], ["2 Updated", "3 Updated"]);
    assert_eq!([replica.pass(4), replica.pass(1)], ["", "3 Created"]);
}

//! Compares the model with the behaviour that the source code of each release has.

mod comparing;
mod starting;

use std::collections::BTreeMap;

use operator::core::api_kind::ApiKind;
use operator::core::encoding::frame;
use serde_json::{Value, json};
use tonic::Code;

use super::{ATTEMPTS, Answer, Because, Call, Change, Daprd, Harm, Mode, Object, Release, Request};

const HOT: &str = r#"{"metadata":{"name":"app"},"spec":{"features":[{"name":"HotReload","enabled":true}]}}"#;

/// An operator with fixed answers.
#[derive(Default)]
struct Operator {
    configuration: Option<String>,
    objects: BTreeMap<ApiKind, Vec<String>>,
}

impl Operator {
    fn of(kind: ApiKind, objects: &[Value]) -> Self {
        Self::default().with(kind, objects)
    }

    fn with(mut self, kind: ApiKind, objects: &[Value]) -> Self {
        self.objects.insert(kind, objects.iter().map(Value::to_string).collect());
        self
    }

    fn answer(&self, call: &Call) -> Answer {
        match call {
            Call::GetConfiguration(_) => {
                self.configuration.clone().map_or(Answer::Failed(Code::Unknown), Answer::Object)
            }
            Call::List(kind) => Answer::Objects(self.objects.get(kind).cloned().unwrap_or_default()),
            Call::Open(_) => Answer::Opened,
        }
    }
}

/// Answers all requests of the sidecar, and returns them.
fn settle(daprd: &mut Daprd, operator: &Operator) -> Vec<Request> {
    let mut requests = Vec::new();
    while let Some(request) = daprd.ready().into_iter().next() {
        daprd.answer(&request, operator.answer(&request.call));
        requests.push(request);
        assert!(requests.len() < 1000, "it asks for ever");
    }
    requests
}

/// A sidecar that has started with hot reload.
fn started(release: Release, operator: Operator) -> (Daprd, Operator) {
    let operator = Operator { configuration: operator.configuration.or_else(|| Some(HOT.to_owned())), ..operator };
    let mut daprd = Daprd::new(release, "shop", "cart", Some("app"));
    settle(&mut daprd, &operator);
    (daprd, operator)
}

/// Sends an object again that was loaded at the start, and returns the harms.
fn replay(release: Release, kind: ApiKind, object: &Value) -> Vec<Harm> {
    let (mut daprd, _) = started(release, Operator::of(kind, std::slice::from_ref(object)));
    assert_eq!(daprd.harms(), [], "at the start");
    daprd.event(kind, Change::Created, &object.to_string());
    daprd.harms().to_vec()
}

fn reload(kind: ApiKind, because: Because) -> Vec<Harm> {
    vec![Harm::Reload { kind, name: "x".to_owned(), because }]
}

fn with_spec(spec: &Value) -> Value {
    json!({"kind": "K", "apiVersion": "dapr.io/v1alpha1", "metadata": {"name": "x", "namespace": "shop"}, "spec": spec})
}

fn component(metadata: &Value) -> Value {
    with_spec(&json!({"type": "state.redis", "version": "v1", "metadata": metadata}))
}

fn secret(value: &Value) -> Value {
    json!([{"name": "password", "value": value, "secretKeyRef": {"name": "redis", "key": "password"}}])
}

fn endpoint(headers: &Value) -> Value {
    with_spec(&json!({"baseUrl": "http://x", "headers": headers}))
}

fn mcp_server(value: &str) -> Value {
    with_spec(&json!({"endpoint": {"streamableHTTP": {"url": "http://x", "headers": secret(&value.into())}}}))
}

fn exit_text(daprd: &Daprd) -> String {
    assert!(daprd.has_exited() && daprd.ready().is_empty());
    match daprd.harms().last() {
        Some(Harm::Exit { because }) => because.clone(),
        other => format!("no exit: {other:?}"),
    }
}

fn calls(requests: &[Request]) -> Vec<&Call> {
    requests.iter().map(|request| &request.call).collect()
}

#[test]
fn kinds_that_restart_the_runtime_do_so_for_unknown_and_deleted_known_objects() {
    for kind in [ApiKind::Configuration, ApiKind::HttpEndpoint, ApiKind::Resiliency] {
        let object = with_spec(&json!({}));
        assert_eq!(
            replay(Release::V1_18, kind, &object),
            if kind == ApiKind::Configuration { reload(kind, Because::Unknown) } else { vec![] }
        );
        let operator =
            Operator { configuration: Some(object.to_string()), ..Operator::of(kind, std::slice::from_ref(&object)) };
        let (mut daprd, _) = started(Release::V1_18, operator);
        daprd.event(kind, Change::Deleted, &object.to_string().replace("\"x\"", "\"y\""));
        assert_eq!(daprd.harms(), []);
        daprd.event(kind, Change::Deleted, &object.to_string());
        assert_eq!(daprd.harms(), reload(kind, Because::Deleted));
    }
}

#[test]
fn a_reload_asks_everything_anew_and_ends_the_process_when_its_configuration_is_gone() {
    let (mut daprd, mut operator) =
        started(Release::V1_18, Operator::of(ApiKind::Resiliency, &[with_spec(&json!({}))]));
    let before = daprd.connection();
    daprd.event(ApiKind::Resiliency, Change::Deleted, &with_spec(&json!({})).to_string());
    assert!(daprd.connection() > before);
    let requests = settle(&mut daprd, &operator);
    assert_eq!(requests.len(), 1 + 6 + 7);

    operator.configuration = None;
    daprd.event(ApiKind::Resiliency, Change::Created, &with_spec(&json!({"policies": {"timeouts": {}}})).to_string());
    settle(&mut daprd, &operator);
    assert!(exit_text(&daprd).contains("Configuration app"));
}

#[test]
fn a_component_whose_secret_vanishes_from_a_poll_is_closed_and_ends_the_process() {
    for release in Release::ALL {
        let (mut daprd, operator) =
            started(release, Operator::of(ApiKind::Component, &[component(&secret(&"cHc=".into()))]));
        let operator = operator.with(ApiKind::Component, &[component(&secret(&Value::Null))]);
        daprd.poll_due();
        settle(&mut daprd, &operator);
        assert_eq!(daprd.harms()[0], Harm::Component { name: "x".into(), because: Because::Differs });
        assert!(exit_text(&daprd).contains("component x"));
    }
}

#[test]
fn a_poll_changes_nothing_where_nothing_changed_and_closes_what_it_does_not_list() {
    for release in Release::ALL {
        let (mut daprd, operator) =
            started(release, Operator::of(ApiKind::Component, &[component(&secret(&"cHc=".into()))]));
        daprd.poll_due();
        let requests = settle(&mut daprd, &operator);
        assert!(requests.iter().all(|request| request.mode == Mode::Running && matches!(request.call, Call::List(_))));
        assert_eq!(requests.len(), if release <= Release::V1_17 { 2 } else { 4 });
        assert_eq!(daprd.harms(), []);
        daprd.poll_due();
        settle(&mut daprd, &Operator::default());
        assert_eq!(daprd.harms(), [Harm::Component { name: "x".into(), because: Because::Unlisted }]);
    }
}

#[test]
fn a_poll_that_fails_with_any_code_is_repeated_and_holds_back_the_events_of_its_kind() {
    for (release, code) in [(Release::V1_17, Code::Unavailable), (Release::V1_18, Code::NotFound)] {
        let (mut daprd, operator) = started(release, Operator::default());
        daprd.poll_due();
        daprd.event(ApiKind::Component, Change::Created, &component(&json!([])).to_string());
        daprd.event(ApiKind::Subscription, Change::Created, &with_spec(&json!({})).to_string());
        let list = daprd.ready().remove(0);
        assert_eq!(list.call, Call::List(ApiKind::Component));
        let mut abandoned = daprd.clone();
        daprd.answer(&list, Answer::Failed(code));
        assert!(daprd.ready().contains(&list) && daprd.visible(ApiKind::Component).is_empty());
        settle(&mut daprd, &operator);
        assert_eq!(daprd.visible(ApiKind::Component).len(), 1);
        abandoned.retries_ended(ApiKind::Component);
        assert_eq!(abandoned.visible(ApiKind::Component).len(), 1);
        assert!(abandoned.visible(ApiKind::Subscription).is_empty(), "it waits for its own list");
    }
}

#[test]
fn a_policy_is_changed_and_deleted_without_harm() {
    let (mut daprd, operator) =
        started(Release::V1_18, Operator::of(ApiKind::WorkflowAccessPolicy, &[with_spec(&json!({}))]));
    let changed = with_spec(&json!({"rules": [{"callers": [{"appID": "a"}]}]}));
    daprd.event(ApiKind::WorkflowAccessPolicy, Change::Updated, &changed.to_string());
    let truth = Object::read(ApiKind::WorkflowAccessPolicy, &changed.to_string()).unwrap();
    assert_eq!(daprd.visible(ApiKind::WorkflowAccessPolicy), [("x", &truth.body)].into());
    daprd.event(ApiKind::WorkflowAccessPolicy, Change::Deleted, &changed.to_string());
    assert!(daprd.visible(ApiKind::WorkflowAccessPolicy).is_empty());
    daprd.poll_due();
    settle(&mut daprd, &operator);
    assert_eq!((daprd.visible(ApiKind::WorkflowAccessPolicy).len(), daprd.harms()), (1, &[][..]));
}

#[test]
fn a_lost_connection_is_followed_by_streams_and_lists_but_not_of_kinds_that_restart_the_runtime() {
    for (release, streams, lists) in [(Release::V1_16, 2, 2), (Release::V1_18, 7, 4)] {
        let (mut daprd, operator) = started(release, Operator::default());
        let before = daprd.connection();
        daprd.disconnected();
        let requests = settle(&mut daprd, &operator);
        let opened = requests.iter().filter(|request| matches!(request.call, Call::Open(_))).count();
        assert_eq!((opened, requests.len() - opened, daprd.connection()), (streams, lists, before + 1));
    }
}

#[test]
fn a_stream_the_operator_does_not_know_is_left_alone_but_for_components_and_http_endpoints() {
    for kind in ApiKind::ALL {
        let (mut daprd, _) = started(Release::V1_18, Operator::default());
        daprd.stream_ended(kind, Code::Unimplemented);
        assert_eq!(daprd.ready().is_empty(), !matches!(kind, ApiKind::Component | ApiKind::HttpEndpoint));
        daprd.stream_ended(kind, Code::Unknown);
        assert_eq!(daprd.ready().remove(0).call, Call::Open(kind));
        daprd.retries_ended(kind);
        assert_eq!(daprd.ready(), []);
    }
}

#[test]
fn a_list_that_cannot_be_decoded_changes_nothing_and_delays_no_event_as_an_error_does() {
    let undecodable = frame::undecodable("a Secret is missing").to_vec();
    let undecodable = Answer::Objects(vec![String::from_utf8(undecodable).unwrap()]);
    for release in Release::ALL {
        let (mut daprd, _) = started(release, Operator::of(ApiKind::Component, &[component(&json!([]))]));
        let list = Request { call: Call::List(ApiKind::Component), mode: Mode::Running };
        let changed = component(&json!([{"name": "a", "value": "b"}]));
        daprd.poll_due();
        daprd.event(ApiKind::Component, Change::Updated, &changed.to_string());
        daprd.answer(&list, Answer::Failed(Code::Unavailable));
        assert_eq!(daprd.harms(), [], "the event waits until the list is answered");
        daprd.answer(&list, undecodable.clone());
        assert_eq!(daprd.harms(), [Harm::Component { name: "x".into(), because: Because::Differs }]);
    }
}

#[test]
fn an_event_that_cannot_be_decoded_ends_its_stream() {
    let (mut daprd, operator) = started(Release::V1_18, Operator::default());
    daprd.event(ApiKind::Component, Change::Created, &with_spec(&json!({"version": 1})).to_string());
    assert!(matches!(daprd.harms(), [Harm::Stream { kind: ApiKind::Component, .. }]));
    assert_eq!(
        calls(&settle(&mut daprd, &operator)),
        [&Call::Open(ApiKind::Component), &Call::List(ApiKind::Component)]
    );
}

#[test]
fn a_component_waits_for_its_secret_store_and_duplicates_of_it_end_releases_before_1_18_3() {
    let mut waiting = component(&secret(&Value::Null));
    waiting["auth"] = json!({"secretStore": "vault"});
    let vault = json!({"metadata": {"name": "vault"}, "spec": {"type": "secretstores.hashicorp.vault"}});
    for release in Release::ALL {
        let (mut daprd, operator) = started(release, Operator::of(ApiKind::Component, std::slice::from_ref(&waiting)));
        assert!(daprd.visible(ApiKind::Component).is_empty());
        let mut at_once = daprd.clone();
        at_once.event(ApiKind::Component, Change::Created, &vault.to_string());
        assert_eq!((at_once.visible(ApiKind::Component).len(), at_once.harms()), (2, &[][..]));

        daprd.poll_due();
        settle(&mut daprd, &operator);
        daprd.event(ApiKind::Component, Change::Created, &vault.to_string());
        assert_eq!(daprd.has_exited(), release < Release::V1_18);
    }
}

#[test]
fn actor_state_stores_are_not_reloaded_before_1_18_2_and_a_second_one_waits_in_1_18_3() {
    let store = |name: &str, value: &str| {
        let mut store = component(&json!([{"name": "actorStateStore", "value": value}, {"name": "a", "value": name}]));
        store["metadata"]["name"] = name.into();
        store.to_string()
    };
    for release in Release::ALL {
        let first: Value = serde_json::from_str(&store("first", "true")).unwrap();
        let (mut daprd, _) = started(release, Operator::of(ApiKind::Component, &[first]));
        daprd.event(ApiKind::Component, Change::Created, &store("second", "true"));
        daprd.event(ApiKind::Component, Change::Deleted, &store("first", "true"));
        let left: Vec<_> = daprd.visible(ApiKind::Component).into_keys().collect();
        assert_eq!(left, [if release < Release::V1_18 { "first" } else { "second" }]);
    }
}

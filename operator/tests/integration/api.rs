//! The gRPC API over real mTLS, with objects that the tests deliver.

use std::time::Duration;

use operator::core::api_kind::ApiKind;
use operator::core::distribution::app_configuration;
use operator::core::distribution::index::{Caller, Phase};
use operator::core::distribution::secret_index::SecretState;
use operator::core::encoding::object::AppIdentity;
use proto::operator::v1::operator_client::OperatorClient;
use proto::operator::v1::{self as pb, ResourceEventType};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::support::{Rig, key};

const DEADLINE: Duration = Duration::from_secs(10);

type Sidecar = OperatorClient<Channel>;

/// Opens a stream of events for the namespace `fuse`.
macro_rules! stream {
    ($sidecar:expr, $method:ident, $request:ident) => {
        $sidecar.$method(pb::$request { namespace: "fuse".into() }).await.unwrap().into_inner()
    };
}

mod configurations;
mod connections;
mod evaluators;
mod policies;

impl Rig {
    /// Applies a Component whose changes go to all sidecars at once.
    fn component(&self, name: &str, version: u32, scopes: &[&str], secret: &str) {
        let json = json!({
            "metadata": { "name": name, "namespace": "fuse", "resourceVersion": version.to_string() },
            "scopes": scopes,
            "spec": { "type": "state.redis", "version": "v1", "ignoreErrors": true, "metadata": [
                { "name": "version", "value": version },
                { "name": "p", "secretKeyRef": { "name": secret, "key": "k" } }] },
        });
        self.apply(ApiKind::Component, &json.to_string());
    }

    /// A pod of the app `app` that the watch has not delivered. It names the Configuration `own`.
    fn unwatched_pod(&self, name: &str, tag: &str, address: &str) {
        let annotations = json!({ "dapr.io/enabled": "true", "dapr.io/app-id": "app", "dapr.io/config": "own,theirs" });
        let pod = json!({
            "metadata": { "annotations": annotations, "labels": { "dapr.io/app-id": "app" } },
            "spec": { "containers": [{ "name": "daprd", "image": format!("daprd:{tag}") }] },
            "status": { "podIPs": [{ "ip": address }] },
        });
        self.api_server.put("pods", "fuse", name, &pod);
    }

    fn secret(&self, name: &str, value: Option<&str>) {
        let observed = value.map_or(SecretState::Missing, |value| {
            SecretState::Data([("k".to_owned(), value.as_bytes().to_vec())].into(), value.into())
        });
        self.store.observe_secrets(&key(name).namespace, vec![(name.to_owned(), observed)]);
    }

    async fn until_streams(&self, kind: ApiKind, count: usize) {
        testkit::wait_until("streams are registered", DEADLINE, || async {
            (self.streams(kind) == count).then_some(())
        })
        .await;
    }
}

fn fuse() -> pb::ListComponentsRequest {
    pb::ListComponentsRequest { namespace: "fuse".into() }
}

/// The request of a starting sidecar.
fn starting() -> Request<pb::ListComponentsRequest> {
    let mut request = Request::new(fuse());
    request.set_timeout(Duration::from_secs(5));
    request
}

fn names_in(reply: &pb::ListComponentResponse) -> Vec<String> {
    let name = |json: &bytes::Bytes| {
        let object: Value = serde_json::from_slice(json).unwrap();
        object["metadata"]["name"].as_str().unwrap().to_owned()
    };
    reply.components.iter().map(name).collect()
}

async fn names(sidecar: &mut Sidecar) -> Vec<String> {
    names_in(&sidecar.list_components(fuse()).await.unwrap().into_inner())
}

async fn next(stream: &mut Streaming<pb::ComponentUpdateEvent>) -> (ResourceEventType, Value) {
    let event = timeout(DEADLINE, stream.message()).await.expect("an event comes").unwrap().unwrap();
    (event.r#type(), serde_json::from_slice(&event.component).unwrap())
}

#[tokio::test]
async fn a_call_is_held_until_the_first_list_is_there() {
    let rig = Rig::start().await;
    rig.component("a", 1, &[], "");
    let mut sidecar = rig.sidecar("app");
    let mut lister = sidecar.clone();
    let mut listing = JoinSet::new();
    listing.spawn(async move { names(&mut lister).await });
    for _later_call in 0..20 {
        // Is refused at once.
        sidecar.list_components(pb::ListComponentsRequest { namespace: "other".into() }).await.unwrap_err();
    }
    assert!(listing.try_join_next().is_none(), "answered before the first list");
    rig.store.reset(ApiKind::Component, Vec::new());
    let listed = timeout(DEADLINE, listing.join_next()).await.expect("it ends").unwrap().unwrap();
    assert_eq!(listed, Vec::<String>::new());
}

#[tokio::test]
async fn lists_and_streams_show_what_is_in_scope() {
    let rig = Rig::synced().await;
    let (mut one, mut two) = (rig.sidecar("one"), rig.sidecar("two"));
    rig.component("all", 1, &[], "");
    rig.component("mine", 1, &["one"], "");
    assert_eq!(names(&mut one).await, ["all", "mine"]);
    assert_eq!(names(&mut two).await, ["all"]);
    let mut of_one = stream!(one, component_update, ComponentUpdateRequest);
    let mut of_two = stream!(two, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 2).await;
    rig.component("mine", 2, &["two"], "");
    let (event, object) = next(&mut of_one).await;
    assert_eq!((event, object["scopes"][0].as_str()), (ResourceEventType::Deleted, Some("one")));
    let (event, object) = next(&mut of_two).await;
    assert_eq!((event, object["metadata"]["name"].as_str()), (ResourceEventType::Created, Some("mine")));
    assert_eq!(names(&mut two).await, ["all", "mine"]);
}

#[tokio::test]
async fn events_leave_kind_and_version_out_and_lists_carry_them() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;
    rig.component("a", 1, &[], "");
    let (_, object) = next(&mut stream).await;
    assert_eq!((object.get("kind"), object.get("apiVersion")), (None, None));
    let reply = sidecar.list_components(fuse()).await.unwrap().into_inner();
    let object: Value = serde_json::from_slice(&reply.components[0]).unwrap();
    assert_eq!((&object["kind"], &object["apiVersion"]), (&json!("Component"), &json!("dapr.io/v1alpha1")));
}

#[tokio::test]
async fn a_missing_secret_spares_the_rest() {
    let rig = Rig::synced().await;
    rig.component("sound", 1, &[], "");
    let (mut old, mut young) = (rig.sidecar("old"), rig.sidecar("young"));
    let mut stream = stream!(old, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;
    rig.component("broken", 1, &[], "gone");
    rig.secret("gone", None);
    assert_eq!(names(&mut old).await, ["sound"], "a sidecar that runs never had the other");
    let reply = young.list_components(starting()).await.unwrap().into_inner();
    assert_eq!(names_in(&reply), ["broken", "sound"], "one that starts gets the field unresolved");
    assert_eq!(names(&mut young).await, ["broken", "sound"], "and keeps it");
    rig.secret("gone", Some("v"));
    let (event, object) = next(&mut stream).await;
    assert_eq!(event, ResourceEventType::Created);
    assert_eq!(object["spec"]["metadata"][1]["value"], "dg==");
    rig.secret("gone", None);
    assert_eq!(names(&mut old).await, ["broken", "sound"], "the last value is served on");
}

#[tokio::test]
async fn a_running_sidecar_gets_an_undecodable_list_while_a_secret_is_missing() {
    let rig = Rig::start().await;
    let older = json!({
        "metadata": { "name": "older", "namespace": "fuse", "resourceVersion": "1" },
        "spec": { "type": "state.redis", "version": "v1", "ignoreErrors": true, "metadata": [
            { "name": "p", "secretKeyRef": { "name": "gone", "key": "k" } }] },
    });
    let raw: operator::raw_object::RawObject = serde_json::from_value(older).unwrap();
    rig.store.reset(ApiKind::Component, vec![raw.stored(ApiKind::Component).unwrap()]);
    rig.secret("gone", None);
    let mut sidecar = rig.sidecar("app");
    let reply = sidecar.list_components(fuse()).await.unwrap().into_inner();
    let object: Value = serde_json::from_slice(&reply.components[0]).unwrap();
    let expected = json!({ "creationTimestamp": "Component fuse/older refers to a Secret that cannot be read" });
    assert_eq!((reply.components.len(), &object["metadata"]), (1, &expected), "no sidecar can decode it");
    rig.secret("gone", Some("v"));
    assert_eq!(names(&mut sidecar).await, ["older"]);
}

#[tokio::test]
async fn a_slow_sidecar_loses_intermediate_states_and_never_the_last() {
    const CHANGES: u32 = 20_000;
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;
    for version in 1..=CHANGES {
        rig.component("busy", version, &[], "");
    }
    let mut received = 0;
    loop {
        let (_, object) = next(&mut stream).await;
        received += 1;
        if object["metadata"]["resourceVersion"].as_str() == Some(&CHANGES.to_string()) {
            break;
        }
    }
    assert!(received < CHANGES, "nothing was merged");
}

fn dapr_pod(configuration: &str) -> Option<app_configuration::DaprPod> {
    let annotations = [("dapr.io/enabled", "true"), ("dapr.io/app-id", "app"), ("dapr.io/config", configuration)];
    app_configuration::dapr_pod("pod", &annotations.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
}

#[tokio::test]
async fn a_stream_does_not_repeat_what_the_sidecar_has_from_a_list() {
    let rig = Rig::synced().await;
    rig.apply(ApiKind::Resiliency, r#"{"metadata":{"name":"r","namespace":"fuse"},"spec":{}}"#);
    let request = || pb::ResiliencyUpdateRequest { namespace: "fuse".into() };
    let mut stranger = rig.sidecar("stranger");
    let mut stream = stranger.resiliency_update(request()).await.unwrap().into_inner();
    let event = timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
    assert_eq!(event.r#type(), ResourceEventType::Created, "nobody knows what it has");

    let mut sidecar = rig.sidecar("app");
    let mut list = Request::new(pb::ListResiliencyRequest { namespace: "fuse".into() });
    list.set_timeout(Duration::from_secs(5));
    assert_eq!(sidecar.list_resiliency(list).await.unwrap().into_inner().resiliencies.len(), 1);
    let mut stream = sidecar.resiliency_update(request()).await.unwrap().into_inner();
    rig.until_streams(ApiKind::Resiliency, 2).await;
    rig.apply(ApiKind::Resiliency, r#"{"metadata":{"name":"s","namespace":"fuse"},"spec":{}}"#);
    let event = timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
    let object: Value = serde_json::from_slice(&event.resiliency).unwrap();
    assert_eq!(object["metadata"]["name"], "s");
}

#[tokio::test]
async fn every_kind_is_created_updated_and_deleted_on_its_stream() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    rig.store.apply_pod(&key("pod"), dapr_pod("x"));
    macro_rules! played {
        ($kind:expr, $method:ident, $request:ident, $field:ident, $spec:expr) => {{
            let mut stream = stream!(sidecar, $method, $request);
            rig.until_streams($kind, 1).await;
            for version in ["1", "2"] {
                let metadata = json!({ "name": "x", "namespace": "fuse", "resourceVersion": version });
                rig.apply($kind, &json!({ "metadata": metadata, "spec": $spec(version) }).to_string());
            }
            rig.store.delete($kind, &key("x"));
            for (change, version) in [
                (ResourceEventType::Created, "1"),
                (ResourceEventType::Updated, "2"),
                (ResourceEventType::Deleted, "2"),
            ] {
                let event = timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
                let object: Value = serde_json::from_slice(&event.$field).unwrap();
                assert_eq!((event.r#type(), &object["metadata"]["resourceVersion"]), (change, &json!(version)));
                assert!(object["spec"].is_object(), "the whole object comes");
            }
        }};
    }
    let component = |v: &str| json!({ "type": "t", "version": v });
    played!(ApiKind::Component, component_update, ComponentUpdateRequest, component, component);
    let endpoint = |v: &str| json!({ "baseUrl": v });
    played!(ApiKind::HttpEndpoint, http_endpoint_update, HttpEndpointUpdateRequest, http_endpoints, endpoint);
    let mcp = |v: &str| json!({ "endpoint": { "sse": { "url": v } } });
    played!(ApiKind::McpServer, mcp_server_update, McpServerUpdateRequest, mcp_server, mcp);
    let tracing = |v: &str| json!({ "tracing": { "samplingRate": v } });
    played!(ApiKind::Configuration, configuration_update, ConfigurationUpdateRequest, configuration, tracing);
    let timeouts = |v: &str| json!({ "policies": { "timeouts": { "t": v } } });
    played!(ApiKind::Resiliency, resiliency_update, ResiliencyUpdateRequest, resiliency, timeouts);
    let topic = |v: &str| json!({ "pubsubname": "p", "topic": v });
    played!(ApiKind::Subscription, subscription_update, SubscriptionUpdateRequest, subscription, topic);
    let rules = |v: &str| json!({ "rules": [{ "callers": [{ "appID": v }] }] });
    played!(
        ApiKind::WorkflowAccessPolicy,
        workflow_access_policy_update,
        WorkflowAccessPolicyUpdateRequest,
        policy,
        rules
    );
}

#[tokio::test]
async fn a_kind_without_definition_is_an_empty_list_and_a_silent_stream() {
    let rig = Rig::start().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, component_update, ComponentUpdateRequest);
    rig.store.reset(ApiKind::Component, Vec::new());
    assert_eq!(names(&mut sidecar).await, Vec::<String>::new());
    rig.component("later", 1, &[], "");
    assert_eq!(next(&mut stream).await.0, ResourceEventType::Created, "it is served once there is one");
}

#[tokio::test]
async fn the_list_of_sidecars_shows_which_are_connected_and_which_are_behind() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, component_update, ComponentUpdateRequest);
    rig.until_streams(ApiKind::Component, 1).await;
    rig.component("a", 1, &[], "");
    next(&mut stream).await;

    let app = AppIdentity { namespace: key("a").namespace, app_id: identity::AppId::parse("slow").unwrap() };
    let slow = Caller::new(app, None);
    rig.store.list(ApiKind::HttpEndpoint, &slow, 0, Phase::Start).await.unwrap();
    let _unread = rig.store.subscribe(ApiKind::Component, slow, 7);
    rig.component("b", 1, &["slow"], "");
    rig.component("c", 1, &["slow"], "");
    let endpoint = json!({ "metadata": { "name": "e", "namespace": "fuse", "resourceVersion": "1" }, "spec": {} });
    rig.apply(ApiKind::HttpEndpoint, &endpoint.to_string());

    let rows = crate::sidecar_state::sidecars(&rig, "").await;
    let shown = |row: &serde_json::Value| json!(["appId", "streams", "waiting", "behind"].map(|field| &row[field]));
    assert_eq!(shown(&rows[0]), json!(["app", ["Component"], 0, 0]));
    assert_eq!(shown(&rows[1]), json!(["slow", ["Component"], 2, 1]));
}

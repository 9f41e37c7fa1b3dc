//! Who may ask for what: all sixteen methods over real mTLS.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use operator::core::api_kind::ApiKind;
use proto::operator::v1::operator_client::OperatorClient;
use proto::operator::v1::{self as pb};
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::support::{Rig, key};

const DEADLINE: Duration = Duration::from_secs(10);

/// Applies an object of every kind under one name, in the namespace `fuse` and in `other`.
async fn rig_with_objects() -> Rig {
    let rig = Rig::synced().await;
    for kind in ApiKind::ALL {
        for namespace in ["fuse", "other"] {
            let metadata = json!({ "name": "x", "namespace": namespace, "annotations": { "dapr.io/canary": "false" } });
            rig.apply(kind, &json!({ "metadata": metadata, "spec": {} }).to_string());
        }
    }
    rig.pod("app-0", "app", "x");
    rig
}

/// The objects of a unary reply, or `None` if a stream opens.
type Answer = Result<Option<Vec<Bytes>>, Status>;

/// The first answer of a stream that should be refused.
async fn first<T>(opened: Result<tonic::Response<tonic::Streaming<T>>, Status>) -> Answer {
    let mut stream = opened?.into_inner();
    let message = timeout(DEADLINE, stream.message()).await;
    message
        .expect("the stream is refused, or opened with something to repeat")?
        .map(|_| None)
        .ok_or_else(|| Status::unknown("the stream ends as if nothing were wrong"))
}

macro_rules! list {
    ($sidecar:ident.$method:ident($request:expr).$field:ident) => {
        (stringify!($method), $sidecar.$method($request).await.map(|reply| Some(reply.into_inner().$field)))
    };
}

macro_rules! get {
    ($sidecar:ident.$method:ident($request:expr).$field:ident) => {
        (stringify!($method), $sidecar.$method($request).await.map(|reply| Some(vec![reply.into_inner().$field])))
    };
}

/// The answers of the nine unary methods to a request for `namespace`.
async fn unary(sidecar: &mut OperatorClient<Channel>, namespace: &str) -> Vec<(&'static str, Answer)> {
    let (name, namespace) = ("x".to_owned(), namespace.to_owned());
    let of = || namespace.clone();
    vec![
        list!(sidecar.list_components(pb::ListComponentsRequest { namespace: of() }).components),
        get!(
            sidecar
                .get_configuration(pb::GetConfigurationRequest {
                    name: name.clone(),
                    namespace: of(),
                    pod_name: String::new()
                })
                .configuration
        ),
        list!(sidecar.list_subscriptions(()).subscriptions),
        get!(sidecar.get_resiliency(pb::GetResiliencyRequest { name, namespace: of() }).resiliency),
        list!(sidecar.list_resiliency(pb::ListResiliencyRequest { namespace: of() }).resiliencies),
        list!(sidecar.list_subscriptions_v2(pb::ListSubscriptionsRequest { namespace: of() }).subscriptions),
        list!(sidecar.list_http_endpoints(pb::ListHttpEndpointsRequest { namespace: of() }).http_endpoints),
        list!(sidecar.list_mcp_servers(pb::ListMcpServersRequest { namespace: of() }).mcp_servers),
        list!(sidecar.list_workflow_access_policy(pb::ListWorkflowAccessPolicyRequest { namespace: of() }).policies),
    ]
}

macro_rules! stream {
    ($sidecar:ident.$method:ident($request:ident { $namespace:expr })) => {
        (stringify!($method), first($sidecar.$method(pb::$request { namespace: $namespace }).await).await)
    };
}

/// The refusals of the seven streams opened for `namespace`.
async fn streams(sidecar: &mut OperatorClient<Channel>, namespace: &str) -> Vec<(&'static str, Answer)> {
    let of = || namespace.to_owned();
    vec![
        stream!(sidecar.component_update(ComponentUpdateRequest { of() })),
        stream!(sidecar.subscription_update(SubscriptionUpdateRequest { of() })),
        stream!(sidecar.http_endpoint_update(HttpEndpointUpdateRequest { of() })),
        stream!(sidecar.mcp_server_update(McpServerUpdateRequest { of() })),
        stream!(sidecar.configuration_update(ConfigurationUpdateRequest { of() })),
        stream!(sidecar.resiliency_update(ResiliencyUpdateRequest { of() })),
        stream!(sidecar.workflow_access_policy_update(WorkflowAccessPolicyUpdateRequest { of() })),
    ]
}

/// Asserts that all sixteen methods refuse `namespace` with the text `reason`.
async fn assert_denied(sidecar: &mut OperatorClient<Channel>, namespace: &str, reason: &str) {
    let mut answers = unary(sidecar, namespace).await;
    answers.extend(streams(sidecar, namespace).await);
    testkit::rpcs::assert_complete("Operator", answers.iter().map(|(method, _)| *method));
    for (method, answer) in answers {
        let status = answer.expect_err(method);
        let expected = match method {
            // This request has no namespace.
            "list_subscriptions" if reason.starts_with("identity") => {
                "identity does not match requested namespace exp= got=fuse".to_owned()
            }
            "configuration_update" => format!(
                "failed to authorize configuration update request: rpc error: code = PermissionDenied desc = {reason}"
            ),
            _ => reason.to_owned(),
        };
        assert_eq!((status.code(), status.message()), (Code::PermissionDenied, expected.as_str()), "{method}");
        assert!(status.details().is_empty(), "{method} says more");
    }
}

#[tokio::test]
async fn every_method_refuses_a_namespace_that_is_not_the_callers() {
    let rig = rig_with_objects().await;
    let mut sidecar = rig.sidecar("app");
    for namespace in ["other", "", "FUSE", "fuse ", "fuse/app"] {
        let reason = format!("identity does not match requested namespace exp={namespace} got=fuse");
        assert_denied(&mut sidecar, namespace, &reason).await;
    }
}

#[tokio::test]
async fn every_method_refuses_a_caller_without_identity() {
    let rig = Rig::plaintext().await;
    assert_denied(&mut rig.plaintext_client(), "fuse", "failed to determine identity").await;
}

#[tokio::test]
async fn every_method_refuses_an_identity_whose_path_names_no_namespace_and_app() {
    let rig = rig_with_objects().await;
    for path in ["fuse/app", "ns/fuse", "sa/fuse/app", "x/ns/fuse/app"] {
        let mut sidecar = rig.client(&format!("spiffe://public/{path}"));
        assert_denied(&mut sidecar, "fuse", "failed to determine identity").await;
    }
}

#[tokio::test]
async fn every_unary_method_but_one_answers_with_the_callers_namespace_only() {
    let rig = rig_with_objects().await;
    for (method, answer) in unary(&mut rig.sidecar("app"), "fuse").await {
        if method == "list_subscriptions" {
            assert_eq!(
                answer.unwrap_err().code(),
                Code::PermissionDenied,
                "sidecars that call it are older than v1.16"
            );
            continue;
        }
        let objects = answer.unwrap_or_else(|status| panic!("{method}: {status}")).expect("it is unary");
        let namespaces: Vec<String> = objects.iter().map(namespace_of).collect();
        assert_eq!(namespaces, ["fuse"], "{method}");
    }
}

#[tokio::test]
async fn a_trust_domain_and_further_path_segments_do_not_matter() {
    let rig = rig_with_objects().await;
    for id in ["spiffe://elsewhere/ns/fuse/app", "spiffe://public/ns/fuse/app/and/more"] {
        let request = pb::ListComponentsRequest { namespace: "fuse".to_owned() };
        let reply = rig.client(id).list_components(request).await.unwrap().into_inner();
        assert_eq!(reply.components.len(), 1, "{id}");
    }
}

/// Applies an object of every kind that only `app` may see. Its pod names the Configuration.
fn apply_for(rig: &Rig, app: &str, name: &str, version: u32) {
    rig.pod(app, app, name);
    for kind in ApiKind::ALL {
        let metadata = json!({ "name": name, "namespace": "fuse", "resourceVersion": version.to_string() });
        let mut object = json!({ "metadata": metadata, "spec": {} });
        object["metadata"]["annotations"] = json!({ "dapr.io/canary": "false" });
        if kind != ApiKind::Configuration {
            object["scopes"] = json!([app]);
        }
        rig.apply(kind, &object.to_string());
    }
}

/// Opens a stream of `fuse`. The future returns the object of its first event that has more than a name.
macro_rules! opened {
    ($sidecar:ident.$method:ident($request:ident).$field:ident) => {{
        let mut stream = $sidecar.$method(pb::$request { namespace: "fuse".into() }).await.unwrap().into_inner();
        let first = async move {
            loop {
                let json = stream.message().await.unwrap().unwrap().$field;
                if serde_json::from_slice::<Value>(&json).unwrap()["metadata"]["resourceVersion"].is_string() {
                    return json;
                }
            }
        };
        (stringify!($method), first.boxed())
    }};
}

#[tokio::test]
async fn no_method_shows_an_app_the_objects_of_another() {
    let rig = Rig::synced().await;
    apply_for(&rig, "owner", "x", 1);
    rig.pod("app", "app", "y");
    let mut sidecar = rig.sidecar("app");
    let answers = unary(&mut sidecar, "fuse").await;
    for (method, answer) in &answers {
        let answer = answer.as_ref().map_err(|status| (status.code(), status.message()));
        match *method {
            "get_configuration" => {
                assert_eq!(answer, Err((Code::PermissionDenied, "configuration fuse/x is not assigned to app app")));
            }
            "get_resiliency" => assert_eq!(answer, Err((Code::NotFound, "resiliency fuse/x not found"))),
            "list_subscriptions" => assert_eq!(answer.unwrap_err().0, Code::PermissionDenied),
            _ => assert_eq!(answer, Ok(&Some(Vec::new())), "{method}"),
        }
    }
    for (method, answer) in unary(&mut rig.sidecar("owner"), "fuse").await {
        assert!(method == "list_subscriptions" || answer.unwrap().unwrap().len() == 1, "{method}");
    }
    let streams = [
        opened!(sidecar.component_update(ComponentUpdateRequest).component),
        opened!(sidecar.subscription_update(SubscriptionUpdateRequest).subscription),
        opened!(sidecar.http_endpoint_update(HttpEndpointUpdateRequest).http_endpoints),
        opened!(sidecar.mcp_server_update(McpServerUpdateRequest).mcp_server),
        opened!(sidecar.configuration_update(ConfigurationUpdateRequest).configuration),
        opened!(sidecar.resiliency_update(ResiliencyUpdateRequest).resiliency),
        opened!(sidecar.workflow_access_policy_update(WorkflowAccessPolicyUpdateRequest).policy),
    ];
    let methods = answers.iter().map(|(method, _)| *method).chain(streams.iter().map(|(method, _)| *method));
    testkit::rpcs::assert_complete("Operator", methods);
    for kind in ApiKind::ALL {
        rig.store.delete(kind, &key("x"));
    }
    apply_for(&rig, "owner", "x", 2);
    apply_for(&rig, "app", "y", 3);
    for (method, first) in streams {
        let object: Value = serde_json::from_slice(&timeout(DEADLINE, first).await.expect(method)).unwrap();
        assert_eq!(object["metadata"]["name"], "y", "{method}");
    }
}

fn configuration(name: &str) -> pb::GetConfigurationRequest {
    pb::GetConfigurationRequest { name: name.into(), namespace: "fuse".into(), pod_name: "app-0".into() }
}

/// Sidecars of 1.16 get their own form of a Configuration with a timeout.
#[tokio::test]
async fn a_configuration_that_no_pod_of_the_app_names_is_refused_in_every_form_and_whether_or_not_it_exists() {
    let rig = Rig::synced().await;
    let spec = json!({ "tracing": { "otel": { "timeout": "10s" } } });
    let object = json!({ "metadata": { "name": "theirs", "namespace": "fuse" }, "spec": spec });
    rig.apply(ApiKind::Configuration, &object.to_string());
    rig.pod("app-0", "app", "own,theirs");
    let ask = async |name| rig.sidecar("app").get_configuration(configuration(name)).await.unwrap_err().code();
    let codes = tokio::join!(ask("theirs"), ask("missing"), ask("own"));
    assert_eq!(codes, (Code::PermissionDenied, Code::PermissionDenied, Code::Unknown));
}

/// A sidecar exits after a refusal, but repeats a call after `Unavailable`.
#[tokio::test]
async fn a_sidecar_that_is_faster_than_the_watch_of_pods_gets_its_configuration() {
    let rig = Rig::synced().await;
    rig.apply(ApiKind::Configuration, r#"{"metadata":{"name":"new","namespace":"fuse"},"spec":{}}"#);
    let (mut sidecar, mut later) = (rig.sidecar("app"), rig.sidecar("app"));
    rig.api_server.fail(|_| Some(testkit::api_server::Fault::Status(500)));
    assert_eq!(sidecar.get_configuration(configuration("new")).await.unwrap_err().code(), Code::Unavailable);
    rig.pod("old", "app", "old");
    let rollout = async {
        // The answer to a later call on a new connection shows that the first one waits.
        later.list_components(pb::ListComponentsRequest { namespace: "fuse".into() }).await.unwrap();
        rig.pod("app-0", "app", "new");
    };
    tokio::join!(sidecar.get_configuration(configuration("new")), rollout).0.unwrap();
}

fn namespace_of(json: &Bytes) -> String {
    let object: serde_json::Value = serde_json::from_slice(json).unwrap();
    object["metadata"]["namespace"].as_str().unwrap().to_owned()
}

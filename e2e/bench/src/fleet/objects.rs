//! The Dapr resources of a namespace.

use rules::DaprKind;
use serde_json::{Value, json};

use crate::object::Object;

/// Number of Components in each namespace.
const COMPONENTS: usize = 25;
/// One in this number of Components belongs to another app.
const FOREIGN: usize = 5;
/// One in this number of Components refers to a Secret.
const SECRET: usize = 5;
/// Name of the Secret to which Components refer.
const CREDENTIALS: &str = "credentials";

fn object(kind: DaprKind, namespace: &str, name: &str) -> Object {
    let spec = match kind {
        DaprKind::Component => component(),
        DaprKind::Subscription => {
            json!({"pubsubname": "pubsub", "topic": "orders", "routes": {"default": "/orders"}})
        }
        DaprKind::McpServer => {
            json!({"endpoint": {"streamableHTTP": {"url": "http://tools"}}})
        }
        DaprKind::Configuration => {
            json!({"tracing": {"samplingRate": "1", "zipkin": {"endpointAddress": "http://zipkin"}}})
        }
        DaprKind::HttpEndpoint => json!({"baseUrl": "http://partner"}),
        DaprKind::Resiliency => json!({
            "policies": {"timeouts": {"general": "5s"}},
            "targets": {"apps": {"orders": {"timeout": "general"}}},
        }),
        DaprKind::WorkflowAccessPolicy => json!({
            "rules": [{"callers": [{"appID": "shop"}], "workflows": [{"name": "order", "operations": ["get"]}]}],
        }),
    };
    let metadata = json!({"name": name, "namespace": namespace});
    let json = json!({"apiVersion": kind.api_version(), "kind": kind.name(), "metadata": metadata, "spec": spec});
    let collection = format!("/apis/{}/namespaces/{namespace}/{}", kind.api_version(), kind.plural());
    Object { collection, json }
}

/// A Component of common size, about 1 KiB.
fn component() -> Value {
    let setting = |name: &str, value: &str| json!({"name": name, "value": value});
    json!({
        "type": "state.redis", "version": "v1",
        "metadata": [
            setting("redisHost", "redis-master.data.svc.cluster.local:6379"),
            setting("redisUsername", "orders"), setting("enableTLS", "true"), setting("keyPrefix", "name"),
            setting("maxRetries", "3"), setting("maxRetryBackoff", "2s"), setting("dialTimeout", "5s"),
            setting("readTimeout", "3s"), setting("writeTimeout", "3s"), setting("poolSize", "40"),
            setting("minIdleConns", "4"), setting("ttlInSeconds", "86400"), setting("queryIndexes", "[]"),
        ],
    })
}

/// The objects of a namespace with sidecars: Components, and one object of each other kind.
pub fn team_objects(namespace: &str) -> Vec<Object> {
    let mut objects = vec![credentials(namespace)];
    for number in 0..COMPONENTS {
        let mut object = object(DaprKind::Component, namespace, &format!("object-{number}"));
        if number % FOREIGN == 1 {
            object.json["scopes"] = json!(["elsewhere"]);
        }
        if number % SECRET == 2 {
            object.json["auth"] = json!({"secretStore": "kubernetes"});
            let reference = json!({"name": "redisPassword", "secretKeyRef": {"name": CREDENTIALS, "key": "value"}});
            if let Some(settings) = object.json["spec"]["metadata"].as_array_mut() {
                settings.push(reference);
            }
        }
        objects.push(object);
    }
    let others = DaprKind::ALL.into_iter().filter(|kind| *kind != DaprKind::Component);
    objects.extend(others.map(|kind| object(kind, namespace, "object")));
    objects
}

fn credentials(namespace: &str) -> Object {
    let json = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": CREDENTIALS, "namespace": namespace},
        "stringData": {"value": "s".repeat(32)},
    });
    Object::core(namespace, "secrets", json)
}

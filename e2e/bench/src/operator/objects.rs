//! The objects in the cluster, most of which do not concern the sidecars.

use memchr::memmem;
use rules::DaprKind;
use serde_json::{Value, json};

use crate::object::Object;
use crate::pods::namespace;

/// Number of Components in each namespace.
pub const COMPONENTS: usize = 25;
/// One in this number of Components belongs to another app.
const FOREIGN: usize = 5;
/// One in this number of Components refers to a Secret.
const SECRET: usize = 5;
/// Number of Components for each sidecar.
pub const VISIBLE: usize = COMPONENTS - COMPONENTS / FOREIGN;
/// Name of the Secret to which Components refer.
const CREDENTIALS: &str = "credentials";
/// Size of an unrelated Secret, which may hold a password, a token or a small certificate.
const SECRET_BYTES: usize = 1 << 10;

/// A number in an object, by which sidecars recognise a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark(pub u64);

impl Mark {
    const START: &str = "mark-";

    /// Returns the mark in a message.
    pub fn find(message: &[u8]) -> Option<Self> {
        let rest = &message[memmem::find(message, Self::START.as_bytes())? + Self::START.len()..];
        let digits = rest.split(|byte| !byte.is_ascii_digit()).next()?;
        str::from_utf8(digits).ok()?.parse().ok().map(Self)
    }
}

/// An object with a mark in its spec.
fn object(kind: DaprKind, namespace: &str, name: &str, mark: Mark) -> Object {
    let mark = format!("{}{}", Mark::START, mark.0);
    let spec = match kind {
        DaprKind::Component => component(&mark),
        DaprKind::Subscription => {
            json!({"pubsubname": "pubsub", "topic": mark, "routes": {"default": "/orders"}})
        }
        DaprKind::McpServer => {
            json!({"endpoint": {"streamableHTTP": {"url": format!("http://tools/{mark}")}}})
        }
        DaprKind::Configuration => {
            json!({"tracing": {"samplingRate": "1", "zipkin": {"endpointAddress": mark}}})
        }
        DaprKind::HttpEndpoint => json!({"baseUrl": format!("http://partner/{mark}")}),
        DaprKind::Resiliency => json!({
            "policies": {"timeouts": {"general": "5s"}},
            "targets": {"apps": {"orders": {"timeout": mark}}},
        }),
        DaprKind::WorkflowAccessPolicy => json!({
            "rules": [{"callers": [{"appID": mark}], "workflows": [{"name": "order", "operations": ["get"]}]}],
        }),
    };
    let metadata = json!({"name": name, "namespace": namespace});
    let json = json!({"apiVersion": kind.api_version(), "kind": kind.name(), "metadata": metadata, "spec": spec});
    let collection = format!("/apis/{}/namespaces/{namespace}/{}", kind.api_version(), kind.plural());
    Object { collection, json }
}

/// A Component of common size, about 1 KiB.
fn component(mark: &str) -> Value {
    let setting = |name: &str, value: &str| json!({"name": name, "value": value});
    json!({
        "type": "state.redis", "version": "v1",
        "metadata": [
            setting("mark", mark), setting("redisHost", "redis-master.data.svc.cluster.local:6379"),
            setting("redisUsername", "orders"), setting("enableTLS", "true"), setting("keyPrefix", "name"),
            setting("maxRetries", "3"), setting("maxRetryBackoff", "2s"), setting("dialTimeout", "5s"),
            setting("readTimeout", "3s"), setting("writeTimeout", "3s"), setting("poolSize", "40"),
            setting("minIdleConns", "4"), setting("ttlInSeconds", "86400"), setting("queryIndexes", "[]"),
        ],
    })
}

fn name(number: usize) -> String {
    format!("object-{number}")
}

/// The objects of a namespace with sidecars: Components, and one object of each other kind.
pub fn team_objects(namespace: &str) -> Vec<Object> {
    let mark = Mark(0);
    let mut objects = vec![secret(namespace, CREDENTIALS, 32)];
    for number in 0..COMPONENTS {
        let mut object = object(DaprKind::Component, namespace, &name(number), mark);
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
    objects.extend(others.map(|kind| changing(kind, namespace, mark)));
    objects
}

/// The first object of a kind, which all sidecars of its namespace may use.
pub fn changing(kind: DaprKind, namespace: &str, mark: Mark) -> Object {
    object(kind, namespace, &name(0), mark)
}

/// A Component with a value of `bytes` bytes.
pub fn large_component(namespace: &str, bytes: usize, mark: Mark) -> Object {
    let mut object = object(DaprKind::Component, namespace, "large", mark);
    let payload = json!({"name": "payload", "value": "0123456789abcdef".repeat(bytes / 16)});
    if let Some(settings) = object.json["spec"]["metadata"].as_array_mut() {
        settings.push(payload);
    }
    object
}

fn secret(namespace: &str, name: &str, bytes: usize) -> Object {
    let json = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": namespace},
        "stringData": {"value": "s".repeat(bytes)},
    });
    Object::core(namespace, "secrets", json)
}

/// Secrets without references, in the namespaces with sidecars.
pub fn unrelated_secrets(count: usize) -> impl Iterator<Item = Object> {
    (0..count).map(|number| secret(&namespace(number), &format!("unrelated-{number}"), SECRET_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_of_each_kind_is_in_a_field_that_its_crd_keeps() {
        let mark = Mark(79);
        for kind in DaprKind::ALL {
            let object = object(kind, "ns", "name", mark);
            assert_eq!(Mark::find(object.json["spec"].to_string().as_bytes()), Some(mark), "{kind:?}");
        }
        assert_eq!(Mark::find(b"mark-"), None);
    }

    #[test]
    fn a_sidecar_may_use_components_without_scopes_of_others() {
        let objects = team_objects("ns");
        let components = objects.iter().filter(|object| object.json["kind"] == "Component");
        assert_eq!(components.clone().count(), COMPONENTS);
        assert_eq!(components.filter(|object| object.json.get("scopes").is_none()).count(), VISIBLE);
    }

    #[test]
    fn components_have_the_intended_sizes() {
        let mark = Mark(1);
        let size = |object: Object| object.json.to_string().len();
        assert!((700..1500).contains(&size(changing(DaprKind::Component, "ns", mark))));
        assert!((500 << 10..502 << 10).contains(&size(large_component("ns", 500 << 10, mark))));
    }
}

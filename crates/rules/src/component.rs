//! Helpers that read a Component: its type, the entries of its `spec.metadata`, and the server addresses among them.

use std::net::IpAddr;

use literals::is_truthy;
use serde_json::Value;

use crate::json::{items, scalar, text};
use crate::kind::Kind;
use crate::object::Object;

/// Lower-case suffixes of the keys whose value is the address of a server, such as `redisHost`.
const ADDRESSES: [&str; 9] =
    ["host", "hosts", "url", "brokers", "address", "addr", "endpoint", "endpoints", "connectionstring"];

/// With `"false"` in this annotation, the operator sends the changes of a Component to all sidecars at once.
pub const CANARY_ANNOTATION: &str = "dapr.io/canary";

/// The placeholders that daprd replaces in the value of every setting.
pub const PLACEHOLDERS: [&str; 4] = ["{appID}", "{namespace}", "{podName}", "{uuid}"];

pub fn has_placeholder(value: &str) -> bool {
    PLACEHOLDERS.iter().any(|placeholder| value.contains(placeholder))
}

/// The last entry of `spec.metadata` with this name, ignoring case, or null if there is none.
pub fn setting<'a>(component: &'a Object, name: &str) -> &'a Value {
    let mut entries = items(&component.spec()["metadata"]).iter().rev();
    entries.find(|entry| text(&entry["name"]).eq_ignore_ascii_case(name)).unwrap_or(&Value::Null)
}

/// Whether the Component is a state store with `actorStateStore` set to true. This does not check that its type
/// supports actors.
pub fn is_actor_store(component: &Object) -> bool {
    type_of(component).starts_with("state.") && is_truthy(&scalar(&setting(component, "actorStateStore")["value"]))
}

pub fn type_of(component: &Object) -> &str {
    text(&component.spec()["type"])
}

/// Whether a key of `spec.metadata` holds the address of a server, judging by the suffix of its name.
pub fn is_address(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ADDRESSES.iter().any(|end| name.ends_with(end))
}

/// Whether this entry of `spec.metadata` is a server address that points at localhost. Always false for middleware,
/// whose addresses include URLs to which it redirects a browser.
pub fn has_loopback_address(component: &Object, entry: &Value) -> bool {
    is_address(text(&entry["name"]))
        && is_loopback(text(&entry["value"]))
        && !type_of(component).starts_with("middleware.")
}

fn is_loopback(value: &str) -> bool {
    let mut words = value.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '-' | '_'));
    let is_own = |word: &str| word.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    value.contains("[::1]") || words.any(|word| word.eq_ignore_ascii_case("localhost") || is_own(word))
}

impl Object {
    /// Whether the object looks like a Component for a developer's machine, because it is a local secret store or has a
    /// loopback address.
    pub fn looks_self_hosted(&self) -> bool {
        self.kind() == Kind::Component
            && (type_of(self).starts_with("secretstores.local.")
                || items(&self.spec()["metadata"]).iter().any(|entry| has_loopback_address(self, entry)))
    }
}

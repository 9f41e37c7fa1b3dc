//! Reads the type and the keys of a Component.

use std::net::IpAddr;

use literals::is_truthy;
use serde_json::Value;

use crate::json::{items, scalar, text};
use crate::kind::Kind;
use crate::object::Object;

/// Ends of the keys that say where the server is.
const ADDRESSES: [&str; 9] =
    ["host", "hosts", "url", "brokers", "address", "addr", "endpoint", "endpoints", "connectionstring"];

/// The entry of `spec.metadata` with this name in any case, or null.
pub fn setting<'a>(component: &'a Object, name: &str) -> &'a Value {
    let mut entries = items(&component.spec()["metadata"]).iter().rev();
    entries.find(|entry| text(&entry["name"]).eq_ignore_ascii_case(name)).unwrap_or(&Value::Null)
}

/// Whether the Component asks to keep the state of actors. Its type may be unfit for that.
pub fn is_actor_store(component: &Object) -> bool {
    type_of(component).starts_with("state.") && is_truthy(&scalar(&setting(component, "actorStateStore")["value"]))
}

pub fn type_of(component: &Object) -> &str {
    text(&component.spec()["type"])
}

/// Whether a key of this name says where the server is.
pub fn is_address(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ADDRESSES.iter().any(|end| name.ends_with(end))
}

/// The addresses of a middleware are also those to which it sends a browser.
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
    /// Whether it shows that it is meant for a developer's machine: by a local secret store or a loopback address.
    pub fn looks_self_hosted(&self) -> bool {
        self.kind() == Kind::Component
            && (type_of(self).starts_with("secretstores.local.")
                || items(&self.spec()["metadata"]).iter().any(|entry| has_loopback_address(self, entry)))
    }
}

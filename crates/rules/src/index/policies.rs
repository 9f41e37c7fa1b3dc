//! Collects the timeouts, retry policies and circuit breakers that Resiliencies define, and the names that their
//! targets use.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::json::{entries, text};
use crate::object::Object;

/// One family of policies: timeouts, retries or circuit breakers. The names of policies are separate for each family.
pub struct Family {
    /// The field of `spec.policies` that defines policies of this family.
    pub list: &'static str,
    /// The field with which a target names a policy of this family.
    pub field: &'static str,
    /// The suffix in the names of the family's default policies, as in `DefaultAppRetryPolicy`.
    pub suffix: &'static str,
}

pub const FAMILIES: [Family; 3] = [
    Family { list: "timeouts", field: "timeout", suffix: "TimeoutPolicy" },
    Family { list: "retries", field: "retry", suffix: "RetryPolicy" },
    Family { list: "circuitBreakers", field: "circuitBreaker", suffix: "CircuitBreakerPolicy" },
];
/// Names of the default retry policies that apply to the messages that a pub/sub delivers to an app.
const INBOUND_DEFAULTS: [&str; 4] = [
    "DefaultRetryPolicy",
    "DefaultComponentRetryPolicy",
    "DefaultComponentInboundRetryPolicy",
    "DefaultPubsubComponentInboundRetryPolicy",
];

/// The policies that are defined and used by one Resiliency, or by all Resiliencies of a namespace together.
#[derive(Default)]
pub struct Policies<'a> {
    /// The defined policies by name, with one map for each family in the order of [`FAMILIES`].
    pub defined: [BTreeMap<&'a str, &'a Value>; 3],
    /// Names of the policies that any target refers to.
    pub used: BTreeSet<&'a str>,
    /// Names of the Components whose target has an `inbound` retry policy, which applies to their calls to the app.
    inbound: BTreeSet<&'a str>,
}

impl<'a> Policies<'a> {
    pub fn add(&mut self, resiliency: &'a Object) {
        let spec = resiliency.spec();
        for (family, defined) in FAMILIES.iter().zip(&mut self.defined) {
            defined.extend(entries(&spec["policies"][family.list]));
            self.used.extend(targets(spec).map(|target| text(&target[family.field])));
        }
        let retried =
            entries(&spec["targets"]["components"]).filter(|(_, target)| target["inbound"]["retry"].is_string());
        self.inbound.extend(retried.map(|(name, _)| name));
    }

    /// Whether a retry policy, explicit or default, applies to the messages that this pub/sub delivers.
    pub fn retries_inbound(&self, pubsub: &str) -> bool {
        self.inbound.contains(pubsub) || INBOUND_DEFAULTS.iter().any(|name| self.defined[1].contains_key(name))
    }
}

/// All targets in a Resiliency's `spec`: apps, actor types, and the `inbound` and `outbound` parts of components.
pub fn targets(spec: &Value) -> impl Iterator<Item = &Value> {
    let of = |kind| entries(&spec["targets"][kind]).map(|(_, target)| target);
    let components = of("components").flat_map(|target| [&target["inbound"], &target["outbound"]]);
    of("apps").chain(of("actors")).chain(components)
}

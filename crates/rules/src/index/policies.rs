//! The policies that Resiliencies define and use.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::json::{entries, text};
use crate::object::Object;

/// Timeouts, retries or circuit breakers. Each has its own names.
pub struct Family {
    /// Its field in `spec.policies`.
    pub list: &'static str,
    /// Its field in a target.
    pub field: &'static str,
    /// The end of the names of its default policies.
    pub suffix: &'static str,
}

pub const FAMILIES: [Family; 3] = [
    Family { list: "timeouts", field: "timeout", suffix: "TimeoutPolicy" },
    Family { list: "retries", field: "retry", suffix: "RetryPolicy" },
    Family { list: "circuitBreakers", field: "circuitBreaker", suffix: "CircuitBreakerPolicy" },
];
const INBOUND_DEFAULTS: [&str; 4] = [
    "DefaultRetryPolicy",
    "DefaultComponentRetryPolicy",
    "DefaultComponentInboundRetryPolicy",
    "DefaultPubsubComponentInboundRetryPolicy",
];

/// What one Resiliency defines and uses, or all those of a namespace together.
#[derive(Default)]
pub struct Policies<'a> {
    /// In the order of [`FAMILIES`].
    pub defined: [BTreeMap<&'a str, &'a Value>; 3],
    pub used: BTreeSet<&'a str>,
    /// Components with a retry policy for what they deliver.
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

    pub fn retries_inbound(&self, pubsub: &str) -> bool {
        self.inbound.contains(pubsub) || INBOUND_DEFAULTS.iter().any(|name| self.defined[1].contains_key(name))
    }
}

/// Everything that names policies.
pub fn targets(spec: &Value) -> impl Iterator<Item = &Value> {
    let of = |kind| entries(&spec["targets"][kind]).map(|(_, target)| target);
    let components = of("components").flat_map(|target| [&target["inbound"], &target["outbound"]]);
    of("apps").chain(of("actors")).chain(components)
}

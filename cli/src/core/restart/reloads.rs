//! Finds the resources that have changed since a sidecar started, and that its version of daprd does not hot-reload.
//! Only a restart applies such a change.
//!
//! The rule `NOT_RELOADED` of `analyze` detects this, but names only the oldest affected pod. So the rule is run again
//! for the pods of each workload.

use std::collections::HashMap;
use std::sync::Arc;

use rules::rule::NOT_RELOADED;
use rules::{Finding, Inventory, Kind, Object};

use super::target::Target;

/// The objects needed to rerun the rule, by namespace: the resources whose change some sidecar has missed, and the
/// Configurations, which determine whether a sidecar has hot reload.
#[derive(Debug, Default)]
pub struct Reloads(HashMap<String, Vec<Arc<Object>>>);

fn findings(inventory: &Inventory) -> impl Iterator<Item = Finding> {
    rules::analyze(inventory).into_iter().filter(|finding| finding.rule == &NOT_RELOADED)
}

impl Reloads {
    pub fn of(inventory: &Inventory) -> Self {
        let mut missed = HashMap::<String, Vec<Arc<Object>>>::new();
        for Finding { object, .. } in findings(inventory) {
            let found = inventory.get(object.kind, &object.namespace, &object.name).cloned();
            missed.entry(object.namespace).or_default().extend(found.map(Arc::new));
        }
        for configuration in inventory.objects().filter(|object| object.kind() == Kind::Configuration) {
            if let Some(objects) = missed.get_mut(configuration.namespace()) {
                objects.push(Arc::new(configuration.clone()));
            }
        }
        Self(missed)
    }

    /// The resources whose changes the workload's sidecars have missed, each as kind and name, such as "Resiliency
    /// retries".
    pub fn missed_by(&self, target: &Target) -> Vec<String> {
        let Some(objects) = self.0.get(&target.name.namespace) else { return Vec::new() };
        let pods = target.pods.iter().filter_map(|pod| Object::new(serde_json::to_value(pod).ok()?, ""));
        let mut inventory = Inventory::default();
        for object in objects.iter().cloned().chain(pods.map(Arc::new)) {
            inventory.add(object);
        }
        findings(&inventory).map(|finding| format!("{} {}", finding.object.kind_name, finding.object.name)).collect()
    }
}

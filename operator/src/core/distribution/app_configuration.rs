//! Derives the Configuration of each app in a namespace from the annotation `dapr.io/config` of its pods.
//!
//! A sidecar restarts when it receives a Configuration that is not its own. So an app counts as having a Configuration
//! only while all its pods name the same one. A pod without the annotation disagrees with pods that have it: during a
//! rollout that adds the annotation, the sidecars of the old pods run without a Configuration.

use std::collections::{BTreeMap, BTreeSet};

use identity::AppId;
use literals::is_truthy;
use rules::sidecar::annotations::COMPONENTS;

/// The Dapr settings of a pod on which Dapr is enabled, read from its metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DaprPod {
    app_id: String,
    configuration: Option<String>,
    /// Whether the pod's annotations declare pluggable components, which run in containers of the pod.
    pub has_components: bool,
    /// False if the pod asked for a sidecar and the injector added none.
    pub is_injected: bool,
    /// When the pod was created, in milliseconds since 1970; 0 if that is not known.
    pub created: u64,
}

impl DaprPod {
    pub fn app_id(&self) -> &str {
        &self.app_id
    }

    pub fn configuration(&self) -> Option<&str> {
        self.configuration.as_deref()
    }
}

/// Reads the Dapr annotations of the pod named `pod`. Returns `None` if Dapr is not enabled on it. Without the
/// annotation `dapr.io/app-id`, the pod's name is its app id.
pub fn dapr_pod(pod: &str, annotations: &BTreeMap<String, String>) -> Option<DaprPod> {
    let get = |key: &str| annotations.get(key).map(String::as_str).filter(|value| !value.is_empty());
    if !is_truthy(get("dapr.io/enabled").unwrap_or_default()) {
        return None;
    }
    Some(DaprPod {
        app_id: get("dapr.io/app-id").unwrap_or(pod).to_owned(),
        configuration: get("dapr.io/config").and_then(first_name).map(ToOwned::to_owned),
        has_components: get(COMPONENTS.key).is_some(),
        is_injected: true,
        created: 0,
    })
}

/// Returns the first name in the value of `dapr.io/config`. daprd reads that value as a CSV record, and loads only the
/// first Configuration.
fn first_name(names: &str) -> Option<&str> {
    names.split(',').next().map(|name| name.trim_matches('"')).filter(|name| !name.is_empty())
}

/// Whether an app may read a Configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignment {
    /// A pod of the app names the Configuration, so the app may read it.
    Named,
    /// The app has pods, but none of them names the Configuration.
    NotNamed,
    /// No pod of the app is known.
    NoPod,
}

/// The Dapr-enabled pods of a namespace by name, and the Configurations that the pods of each app name.
#[derive(Debug, Default)]
pub struct AppConfigurations {
    pods: BTreeMap<String, DaprPod>,
    /// For each app id, how many of its pods name each Configuration. The key `None` counts the pods that name none.
    apps: BTreeMap<String, BTreeMap<Option<String>, usize>>,
}

impl AppConfigurations {
    /// Adds or updates a pod; `None` removes it. Returns the apps whose Configuration may have changed.
    pub fn apply(&mut self, pod: &str, dapr_pod: Option<DaprPod>) -> BTreeSet<String> {
        let mut changed = BTreeSet::new();
        if self.pods.get(pod) == dapr_pod.as_ref() {
            return changed;
        }
        if let Some(old) = self.pods.remove(pod) {
            self.count_out(&old);
            changed.insert(old.app_id);
        }
        if let Some(new) = dapr_pod {
            changed.insert(new.app_id.clone());
            let of_app = self.apps.entry(new.app_id.clone()).or_default();
            *of_app.entry(new.configuration.clone()).or_default() += 1;
            self.pods.insert(pod.to_owned(), new);
        }
        changed
    }

    /// Replaces all pods. Returns the apps whose Configuration may have changed.
    pub fn reset(&mut self, pods: BTreeMap<String, DaprPod>) -> BTreeSet<String> {
        let gone: Vec<String> = self.pods.keys().filter(|pod| !pods.contains_key(*pod)).cloned().collect();
        let mut changed = BTreeSet::new();
        for pod in gone {
            changed.append(&mut self.apply(&pod, None));
        }
        for (pod, dapr_pod) in pods {
            changed.append(&mut self.apply(&pod, Some(dapr_pod)));
        }
        changed
    }

    /// The Configuration that all pods of the app name. `None` if they disagree or name none, or if the app has no
    /// pods.
    pub fn of(&self, app: &AppId) -> Option<&str> {
        let mut named = self.apps.get(app.as_str())?.keys();
        match (named.next(), named.next()) {
            (Some(only), None) => only.as_deref(),
            _ => None,
        }
    }

    /// Whether a pod of the app names this Configuration.
    pub fn is_named(&self, app: &AppId, configuration: &str) -> bool {
        let mut named = self.apps.get(app.as_str()).into_iter().flat_map(BTreeMap::keys).flatten();
        named.any(|name| name == configuration)
    }

    /// When the app's oldest pod was created, in milliseconds since 1970.
    pub fn oldest(&self, app: &AppId) -> Option<u64> {
        self.pods.values().filter(|pod| pod.app_id == app.as_str()).map(|pod| pod.created).min()
    }

    /// Number of the app's pods.
    pub fn count(&self, app: &AppId) -> usize {
        self.apps.get(app.as_str()).into_iter().flat_map(BTreeMap::values).sum()
    }

    pub fn assignment(&self, app: &AppId, configuration: &str) -> Assignment {
        if self.is_named(app, configuration) {
            Assignment::Named
        } else if self.apps.contains_key(app.as_str()) {
            Assignment::NotNamed
        } else {
            Assignment::NoPod
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &DaprPod> {
        self.pods.values()
    }

    pub fn is_empty(&self) -> bool {
        self.pods.is_empty()
    }

    /// Subtracts a removed pod from the counts in `apps`.
    fn count_out(&mut self, dapr_pod: &DaprPod) {
        let Some(of_app) = self.apps.get_mut(&dapr_pod.app_id) else {
            return;
        };
        if let Some(count) = of_app.get_mut(&dapr_pod.configuration) {
            *count -= 1;
            if *count == 0 {
                of_app.remove(&dapr_pod.configuration);
            }
        }
        if of_app.is_empty() {
            self.apps.remove(&dapr_pod.app_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_pod(pod: &str, pairs: &[(&str, &str)]) -> Option<DaprPod> {
        dapr_pod(pod, &pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    fn app(id: &str) -> AppId {
        AppId::parse(id).unwrap()
    }

    const A: [(&str, &str); 3] = [("dapr.io/enabled", "true"), ("dapr.io/app-id", "order"), ("dapr.io/config", "a")];
    const B: [(&str, &str); 3] = [("dapr.io/enabled", "1"), ("dapr.io/app-id", "order"), ("dapr.io/config", "b")];
    const NONE: [(&str, &str); 3] = [("dapr.io/enabled", "1"), ("dapr.io/app-id", "order"), ("dapr.io/config", "")];

    #[test]
    fn pods_that_agree_assign_and_pods_that_differ_do_not() {
        let mut pods = AppConfigurations::default();
        pods.apply("p1", of_pod("p1", &A));
        assert_eq!(pods.apply("p2", of_pod("p2", &A)), BTreeSet::from(["order".to_owned()]));
        assert_eq!(pods.of(&app("order")), Some("a"));
        pods.apply("p2", of_pod("p2", &B));
        assert_eq!(pods.of(&app("order")), None);
        pods.apply("p1", None);
        assert_eq!(pods.of(&app("order")), Some("b"));
        pods.reset(BTreeMap::new());
        assert_eq!(pods.of(&app("order")), None);
        assert!(pods.is_empty() && pods.apps.is_empty());
    }

    #[test]
    fn a_pod_that_names_no_configuration_counts_as_none() {
        let mut pods = AppConfigurations::default();
        pods.apply("old", of_pod("old", &NONE));
        assert_eq!(pods.of(&app("order")), None);
        pods.apply("new", of_pod("new", &A));
        assert_eq!(pods.of(&app("order")), None, "the sidecar of the old pod runs without");
        pods.apply("old", None);
        assert_eq!(pods.of(&app("order")), Some("a"));
    }

    #[test]
    fn a_pod_without_app_id_is_its_own_app_and_a_disabled_one_claims_nothing() {
        let mut pods = AppConfigurations::default();
        pods.apply("p1", of_pod("p1", &[("dapr.io/enabled", "yes"), ("dapr.io/config", "c")]));
        assert_eq!(pods.of(&app("p1")), Some("c"));
        assert_eq!(of_pod("p1", &[("dapr.io/config", "c")]), None);
    }

    #[test]
    fn only_apps_whose_pods_changed_are_named() {
        let mut pods = AppConfigurations::default();
        pods.apply("p1", of_pod("p1", &A));
        assert_eq!(pods.apply("p1", of_pod("p1", &A)), BTreeSet::new());
        let same = BTreeMap::from([("p1".to_owned(), of_pod("p1", &A).unwrap())]);
        assert_eq!(pods.reset(same), BTreeSet::new());
    }
}

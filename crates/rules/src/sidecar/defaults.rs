//! Default values for the annotations that a pod does not set. They come from the annotations of its Namespace, or else
//! from the settings of the Dapr installation. If neither has a value, the default in the table of [`annotations`]
//! applies.

use std::collections::BTreeMap;

use serde_json::Value;

use super::annotations::{self, APP_ID, ENABLED, SERVICE_ANNOTATIONS};
use super::finding::{Effect, MAX_FINDINGS, PodFinding, Problem, shortened};
use super::pod::Pod;

/// Max total size of one Namespace's defaults, in bytes, because the injector may cache those of thousands of
/// Namespaces. If a Namespace exceeds it, all its defaults are ignored.
const MAX_BYTES: usize = 16 << 10;

/// Defaults from the annotations of a Namespace.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NamespaceDefaults {
    /// The valid defaults, by the annotation's full key including `dapr.io/`.
    values: BTreeMap<String, String>,
    /// Problems with annotations that are not valid defaults.
    findings: Vec<PodFinding>,
}

/// All defaults for the pods of one namespace.
#[derive(Debug, Clone, Copy)]
pub struct Defaults<'a> {
    namespace: Option<&'a NamespaceDefaults>,
    installation: &'a BTreeMap<String, String>,
}

/// Returns why `value` cannot be the default of the annotation `key`, or `None` if it can.
pub fn default_problem(key: &str, value: &str) -> Option<Problem> {
    let Some(annotation) = annotations::find(key) else {
        return Some(Problem::Unknown { nearest: annotations::nearest(key).map(|nearest| nearest.key) });
    };
    if [&ENABLED, &APP_ID, &SERVICE_ANNOTATIONS].contains(&annotation) {
        return Some(Problem::Conflict { what: "has no default, each pod must set its own".to_owned() });
    }
    annotation.value_type.check(value).map(|(problem, _)| problem)
}

impl NamespaceDefaults {
    /// Reads the defaults from the JSON of a Namespace. Returns `None` if it has no `dapr.io/*` annotations.
    pub fn of(namespace: &Value) -> Option<Self> {
        let annotations = namespace["metadata"]["annotations"].as_object()?;
        let mut found = Self::default();
        for (key, value) in annotations.iter().filter(|(key, _)| key.starts_with("dapr.io/")) {
            // Once there are enough findings, skip unknown keys, because each costs a search for a similar name.
            if found.findings.len() >= MAX_FINDINGS && annotations::find(key).is_none() {
                continue;
            }
            let value = value.as_str().unwrap_or_default();
            match default_problem(key, value) {
                Some(problem) => found.findings.push(finding(key, problem)),
                None => drop(found.values.insert(key.clone(), value.to_owned())),
            }
        }
        let bytes: usize = found.values.iter().map(|(key, value)| key.len() + value.len()).sum();
        if bytes > MAX_BYTES {
            let what = format!("{bytes} bytes are more than the {MAX_BYTES} that defaults may have");
            found = Self { values: BTreeMap::new(), findings: vec![finding("dapr.io/*", Problem::Conflict { what })] };
        }
        found.findings.truncate(MAX_FINDINGS);
        (found != Self::default()).then_some(found)
    }
}

fn finding(key: &str, problem: Problem) -> PodFinding {
    PodFinding::new(format!("{} of the Namespace", shortened(key)), problem, Effect::Ignored)
}

impl<'a> Defaults<'a> {
    pub fn new(namespace: Option<&'a NamespaceDefaults>, installation: &'a BTreeMap<String, String>) -> Self {
        Self { namespace, installation }
    }

    /// Adds the default of each annotation that the pod does not set.
    pub fn fill(&self, pod: &mut Pod) {
        for (key, value) in self.nearest_first() {
            pod.metadata.annotations.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.nearest_first().any(|(found, _)| found == key)
    }

    /// Problems with the Namespace's defaults.
    pub fn findings(&self) -> &'a [PodFinding] {
        self.namespace.map(|namespace| namespace.findings.as_slice()).unwrap_or_default()
    }

    /// All defaults in the order of precedence: first the Namespace's, then the installation's.
    fn nearest_first(&self) -> impl Iterator<Item = (&'a String, &'a String)> {
        self.namespace.into_iter().flat_map(|namespace| &namespace.values).chain(self.installation)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of(annotations: &Value) -> Option<NamespaceDefaults> {
        NamespaceDefaults::of(&json!({"metadata": {"annotations": annotations}}))
    }

    #[test]
    fn a_namespace_without_annotations_of_dapr_has_no_defaults() {
        assert_eq!(NamespaceDefaults::of(&json!({"metadata": {}})), None);
        assert_eq!(of(&json!({"owner": "shop", "sidecar-injector.dapr.io/x": "y"})), None);
    }

    #[test]
    fn invalid_defaults_are_reported_and_ignored() {
        let found = of(&json!({
            "dapr.io/log-level": "verbose", "dapr.io/enabled": "true", "dapr.io/app_port": "80", "dapr.io/app-port": "80",
        }));
        let found = found.unwrap();
        assert_eq!(found.values, BTreeMap::from([("dapr.io/app-port".to_owned(), "80".to_owned())]));
        let texts: Vec<_> = found.findings.iter().map(ToString::to_string).collect();
        assert!(texts[0].starts_with("dapr.io/log-level of the Namespace: \"verbose\" is not "), "{texts:?}");
        assert!(texts[1].contains("each pod must set its own: it is ignored"), "{texts:?}");
        assert!(texts[2].contains("(did you mean dapr.io/app-port?): it is ignored"), "{texts:?}");
    }

    #[test]
    fn the_defaults_of_a_namespace_are_limited() {
        let found = of(&json!({"dapr.io/env": format!("A={}", "x".repeat(MAX_BYTES))})).unwrap();
        assert_eq!((found.values.len(), found.findings.len()), (0, 1));
        let many: serde_json::Map<_, _> = (0..1000).map(|n| (format!("dapr.io/x-{n}"), json!(""))).collect();
        assert_eq!(of(&Value::Object(many)).unwrap().findings.len(), MAX_FINDINGS);
    }
}

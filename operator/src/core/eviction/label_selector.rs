//! Evaluates a Kubernetes `LabelSelector` against the labels of an object.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube_core::{Selector, SelectorExt as _};

/// Whether `labels` satisfy `selector`. An empty selector matches everything, and an invalid one nothing.
pub fn matches(labels: &BTreeMap<String, String>, selector: &LabelSelector) -> bool {
    Selector::try_from(selector.clone()).is_ok_and(|selector| selector.matches(labels))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_operator_matches_as_in_kubernetes() {
        let labels = BTreeMap::from([("a".to_owned(), "x".to_owned())]);
        let is_met = |operator: &str, key: &str, values: &[&str]| {
            let requirement = json!({ "key": key, "operator": operator, "values": values });
            let selector = json!({ "matchExpressions": [requirement] });
            matches(&labels, &serde_json::from_value(selector).unwrap())
        };
        for (operator, present, other_value, absent) in [
            ("In", true, false, false),
            ("NotIn", false, true, true),
            ("Exists", true, true, false),
            ("DoesNotExist", false, false, true),
            ("Like", false, false, false),
        ] {
            assert_eq!(is_met(operator, "a", &["x"]), present, "{operator}");
            assert_eq!(is_met(operator, "a", &["y"]), other_value, "{operator}");
            assert_eq!(is_met(operator, "b", &["x"]), absent, "{operator}");
        }
        assert!(matches(&labels, &LabelSelector::default()));
    }
}

//! Evaluates a Kubernetes `LabelSelector` against the labels of an object.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

/// Whether `labels` satisfy `selector`. An empty selector matches everything. An expression with an unknown operator
/// matches nothing.
pub fn matches(labels: &BTreeMap<String, String>, selector: &LabelSelector) -> bool {
    let equal = selector.match_labels.iter().flatten();
    equal.into_iter().all(|(key, value)| labels.get(key) == Some(value))
        && selector.match_expressions.iter().flatten().all(|requirement| is_met(requirement, labels))
}

fn is_met(requirement: &LabelSelectorRequirement, labels: &BTreeMap<String, String>) -> bool {
    let value = labels.get(&requirement.key);
    let is_listed = value.is_some_and(|value| requirement.values.iter().flatten().any(|listed| listed == value));
    match requirement.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        _ => false,
    }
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

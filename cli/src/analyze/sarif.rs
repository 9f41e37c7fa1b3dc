//! Findings as SARIF 2.1.0, which code hosts show beside the lines of a change.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rules::{Finding, Rule, Severity};
use serde_json::{Value, json};

pub fn log(findings: &[Finding]) -> Value {
    let rules: BTreeMap<_, _> = findings.iter().map(|finding| (finding.rule.code, finding.rule)).collect();
    let rules: Vec<Value> = rules.into_values().map(descriptor).collect();
    json!({
        "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
        "version": "2.1.0",
        "runs": [{
            "tool": {"driver": {"name": "kubectl-dapr", "version": env!("CARGO_PKG_VERSION"), "rules": rules}},
            "columnKind": "unicodeCodePoints",
            "results": findings.iter().map(result).collect::<Value>(),
        }],
    })
}

fn level(severity: Severity) -> &'static str {
    match severity {
        Severity::Info => "note",
        Severity::Warning => "warning",
        Severity::Error => "error",
    }
}

fn descriptor(rule: &Rule) -> Value {
    json!({
        "id": rule.code,
        "shortDescription": {"text": rule.title},
        "fullDescription": {"text": format!("{}: {}.", rule.title, rule.effect)},
        "help": {"text": format!("Fix: {}.", rule.fix)},
        "defaultConfiguration": {"level": level(rule.severity)},
    })
}

fn result(finding: &Finding) -> Value {
    let Finding { object, problem, effect, fix, .. } = finding;
    // GitHub rejects a result without a file, so an object read from the cluster gets a made-up path that names it.
    let (path, line, column) = match &finding.position {
        Some(position) => (position.file.to_string(), position.line, position.column),
        None => (format!("cluster/{}/{}/{}", object.namespace, object.kind_name, object.name), 1, 1),
    };
    let location = json!({
        "logicalLocations": [{"fullyQualifiedName": object.to_string(), "kind": "resource"}],
        "physicalLocation": {"artifactLocation": {"uri": uri(&path)}, "region": {"startLine": line, "startColumn": column}},
    });
    // In a SARIF message, brackets form a link and braces a placeholder, so both are escaped in the user's text.
    let text = format!("{object}: {problem}. Effect: {effect}. Fix: {fix}.");
    let text = text.replace('\\', "\\\\").replace('[', "\\[").replace(']', "\\]").replace('{', "{{").replace('}', "}}");
    json!({
        "ruleId": finding.rule.code,
        "level": level(finding.severity),
        "message": {"text": text},
        "locations": [location],
    })
}

/// Percent-encodes a file path as a URI. A relative path stays relative, so that a code host can find the file in the
/// repository.
fn uri(path: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    let scheme = if path.starts_with('/') { "file://" } else { "" };
    let path = path.trim_start_matches("./").replace(std::path::MAIN_SEPARATOR, "/");
    format!("{scheme}{}", utf8_percent_encode(&path, ESCAPED))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_of_the_cluster_has_a_location_and_its_name_stays_text() {
        let object = json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "\\[a\u{202e}"}, "x": 1});
        let result = result(&rules::check(&rules::Object::new(object, "shop").unwrap())[0]);
        assert_eq!(
            result["locations"][0]["physicalLocation"]["artifactLocation"]["uri"],
            "cluster/shop/Component/%5C%5Ba%20"
        );
        assert!(result["message"]["text"].as_str().unwrap().starts_with(r"Component shop/\\\[a :"), "{result}");
    }
}

//! Helpers of `injector explain` for manifests: flattens lists of objects, applies a pod's patch to a workload, and
//! formats the sidecar's command line.

use serde_json::{Value, json};

use crate::core::patch::Patch;
use crate::core::workload::Workload;

/// The objects in a YAML document. Arrays and Kubernetes lists such as `kind: List` are flattened.
pub fn objects(document: Value) -> Vec<Value> {
    match document {
        Value::Array(items) => items.into_iter().flat_map(objects).collect(),
        Value::Object(mut fields)
            if fields.get("kind").and_then(Value::as_str).is_some_and(|kind| kind.ends_with("List")) =>
        {
            fields.remove("items").map(objects).unwrap_or_default()
        }
        object => vec![object],
    }
}

/// The workload with `patch` applied to its pod template, which first gets a volume for each of a StatefulSet's claim
/// templates. If the patch does not fit, the result is the error's text.
pub fn patched(workload: &Workload<'_>, patch: &Patch) -> Value {
    let mut object = workload.object.clone();
    if let Some(template) = object.pointer_mut(workload.template) {
        workload.add_claims(template);
    }
    let patch = json!(patch).as_array().cloned().unwrap_or_default();
    let moved = patch.into_iter().map(|mut operation| {
        operation["path"] = format!("{}{}", workload.template, operation["path"].as_str().unwrap_or_default()).into();
        operation
    });
    let patch = serde_json::from_value::<json_patch::Patch>(moved.collect()).unwrap_or_default();
    match json_patch::patch(&mut object, &patch) {
        Ok(()) => object,
        Err(error) => json!(format!("the patch does not fit: {error}")),
    }
}

/// Searches a manifest for the container `daprd`, and returns its command and arguments, quoted for a shell.
pub fn command_line(value: &Value) -> Option<String> {
    match value {
        Value::Object(fields) if fields.get("name").is_some_and(|name| name == "daprd") => {
            let words = ["command", "args"].into_iter().filter_map(|list| fields.get(list)?.as_array()).flatten();
            Some(words.filter_map(Value::as_str).map(quoted).collect::<Vec<_>>().join(" "))
        }
        Value::Object(fields) => fields.values().find_map(command_line),
        Value::Array(items) => items.iter().find_map(command_line),
        _ => None,
    }
}

/// Quotes a word for a shell.
fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) }
}

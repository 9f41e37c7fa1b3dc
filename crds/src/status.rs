//! The schema of the `status` that the operator writes into resources, and the columns that `kubectl get` shows.
//! Upstream's CRDs have neither.

use serde_json::{Value, json};

/// The schema of `status`, which is the same for all kinds.
pub(crate) fn schema() -> Value {
    let field = |kind: &str, description: &str| json!({ "type": kind, "description": description });
    let condition = json!({
        "type": field("string", "`Valid` or `Ready`."),
        "status": field("string", "`False` if the resource does not work as it is written."),
        "reason": field("string", "The worst problem, or `Valid`."),
        "message": field("string", "The problems, each with its fix."),
        "observedGeneration": field("integer", "The generation that was checked."),
        "lastTransitionTime": field("string", "When the status last changed."),
    });
    let conditions = json!({
        "type": "array",
        "description": "What the operator has found. Sidecars do not report whether they could load the resource.",
        "items": { "type": "object", "properties": condition },
    });
    let sidecars = field("integer", "Number of pods with an injected sidecar for which the resource is meant.");
    json!({
        "type": "object",
        "description": "Written by the operator, and not sent to sidecars.",
        "properties": { "conditions": conditions, "sidecarsInScope": sidecars },
    })
}

/// The `additionalPrinterColumns` for a kind such as `Component`.
pub(crate) fn columns(kind: &str) -> Vec<Value> {
    let column = |name: &str, kind: &str, path: &str| json!({ "jsonPath": path, "name": name, "type": kind });
    let of_valid = |name, field: &str| column(name, "string", &format!(".status.conditions[0].{field}"));
    let mut columns = match kind {
        "Component" => vec![column("Type", "string", ".spec.type")],
        "Subscription" => {
            vec![column("Pubsub", "string", ".spec.pubsubname"), column("Topic", "string", ".spec.topic")]
        }
        _ => Vec::new(),
    };
    let mut message = of_valid("Message", "message");
    // With priority 1, kubectl shows the column only with `--output wide`.
    message["priority"] = 1.into();
    columns.extend([
        of_valid("Valid", "status"),
        column("Sidecars-in-scope", "integer", ".status.sidecarsInScope"),
        of_valid("Reason", "reason"),
        column("Age", "date", ".metadata.creationTimestamp"),
        message,
    ]);
    columns
}

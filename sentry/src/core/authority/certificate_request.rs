//! Reads the status of cert-manager's CertificateRequest.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

/// The state of a CertificateRequest. In `Denied`, `Pending` and `Failed`, the string is the message of the status
/// condition.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Unapproved,
    Denied(String),
    /// Approved, but cert-manager's issuer has not signed it yet.
    Pending(String),
    /// Invalid or failed for good: cert-manager does not retry it.
    Failed(String),
    /// Signed. Holds the PEM of the certificate, followed by that of its CAs.
    Issued(String),
}

pub fn progress(status: &Value) -> Progress {
    let condition = |kind: &str| status["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind);
    let holding = |kind: &str| condition(kind).filter(|condition| condition["status"] == "True");
    let message = |condition: &Value| condition["message"].as_str().unwrap_or_default().to_owned();
    let pem = |field: &str| {
        let decoded = BASE64_STANDARD.decode(status[field].as_str().unwrap_or_default()).unwrap_or_default();
        String::from_utf8_lossy(&decoded).into_owned()
    };
    let failed = holding("InvalidRequest").or(condition("Ready").filter(|ready| ready["reason"] == "Failed"));
    if let Some(denied) = holding("Denied") {
        Progress::Denied(message(denied))
    } else if let Some(failed) = failed {
        Progress::Failed(message(failed))
    } else if holding("Ready").is_some() {
        Progress::Issued(format!("{}\n{}", pem("certificate"), pem("ca")))
    } else if holding("Approved").is_some() {
        Progress::Pending(condition("Ready").map_or_else(|| "no cert-manager issuer has processed it".into(), message))
    } else {
        Progress::Unapproved
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_denial_counts_before_a_certificate_and_a_failure_before_an_approval() {
        let with = |conditions: &[[&str; 3]]| {
            let conditions = conditions.iter().map(
                |[kind, status, reason]| json!({"type": kind, "status": status, "reason": reason, "message": kind}),
            );
            progress(&json!({"conditions": conditions.collect::<Value>(), "certificate": "YQ==", "ca": "Yg=="}))
        };
        let (approved, ready) = (["Approved", "True", "policy"], ["Ready", "True", "Issued"]);
        assert_eq!(progress(&Value::Null), Progress::Unapproved);
        assert_eq!(with(&[["Ready", "False", "Pending"]]), Progress::Unapproved);
        assert_eq!(with(&[approved, ["Ready", "False", "Pending"]]), Progress::Pending("Ready".into()));
        assert_eq!(with(&[approved, ["Ready", "False", "Failed"]]), Progress::Failed("Ready".into()));
        assert_eq!(with(&[approved, ["InvalidRequest", "True", ""]]), Progress::Failed("InvalidRequest".into()));
        assert_eq!(with(&[ready, ["Denied", "True", "policy"]]), Progress::Denied("Denied".into()));
        assert_eq!(with(&[approved, ready]), Progress::Issued("a\nb".into()));
    }
}

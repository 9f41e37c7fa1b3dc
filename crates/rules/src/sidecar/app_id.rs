//! Determines and checks the app id of a pod.
//!
//! The operator names the app's Service `<app-id>-dapr`, which must be a valid DNS label. The error texts follow those
//! of upstream's injector.

use literals::names::is_part;

use super::annotations::APP_ID;
use super::finding::shortened;
use super::pod::Pod;

const MAX_LABEL: usize = 63;

/// A validated app id. With `-dapr` appended it is still a DNS label, as the name of the app's Service must be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SidecarAppId(String);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadAppId {
    /// The pod has neither a `dapr.io/app-id` nor a name.
    #[error("value for the dapr.io/app-id annotation is empty")]
    Empty,
    #[error("invalid app id (input: '{id}', service: '{id}-dapr'): {reasons}")]
    NotALabel {
        /// The invalid id, truncated if it is long.
        id: String,
        reasons: String,
    },
}

impl SidecarAppId {
    /// Validates the pod's `dapr.io/app-id` or, if that is missing or empty, the pod's name.
    pub fn of(pod: &Pod) -> Result<Self, BadAppId> {
        match pod.annotation(APP_ID.key).filter(|id| !id.is_empty()).unwrap_or(&pod.metadata.name) {
            "" => Err(BadAppId::Empty),
            id if is_legal(id) => Ok(Self(id.to_owned())),
            id => Err(BadAppId::NotALabel { id: shortened(id).into_owned(), reasons: reasons(id) }),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The app id for metrics: the annotation, even if it is empty, or the pod's name. Returns "" for an invalid id, so
/// that users cannot create arbitrary labels.
pub fn reported(pod: &Pod) -> &str {
    let id = pod.annotation(APP_ID.key).unwrap_or(&pod.metadata.name);
    if is_legal(id) { id } else { "" }
}

/// Whether `id` is a valid app id. A trailing dash is rejected although `<id>-dapr` would be a valid Service name,
/// because the id is also the value of a pod label.
fn is_legal(id: &str) -> bool {
    !too_long(id) && is_part(id)
}

fn too_long(id: &str) -> bool {
    id.len() + "-dapr".len() > MAX_LABEL
}

fn reasons(id: &str) -> String {
    let mut reasons = Vec::new();
    if too_long(id) {
        reasons.push("must be no more than 63 characters");
    }
    if !is_part(id) {
        reasons.push(concat!(
            "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', ",
            "and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', ",
            "regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')",
        ));
    }
    reasons.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(annotation: Option<&str>, name: Option<&str>) -> Pod {
        let mut pod = Pod::default();
        pod.metadata.name = name.unwrap_or_default().to_owned();
        pod.metadata.annotations = annotation.into_iter().map(|id| (APP_ID.key.to_owned(), id.to_owned())).collect();
        pod
    }

    #[test]
    fn the_annotation_wins_over_the_name_unless_it_is_empty() {
        let id = |a, n| SidecarAppId::of(&pod(a, n)).map(|id| id.0);
        assert_eq!(id(Some("cart"), Some("pod-0")).as_deref(), Ok("cart"));
        assert_eq!(id(Some(""), Some("pod-0")).as_deref(), Ok("pod-0"));
        assert_eq!(id(None, Some("pod-0")).as_deref(), Ok("pod-0"));
        assert_eq!(id(None, None), Err(BadAppId::Empty));
    }

    #[test]
    fn metrics_get_an_empty_annotation_but_no_invalid_id() {
        assert_eq!(reported(&pod(Some(""), Some("pod-0"))), "");
        assert_eq!(reported(&pod(None, Some("pod-0"))), "pod-0");
        assert_eq!(reported(&pod(Some(&"a".repeat(3 << 20)), None)), "");
    }

    #[test]
    fn the_service_name_must_be_a_dns_label() {
        for bad in ["Cart", "a.b", "-a", "a-", "a_b", "ä"] {
            let refusal = SidecarAppId::of(&pod(Some(bad), None)).unwrap_err();
            assert!(matches!(refusal, BadAppId::NotALabel { id, .. } if id == bad));
        }
        assert!(SidecarAppId::of(&pod(Some(&"a".repeat(58)), None)).is_ok());
        let long = SidecarAppId::of(&pod(Some(&"A".repeat(59)), None)).unwrap_err().to_string();
        assert!(long.contains("must be no more than 63 characters\na lowercase RFC 1123"), "{long}");
        let huge = SidecarAppId::of(&pod(Some(&"a".repeat(3 << 20)), None)).unwrap_err().to_string();
        assert!(huge.len() < 500, "{}", huge.len());
    }
}

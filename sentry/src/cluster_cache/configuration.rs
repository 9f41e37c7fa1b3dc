//! The fields that sentry reads from an app's Configuration: its trust domain, and whether it signs workflow histories.

use serde::Deserialize;

#[derive(Debug, Clone, Deserialize)]
pub(super) struct ConfigurationObject {
    #[serde(default)]
    spec: Option<ConfigurationSpec>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfigurationSpec {
    #[serde(default)]
    access_control: Option<AccessControl>,
    features: Option<Vec<Feature>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Feature {
    name: Box<str>,
    enabled: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AccessControl {
    #[serde(default)]
    trust_domain: Option<Box<str>>,
}

impl ConfigurationObject {
    /// Whether the feature `WorkflowHistorySigning` is enabled.
    pub(super) fn signs_histories(&self) -> bool {
        let mut features = self.spec.iter().flat_map(|spec| &spec.features).flatten();
        features.any(|feature| feature.enabled && &*feature.name == "WorkflowHistorySigning")
    }

    /// `spec.accessControl.trustDomain`; empty if it is not set.
    pub(super) fn trust_domain(self) -> Box<str> {
        let access = self.spec.and_then(|spec| spec.access_control);
        access.and_then(|access| access.trust_domain).unwrap_or_default()
    }
}

//! Reads the system Configuration, by default `daprsystem`, once at the start. It gives the trust domain, the address
//! of sentry, and whether mutual TLS is on.
//!
//! During an installation it may not exist yet, so the operator waits for it. After a timeout, the process exits with
//! upstream's error message.

use std::time::Duration;

use identity::TrustDomain;
use kube::{Api, Client};
use runtime::Backoff;
use serde::Deserialize;
use tokio::time::Instant;

use crate::core::api_kind::ApiKind;
use crate::core::service::Mtls;
use crate::dynamic_resource::{dynamic_api, resource_of};
use crate::raw_object::RawObject;

/// How long the operator waits for the Configuration to exist. Helm creates the operator's Deployment first, and custom
/// resources last.
const WAIT_TIMEOUT: Duration = Duration::from_mins(2);
/// Backoff between attempts to read the Configuration.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_secs(5) };
/// Timeout of one call to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SystemConfiguration {
    pub trust_domain: TrustDomain,
    /// `spec.mtls.sentryAddress`: host and port; empty if it is not set.
    pub sentry_address: String,
    /// `spec.mtls.enabled`; on if it is not set.
    pub mtls: Mtls,
}

#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error("unable to load configuration, config: {name}, err: {reason}")]
    Load { name: String, reason: String },
    #[error("control plane trust domain is required: Configuration {name}, field spec.mtls.controlPlaneTrustDomain")]
    NoTrustDomain { name: String },
    #[error("Configuration {name}, field spec.mtls.controlPlaneTrustDomain: {found:?} is not a trust domain")]
    TrustDomain { name: String, found: String },
}

#[derive(Default, Deserialize)]
struct Stored {
    #[serde(default)]
    spec: Spec,
}

#[derive(Default, Deserialize)]
struct Spec {
    #[serde(default)]
    mtls: MtlsSpec,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct MtlsSpec {
    enabled: Option<bool>,
    control_plane_trust_domain: String,
    sentry_address: String,
}

/// Reads the Configuration `name` in `namespace`. Retries for up to two minutes while it is missing or the API server
/// fails.
pub async fn load(client: Client, namespace: &str, name: &str) -> Result<SystemConfiguration, SystemError> {
    let api: Api<RawObject> = dynamic_api(client, &resource_of(ApiKind::Configuration), Some(namespace));
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let (mut failures, mut logged) = (0, String::new());
    loop {
        let reason = match get(&api, name).await {
            Ok(found) => return read(name, found.json()),
            Err(reason) => reason,
        };
        if Instant::now() >= deadline {
            return Err(SystemError::Load { name: name.to_owned(), reason });
        }
        if reason != logged {
            tracing::warn!(config = name, reason, "waiting for the system Configuration");
            logged = reason;
        }
        failures += 1;
        tokio::time::sleep(BACKOFF.after(failures)).await;
    }
}

async fn get(api: &Api<RawObject>, name: &str) -> Result<RawObject, String> {
    match tokio::time::timeout(REQUEST_TIMEOUT, api.get(name)).await {
        Ok(found) => found.map_err(|error| error.to_string()),
        Err(elapsed) => Err(elapsed.to_string()),
    }
}

fn read(name: &str, json: &str) -> Result<SystemConfiguration, SystemError> {
    let Stored { spec } = serde_json::from_str(json)
        .map_err(|error| SystemError::Load { name: name.to_owned(), reason: error.to_string() })?;
    let found = spec.mtls.control_plane_trust_domain;
    let name = name.to_owned();
    if found.is_empty() {
        return Err(SystemError::NoTrustDomain { name });
    }
    let mtls = if spec.mtls.enabled == Some(false) { Mtls::Off } else { Mtls::On };
    match TrustDomain::parse(&found) {
        Ok(trust_domain) => Ok(SystemConfiguration { trust_domain, sentry_address: spec.mtls.sentry_address, mtls }),
        Err(_) => Err(SystemError::TrustDomain { name, found }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trust_domain_and_sentry_come_from_the_mtls_section() {
        let json = r#"{"spec":{"mtls":{"enabled":true,"controlPlaneTrustDomain":"td","sentryAddress":"s:443"}}}"#;
        let system = read("daprsystem", json).unwrap();
        assert_eq!((system.trust_domain.as_str(), system.sentry_address.as_str()), ("td", "s:443"));
        for (enabled, expected) in [("true", Mtls::On), ("null", Mtls::On), ("false", Mtls::Off)] {
            assert_eq!(read("daprsystem", &json.replace("true", enabled)).unwrap().mtls, expected);
        }
    }

    #[test]
    fn a_missing_mtls_section_is_an_error_and_no_crash() {
        assert!(matches!(read("daprsystem", r#"{"spec":{}}"#), Err(SystemError::NoTrustDomain { .. })));
        assert!(matches!(read("daprsystem", r#"{"spec":{"mtls":5}}"#), Err(SystemError::Load { .. })));
    }
}

//! The settings with which a service gets its certificate from sentry. Each service fills them in from its own flags
//! and environment variables.

use std::path::PathBuf;
use std::time::Duration;

use crate::client::{self, AddressError};
use crate::{AppId, ControlPlaneService, Namespace, SpiffeId, TrustDomain};

use super::{KeyKind, TokenSource};

/// Intervals and timeouts of the renewal task. Tests shorten the defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// How often the trust anchors file is polled. Watching the file would miss changes, because the kubelet updates it
    /// by replacing a symlink.
    pub anchors_poll: Duration,
    /// Timeout of one renewal attempt, including the time to connect to sentry.
    pub renewal_limit: Duration,
    /// Backoff after a failed renewal.
    pub renewal_retry: Duration,
    /// Max time between two checks of whether the renewal is due. One long timer would not notice a jump of the wall
    /// clock.
    pub clock_check: Duration,
    /// Min time from getting a certificate to renewing it, which prevents a busy loop if it is already past half of its
    /// lifetime. It is also the backoff between attempts to get the first certificate.
    pub min_request_interval: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            anchors_poll: Duration::from_secs(1),
            renewal_limit: Duration::from_mins(1),
            renewal_retry: Duration::from_secs(10),
            clock_check: Duration::from_mins(1),
            min_request_interval: Duration::from_secs(1),
        }
    }
}

/// How a service of the control plane reaches sentry.
#[derive(Debug, Clone)]
pub struct SentryAccess {
    /// `host:port` of sentry. If it is empty, the Service `dapr-sentry` in the caller's own namespace is used.
    pub address: String,
    /// The file with the trust anchors. It may be created later, and may change.
    pub trust_anchors: PathBuf,
    /// Where the token comes from with which the service authenticates to sentry.
    pub token: TokenSource,
}

/// Options of a workload's identity.
#[derive(Debug, Clone)]
pub struct WorkloadOptions {
    /// `host:port` of sentry.
    pub sentry_address: String,
    /// Trust domain of sentry.
    pub control_plane_trust_domain: TrustDomain,
    /// Namespace of sentry.
    pub control_plane_namespace: Namespace,
    /// Namespace of this service.
    pub namespace: Namespace,
    /// App id of this service.
    pub app_id: AppId,
    /// The file with the trust anchors. It may be created later, and may change.
    pub trust_anchors: PathBuf,
    /// Where the token comes from with which the service authenticates to sentry.
    pub token: TokenSource,
    /// Type of the private key.
    pub key: KeyKind,
    /// Intervals and time limits, which only tests change.
    pub timing: Timing,
}

/// Why options are invalid.
#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    /// No file of trust anchors is named.
    #[error("trust anchors are required")]
    NoAnchors,
    /// Sentry's address is invalid.
    #[error("sentry address: {0}")]
    SentryAddress(#[from] AddressError),
}

impl WorkloadOptions {
    /// Options for a control-plane service. Services that the API server calls get RSA keys, because some cloud
    /// providers refuse Ed25519 for webhooks.
    pub fn control_plane(
        service: ControlPlaneService,
        trust_domain: TrustDomain,
        namespace: Namespace,
        sentry: SentryAccess,
    ) -> Self {
        let SentryAccess { address, trust_anchors, token } = sentry;
        let default = || format!("{}.{namespace}.svc:443", ControlPlaneService::Sentry.app_id());
        Self {
            sentry_address: if address.is_empty() { default() } else { address },
            control_plane_trust_domain: trust_domain,
            control_plane_namespace: namespace.clone(),
            namespace,
            app_id: service.app_id(),
            trust_anchors,
            token,
            key: KeyKind::of_service(service),
            timing: Timing::default(),
        }
    }

    /// SPIFFE ID that sentry must have.
    pub fn sentry_id(&self) -> SpiffeId {
        SpiffeId::sentry(self.control_plane_trust_domain.clone(), self.control_plane_namespace.clone())
    }

    /// The trust domain to ask sentry for. `None` unless this workload is a service of the control plane.
    pub(super) fn requested_trust_domain(&self) -> Option<&TrustDomain> {
        let is_control_plane = ControlPlaneService::from_app_id(self.app_id.as_str()).is_some()
            && self.namespace == self.control_plane_namespace;
        is_control_plane.then_some(&self.control_plane_trust_domain)
    }

    /// Fails early if the options can never work.
    pub(super) fn check(&self) -> Result<(), OptionsError> {
        client::endpoint(&self.sentry_address)?;
        if self.trust_anchors.as_os_str().is_empty() { Err(OptionsError::NoAnchors) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_an_address_sentry_is_the_service_in_the_same_namespace() {
        let address_of = |given: &str| {
            let (trust_domain, namespace) = (TrustDomain::parse("td").unwrap(), Namespace::parse("ns").unwrap());
            let trust_anchors = PathBuf::new();
            let sentry = SentryAccess { address: given.to_owned(), trust_anchors, token: TokenSource::None };
            let service = ControlPlaneService::Placement;
            WorkloadOptions::control_plane(service, trust_domain, namespace, sentry).sentry_address
        };
        assert_eq!(address_of(""), "dapr-sentry.ns.svc:443");
        assert_eq!(address_of("sentry:1"), "sentry:1");
    }
}

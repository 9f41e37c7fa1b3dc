//! Decides which identity a pod may have, from the TokenReview of its service account token and from its Pod object.

use std::str::FromStr;

use base64::Engine as _;
use identity::{ControlPlaneService, TrustDomain};
use serde::Deserialize;

use super::identity_request::IdentityRequest;
use super::images::Images;
use super::refusal::Refusal;

/// Result of a TokenReview.
#[derive(Debug, Clone, Default)]
pub struct Review {
    pub authenticated: bool,
    /// The error that the API server reports for the token; empty if there is none.
    pub error: String,
    /// The requested audiences that the token has. Empty if the API server does not check audiences.
    pub audiences: Vec<String>,
    pub username: String,
    /// The pod that the token is bound to; `None` if the API server does not report it.
    pub pod: Option<BoundPod>,
}

/// The pod that a token is bound to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BoundPod {
    pub name: String,
    /// The pod's UID; empty if it is unknown.
    pub uid: String,
}

impl BoundPod {
    /// Whether `pod`, which was looked up by name, is the pod of the token and not another one with the same name.
    /// Compares the UIDs, and returns true if either is unknown.
    pub fn is(&self, pod: &Pod) -> bool {
        self.uid.is_empty() || pod.uid.is_empty() || self.uid == pod.uid
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceAccount {
    pub namespace: String,
    pub name: String,
}

impl ServiceAccount {
    /// Returns the service account that a TokenReview has authenticated. If the review reports audiences, one of them
    /// must be among the `expected` ones.
    pub fn of_review(review: &Review, expected: &[String]) -> Result<Self, Refusal> {
        if !review.error.is_empty() {
            return Err(Refusal::InvalidToken(review.error.clone()));
        }
        if !review.authenticated {
            return Err(Refusal::Unauthenticated);
        }
        if !review.audiences.is_empty() && !review.audiences.iter().any(|audience| expected.contains(audience)) {
            return Err(Refusal::Audience { found: review.audiences.join(", ") });
        }
        match review.username.split(':').collect::<Vec<_>>()[..] {
            ["system", "serviceaccount", namespace, name] => {
                Ok(Self { namespace: namespace.into(), name: name.into() })
            }
            _ => Err(Refusal::NotAServiceAccount),
        }
    }
}

#[derive(Deserialize)]
struct Claims {
    #[serde(default, rename = "kubernetes.io")]
    kubernetes: Option<KubernetesClaims>,
}

#[derive(Deserialize)]
struct KubernetesClaims {
    #[serde(default)]
    pod: Option<PodClaim>,
}

#[derive(Deserialize)]
struct PodClaim {
    #[serde(default)]
    name: String,
    #[serde(default)]
    uid: String,
}

/// The pod that a token is bound to: from the TokenReview, or else from the token's claims.
pub fn bound_pod(review: &Review, token: &str) -> Result<BoundPod, Refusal> {
    let pod = review.pod.clone().map_or_else(|| claimed_pod(token), Ok)?;
    if pod.name.is_empty() {
        return Err(Refusal::NoPodClaim);
    }
    if !pod.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.')) {
        // No real pod has such a name, and it must not become part of the path of a request to the API server.
        return Err(Refusal::NoSuchPod);
    }
    Ok(pod)
}

/// Reads the pod from the token's claims, without verifying the signature. The token may be a compact JWS or a bare
/// JSON object.
fn claimed_pod(token: &str) -> Result<BoundPod, Refusal> {
    let unreadable = |reason: String| Refusal::UnreadableToken(reason);
    let claims: Claims = if token.trim_start().starts_with('{') {
        serde_json::from_str(token)
    } else {
        let mut parts = token.split('.');
        let (Some(_), Some(payload), Some(_), None) = (parts.next(), parts.next(), parts.next(), parts.next()) else {
            return Err(unreadable("not a compact JWS".into()));
        };
        let payload = base64::engine::general_purpose::URL_SAFE_NO_PAD
            .decode(payload.trim_end_matches('='))
            .map_err(|error| unreadable(error.to_string()))?;
        serde_json::from_slice(&payload)
    }
    .map_err(|error| unreadable(error.to_string()))?;
    let pod = claims.kubernetes.and_then(|claims| claims.pod);
    Ok(pod.map_or_else(BoundPod::default, |PodClaim { name, uid }| BoundPod { name, uid }))
}

/// The fields of a pod that its certificates depend on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pod {
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub service_account: String,
    /// Annotation `dapr.io/app-id`. Without it, the pod's name is the app id.
    pub app_id: Option<String>,
    /// Annotation `dapr.io/control-plane`: the name of a service such as `placement`.
    pub control_plane: Option<String>,
    /// Annotation `dapr.io/config`: the name of a Configuration.
    pub config: Option<String>,
    pub images: Images,
}

/// Where a pod's trust domain comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TrustDomainSource {
    /// The control plane's trust domain.
    ControlPlane,
    /// The fixed trust domain `public`.
    Public,
    /// The Configuration with this name in the pod's namespace.
    Configuration(String),
}

/// Service account and pod of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenIdentity {
    pub account: ServiceAccount,
    pub pod: BoundPod,
}

/// Checks that `pod` is the pod of the token and has the requested identity.
pub fn check_identity(
    pod: &Pod,
    TokenIdentity { account, pod: bound }: &TokenIdentity,
    requested: &IdentityRequest<'_>,
    control_plane_namespace: &str,
) -> Result<TrustDomainSource, Refusal> {
    if !bound.is(pod) {
        // The token's pod is gone, and another pod now has its name.
        return Err(Refusal::NoSuchPod);
    }
    if account.namespace != requested.namespace {
        return Err(Refusal::Namespace(requested.namespace.into()));
    }
    if pod.service_account != account.name {
        return Err(Refusal::ServiceAccount);
    }
    let (expected, source) = expected_identity(pod, requested.app_id, control_plane_namespace)?;
    if expected != requested.app_id {
        return Err(Refusal::AppId { expected, received: requested.app_id.into() });
    }
    Ok(source)
}

/// The app id that the pod is entitled to, and where its trust domain comes from. The `requested` app id matters only
/// for the scheduler, which may also have placement's.
fn expected_identity(
    pod: &Pod,
    requested: &str,
    control_plane_namespace: &str,
) -> Result<(String, TrustDomainSource), Refusal> {
    if let Some(service) = &pod.control_plane {
        if pod.namespace != control_plane_namespace {
            return Err(Refusal::ControlPlaneNamespace(pod.namespace.clone()));
        }
        let Ok(service) = ControlPlaneService::from_str(service) else {
            return Err(Refusal::UnknownControlPlane(pod.name.clone()));
        };
        if pod.app_id.is_some() {
            return Err(Refusal::ControlPlaneWithAppId(pod.name.clone()));
        }
        // The scheduler also serves placement's port, where sidecars expect placement's identity.
        let service = match (service, ControlPlaneService::from_app_id(requested)) {
            (ControlPlaneService::Scheduler, Some(placement @ ControlPlaneService::Placement)) => placement,
            _ => service,
        };
        return Ok((service.app_id_str().into(), TrustDomainSource::ControlPlane));
    }
    // Without the annotation, the app id is the pod's name. The injector uses the same default for the sidecar.
    let app_id = pod.app_id.clone().filter(|id| !id.is_empty()).unwrap_or_else(|| pod.name.clone());
    let source = match pod.config.as_deref() {
        None | Some("") => TrustDomainSource::Public,
        Some(name) => TrustDomainSource::Configuration(name.to_owned()),
    };
    Ok((app_id, source))
}

/// Parses the trust domain that the pod's Configuration names. An empty text means `public`.
pub fn configured_trust_domain(found: &str) -> Result<TrustDomain, Refusal> {
    if found.is_empty() {
        return Ok(TrustDomain::public());
    }
    TrustDomain::parse(found)
        .map_err(|error| Refusal::ConfiguredTrustDomain { found: found.into(), reason: error.to_string() })
}

//! SPIFFE IDs of Dapr: `spiffe://<trust domain>/ns/<namespace>/<app id>`.
//!
//! `parse` accepts exactly this form. `parse_peer` reads the ID in a client's certificate and, as upstream does, allows
//! further path segments.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::control_plane::ControlPlaneService;
use crate::{AppId, NameError, Namespace, SpiffeUri, TrustDomain};

/// SPIFFE ID of a workload.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SpiffeId {
    trust_domain: TrustDomain,
    namespace: Namespace,
    app_id: AppId,
}

/// The SPIFFE ID of a peer does not have Dapr's form.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed SPIFFE ID: {id}")]
pub struct MalformedPeer {
    /// The SPIFFE ID in the peer's certificate.
    pub id: String,
}

impl SpiffeId {
    /// Creates `spiffe://<trust domain>/ns/<namespace>/<app id>`.
    pub fn new(trust_domain: TrustDomain, namespace: Namespace, app_id: AppId) -> Self {
        Self { trust_domain, namespace, app_id }
    }

    /// SPIFFE ID of a service of the control plane.
    pub fn control_plane(trust_domain: TrustDomain, namespace: Namespace, service: ControlPlaneService) -> Self {
        Self::new(trust_domain, namespace, service.app_id())
    }

    /// SPIFFE ID of sentry, which is also the audience of tokens for sentry.
    pub fn sentry(trust_domain: TrustDomain, namespace: Namespace) -> Self {
        Self::control_plane(trust_domain, namespace, ControlPlaneService::Sentry)
    }

    /// Accepts exactly `spiffe://<trust domain>/ns/<namespace>/<app id>`.
    pub fn parse(text: &str) -> Result<Self, NameError> {
        let uri = SpiffeUri::parse(text)?;
        match segments(&uri) {
            Some((namespace, app_id, None)) => Ok(Self::of(&uri, namespace, app_id)),
            _ => Err(NameError::Shape),
        }
    }

    /// Parses the ID in a peer's certificate. Unlike [`Self::parse`], it allows further path segments after the app id,
    /// and drops them.
    pub fn parse_peer(text: &str) -> Result<Self, MalformedPeer> {
        SpiffeUri::parse(text)
            .ok()
            .and_then(|uri| Self::from_peer(&uri))
            .ok_or_else(|| MalformedPeer { id: text.to_owned() })
    }

    /// The Dapr identity in a valid SPIFFE ID; `None` if it has another form.
    pub(crate) fn from_peer(uri: &SpiffeUri) -> Option<Self> {
        let (namespace, app_id, _further) = segments(uri)?;
        Some(Self::of(uri, namespace, app_id))
    }

    /// Whether `uri` is exactly this ID, without further path segments.
    pub fn is_exactly(&self, uri: &SpiffeUri) -> bool {
        matches!(segments(uri), Some((_, _, None))) && Self::from_peer(uri).as_ref() == Some(self)
    }

    fn of(uri: &SpiffeUri, namespace: &str, app_id: &str) -> Self {
        Self {
            trust_domain: uri.trust_domain().clone(),
            namespace: Namespace::from_legal(namespace),
            app_id: AppId::from_legal(app_id),
        }
    }

    /// Whether both have the same trust domain and namespace.
    pub fn shares_namespace_with(&self, other: &Self) -> bool {
        self.namespace == other.namespace && self.trust_domain == other.trust_domain
    }

    /// The part between `spiffe://` and `/ns/`.
    pub fn trust_domain(&self) -> &TrustDomain {
        &self.trust_domain
    }

    /// The path segment after `/ns/`.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// The path segment after the namespace.
    pub fn app_id(&self) -> &AppId {
        &self.app_id
    }
}

/// Namespace, app id and the remaining path, if the path starts with `/ns/<namespace>/<app id>`.
fn segments(uri: &SpiffeUri) -> Option<(&str, &str, Option<&str>)> {
    let mut rest = uri.path().strip_prefix("/ns/")?.splitn(3, '/');
    Some((rest.next()?, rest.next()?, rest.next()))
}

impl FromStr for SpiffeId {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::parse(text)
    }
}

impl TryFrom<String> for SpiffeId {
    type Error = NameError;

    fn try_from(text: String) -> Result<Self, NameError> {
        Self::parse(&text)
    }
}

impl From<SpiffeId> for String {
    fn from(id: SpiffeId) -> Self {
        id.to_string()
    }
}

impl fmt::Display for SpiffeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { trust_domain, namespace, app_id } = self;
        write!(f, "spiffe://{trust_domain}/ns/{namespace}/{app_id}")
    }
}

impl fmt::Debug for SpiffeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

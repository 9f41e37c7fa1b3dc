//! Turns the request of an authenticated caller into the content of its certificate: checks the CSR, and builds the
//! SPIFFE ID and the DNS names.

use identity::{AppId, Namespace, SpiffeId, TrustDomain};

use super::csr::{self, CsrError};
use super::dns_names::{ClusterNames, dns_names};
use super::identity_request::IdentityRequest;
use super::images::Images;
use crate::core::keys::PublicKey;

/// What the token validator has found out about the caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// The trust domain that the caller's certificate gets.
    pub trust_domain: TrustDomain,
    /// Name of the caller's service account; `None` if the validator does not know it.
    pub service_account: Option<String>,
    /// Name of the caller's pod; `None` if the validator does not know it.
    pub pod: Option<String>,
    pub images: Images,
}

impl Caller {
    /// A caller of which only the trust domain is known, and no pod.
    pub fn in_trust_domain(trust_domain: TrustDomain) -> Self {
        Self { trust_domain, service_account: None, pod: None, images: Images::Unknown }
    }
}

/// A certificate that may be signed. Only [`approve`] creates it.
#[derive(Debug)]
pub struct Approved {
    id: SpiffeId,
    dns: Vec<String>,
    images: Images,
    key: PublicKey,
}

impl Approved {
    pub fn id(&self) -> &SpiffeId {
        &self.id
    }

    pub fn dns(&self) -> &[String] {
        &self.dns
    }

    pub fn images(&self) -> &Images {
        &self.images
    }

    /// Public key of the CSR.
    pub fn key(&self) -> &PublicKey {
        &self.key
    }
}

/// Why an authenticated caller gets no certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApproveError {
    #[error(transparent)]
    Csr(#[from] CsrError),
    /// App id or namespace cannot be part of a SPIFFE ID.
    #[error("{what} {found:?} cannot be part of a SPIFFE ID: {reason}")]
    Name { what: &'static str, found: String, reason: String },
}

/// Approves the identity that a validator confirmed, with the key of the CSR.
pub fn approve(
    requested: &IdentityRequest<'_>,
    caller: &Caller,
    cluster_names: &ClusterNames,
) -> Result<Approved, ApproveError> {
    let key = csr::read(requested.csr)?;
    let refused = |what, found: &str| {
        let found = found.to_owned();
        move |error: identity::NameError| ApproveError::Name { what, found, reason: error.to_string() }
    };
    let namespace = Namespace::parse(requested.namespace).map_err(refused("namespace", requested.namespace))?;
    let app_id = AppId::parse(requested.app_id).map_err(refused("app ID", requested.app_id))?;
    let id = SpiffeId::new(caller.trust_domain.clone(), namespace, app_id);
    Ok(Approved { dns: dns_names(cluster_names, &id), id, images: caller.images.clone(), key })
}

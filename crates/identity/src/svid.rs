//! An X.509 SVID (SPIFFE Verifiable Identity Document): a certificate chain, leaf first, with the private key of the
//! leaf.
//!
//! An [`Svid`] always has the matching key and a Dapr identity. `Debug` does not print the key.

use std::fmt;
use std::sync::Arc;

use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::watch;

use crate::SpiffeId;
use crate::crypto::provider;
use crate::leaf::{Leaf, LeafError, LeafKey, Validity};

/// Watch channel with the current SVID of a service. It holds `None` until the first one is issued.
pub type SvidRx = watch::Receiver<Option<Arc<Svid>>>;

/// Why a chain and a key do not form a valid SVID.
#[derive(Debug, thiserror::Error)]
pub enum SvidError {
    /// The chain is not valid PEM.
    #[error("certificate chain is not PEM: {reason}")]
    Pem {
        /// Error of the PEM parser.
        reason: String,
    },
    /// The chain is empty.
    #[error("certificate chain is empty")]
    Empty,
    /// The first certificate is not a valid SPIFFE leaf.
    #[error(transparent)]
    Leaf(#[from] LeafError),
    /// The SPIFFE ID does not have Dapr's form, `spiffe://<trust domain>/ns/<namespace>/<app id>`.
    #[error("certificate names {found}, which is no Dapr identity")]
    Identity {
        /// The SPIFFE ID of the first certificate.
        found: String,
    },
    /// The key is unusable, or belongs to another certificate.
    #[error("private key does not match the certificate: {reason}")]
    Key {
        /// Error of rustls, which compares the key with the certificate.
        reason: String,
    },
}

/// The certificate chain and private key with which a workload proves its identity.
pub struct Svid {
    id: SpiffeId,
    validity: Validity,
    key_kind: LeafKey,
    certified: Arc<CertifiedKey>,
}

impl Svid {
    /// Creates an SVID from a DER chain, leaf first. Fails unless the leaf has a Dapr identity and matches `key`.
    pub fn try_new(chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Result<Self, SvidError> {
        let leaf = Leaf::read(chain.first().ok_or(SvidError::Empty)?)?;
        let id = SpiffeId::from_peer(leaf.id()).ok_or_else(|| SvidError::Identity { found: leaf.id().to_string() })?;
        let certified = CertifiedKey::from_der(chain, key, provider())
            .map_err(|error| SvidError::Key { reason: error.to_string() })?;
        Ok(Self { id, validity: leaf.validity, key_kind: leaf.key, certified: Arc::new(certified) })
    }

    /// Like [`Self::try_new`], for a chain in PEM.
    pub fn from_pem(chain: &[u8], key: PrivateKeyDer<'static>) -> Result<Self, SvidError> {
        let chain = CertificateDer::pem_slice_iter(chain)
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| SvidError::Pem { reason: error.to_string() })?;
        Self::try_new(chain, key)
    }

    /// SPIFFE ID of the leaf.
    pub fn id(&self) -> &SpiffeId {
        &self.id
    }

    pub(crate) fn validity(&self) -> Validity {
        self.validity
    }

    /// Start of the leaf's validity, in Unix seconds.
    pub fn not_before(&self) -> i64 {
        self.validity.not_before
    }

    /// Last valid second of the leaf, in Unix time.
    pub fn not_after(&self) -> i64 {
        self.validity.not_after
    }

    /// Type of the leaf's key.
    pub fn key_kind(&self) -> LeafKey {
        self.key_kind
    }

    /// All certificates, leaf first.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.certified.cert
    }

    pub(crate) fn certified(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.certified)
    }
}

impl fmt::Debug for Svid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Svid")
            .field("id", &self.id)
            .field("not_after", &self.validity.not_after)
            .finish_non_exhaustive()
    }
}

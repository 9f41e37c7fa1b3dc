//! Creates a key and a certificate signing request. The request contains no name, because sentry determines it.

use rcgen::{CertificateParams, DistinguishedName, KeyPair, RsaKeySize};
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};

use crate::ControlPlaneService;

/// Type of a service's private key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyKind {
    /// Ed25519, for services that the API server does not call.
    Ed25519,
    /// RSA with 2048 bits, for the webhook servers that the API server calls.
    Rsa2048,
    /// ECDSA on P-256, as in daprd 1.16 and 1.17. No service uses it.
    P256,
}

impl KeyKind {
    /// The key type that this service uses.
    pub const fn of_service(service: ControlPlaneService) -> Self {
        match service {
            ControlPlaneService::Operator | ControlPlaneService::Injector => Self::Rsa2048,
            ControlPlaneService::Placement | ControlPlaneService::Sentry | ControlPlaneService::Scheduler => {
                Self::Ed25519
            }
        }
    }

    fn generate(self) -> Result<KeyPair, rcgen::Error> {
        match self {
            Self::Ed25519 => KeyPair::generate_for(&rcgen::PKCS_ED25519),
            Self::P256 => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256),
            Self::Rsa2048 => KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, RsaKeySize::_2048),
        }
    }
}

/// A key and its certificate signing request.
pub(super) struct Request {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) csr_pem: String,
}

/// Generates a key and a CSR for it. Generating an RSA key is slow, so call this on a blocking thread.
pub(super) fn new_request(kind: KeyKind) -> Result<Request, rcgen::Error> {
    let pair = kind.generate()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    let csr_pem = params.serialize_request(&pair)?.pem()?;
    Ok(Request { key: PrivatePkcs8KeyDer::from(pair.serialize_der()).into(), csr_pem })
}

//! Reads the SPIFFE ID, validity and key type of a leaf certificate.
//!
//! Only the form is checked here. [`crate::TrustAnchors::verify`] decides whether to trust the certificate.

use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_PKCS1_RSAENCRYPTION, OID_SIG_ED25519};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::{NameError, SpiffeUri};

/// Why a certificate is not a valid SPIFFE leaf.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeafError {
    /// The certificate cannot be read.
    #[error("certificate cannot be read: {reason}")]
    Unreadable {
        /// Error of the X.509 parser.
        reason: String,
    },
    /// There is no URI SAN.
    #[error("certificate contains no URI SAN")]
    NoUri,
    /// There are several URI SANs.
    #[error("certificate contains more than one URI SAN")]
    SeveralUris,
    /// The URI SAN is not a valid SPIFFE ID.
    #[error("certificate's URI SAN {found:?} is no SPIFFE ID: {source}")]
    Name {
        /// The URI SAN as the certificate has it.
        found: String,
        /// The first fault that the parser found.
        source: NameError,
    },
    /// The CA flag is set.
    #[error("leaf certificate with CA flag set to true")]
    Ca,
    /// The key usage allows signing certificates.
    #[error("leaf certificate with KeyCertSign key usage")]
    SignsCertificates,
    /// The key usage allows signing revocation lists.
    #[error("leaf certificate with KeyCrlSign key usage")]
    SignsCrls,
}

/// Type of a leaf's public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeafKey {
    /// Ed25519, used by daprd from 1.18 on, and by sentry, placement and the scheduler.
    Ed25519,
    /// ECDSA on P-256, used by daprd 1.16 and 1.17.
    EcdsaP256,
    /// RSA of any size, used by webhooks.
    Rsa,
    /// Any other type, for example ECDSA on P-384.
    Other,
}

/// Validity of a certificate in Unix seconds, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
}

impl Validity {
    pub(crate) fn of(der: &CertificateDer<'_>) -> Result<Self, String> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
        Ok(Self::in_certificate(&certificate))
    }

    fn in_certificate(certificate: &X509Certificate<'_>) -> Self {
        Self {
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
        }
    }

    /// Whether the certificate is valid at this time.
    pub(crate) fn holds_at(self, unix_seconds: u64) -> bool {
        i64::try_from(unix_seconds).is_ok_and(|now| (self.not_before..=self.not_after).contains(&now))
    }
}

/// A certificate with the form of a SPIFFE leaf.
#[derive(Debug)]
pub(crate) struct Leaf {
    id: SpiffeUri,
    pub(crate) validity: Validity,
    pub(crate) key: LeafKey,
}

impl Leaf {
    pub(crate) fn read(der: &CertificateDer<'_>) -> Result<Self, LeafError> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(unreadable)?;
        let id = only_uri(&certificate)?;
        if certificate.is_ca() {
            return Err(LeafError::Ca);
        }
        if let Some(usage) = certificate.key_usage().map_err(unreadable)? {
            if usage.value.key_cert_sign() {
                return Err(LeafError::SignsCertificates);
            }
            if usage.value.crl_sign() {
                return Err(LeafError::SignsCrls);
            }
        }
        Ok(Self { id, validity: Validity::in_certificate(&certificate), key: key_kind(certificate.public_key()) })
    }

    pub(crate) fn id(&self) -> &SpiffeUri {
        &self.id
    }

    pub(crate) fn into_id(self) -> SpiffeUri {
        self.id
    }
}

fn unreadable(error: impl std::fmt::Display) -> LeafError {
    LeafError::Unreadable { reason: error.to_string() }
}

/// Returns the SPIFFE ID in the certificate's URI SAN. Fails unless there is exactly one URI SAN.
fn only_uri(certificate: &X509Certificate<'_>) -> Result<SpiffeUri, LeafError> {
    let names = certificate.subject_alternative_name().map_err(unreadable)?;
    let mut uris = names.iter().flat_map(|extension| &extension.value.general_names).filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let uri = uris.next().ok_or(LeafError::NoUri)?;
    if uris.next().is_some() {
        return Err(LeafError::SeveralUris);
    }
    SpiffeUri::parse(uri).map_err(|source| LeafError::Name { found: uri.to_owned(), source })
}

fn key_kind(key: &SubjectPublicKeyInfo<'_>) -> LeafKey {
    let algorithm = &key.algorithm;
    if algorithm.algorithm == OID_SIG_ED25519 {
        LeafKey::Ed25519
    } else if algorithm.algorithm == OID_PKCS1_RSAENCRYPTION {
        LeafKey::Rsa
    } else if algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY
        && algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok()).is_some_and(|curve| curve == OID_EC_P256)
    {
        LeafKey::EcdsaP256
    } else {
        LeafKey::Other
    }
}

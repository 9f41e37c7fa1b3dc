//! Public keys and signatures: Ed25519, ECDSA on P-256, P-384 and P-521, and RSA.
//!
//! A [`PublicKey`] is rebuilt from the key's components, and never copied from the caller's encoding, so certificates
//! contain only the canonical form. [`PublicKey::verify`] checks the signatures of both CSRs and certificates.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rustls_pki_types::alg_id;
use x509_parser::asn1_rs::{Any, Oid};
use x509_parser::prelude::FromDer;
use x509_parser::public_key::{PublicKey as ParsedKey, RSAPublicKey as ParsedRsa};
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

/// Smallest allowed RSA key.
const RSA_MIN_BITS: usize = 1024;
/// Largest RSA key that the crypto library can verify.
const RSA_MAX_BITS: usize = 8192;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyType {
    Ed25519,
    P256,
    P384,
    P521,
    /// RSA. Sentry signs certificates with PKCS#1 v1.5, and also verifies RSASSA-PSS.
    Rsa,
}

/// Why a key or signature is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("unsupported public key algorithm {oid}")]
    UnknownKey { oid: String },
    #[error("malformed {key_type:?} public key: {reason}")]
    MalformedKey { key_type: KeyType, reason: &'static str },
    #[error("RSA key has {bits} bits, allowed are {RSA_MIN_BITS} to {RSA_MAX_BITS}")]
    RsaSize { bits: usize },
    /// Sentry does not accept this signature algorithm for the key.
    #[error("unsupported signature algorithm {oid} for a {key_type:?} key")]
    UnknownSignature { oid: String, key_type: KeyType },
    /// Peers would refuse these RSASSA-PSS parameters.
    #[error(
        "unsupported RSASSA-PSS parameters: allowed is SHA-256, SHA-384 or SHA-512, for message and mask alike, \
         with a salt as long as the hash"
    )]
    PssParameters,
    #[error("signature does not verify")]
    BadSignature,
}

/// A public key in canonical form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    pub(super) key_type: KeyType,
    /// Content of the BIT STRING in the `SubjectPublicKeyInfo`: the curve point, the `RSAPublicKey`, or the 32 bytes of
    /// an Ed25519 key.
    pub(super) bits: Vec<u8>,
}

impl PublicKey {
    /// Reads the key of a CSR or certificate.
    pub fn read(info: &SubjectPublicKeyInfo<'_>) -> Result<Self, KeyError> {
        let bits = info.subject_public_key.data.as_ref();
        match info.algorithm.algorithm.to_id_string().as_str() {
            "1.3.101.112" => Self::ed25519(bits),
            "1.2.840.10045.2.1" => Self::ecdsa(curve(&info.algorithm)?, bits),
            "1.2.840.113549.1.1.1" => Self::rsa(info),
            other => Err(KeyError::UnknownKey { oid: other.into() }),
        }
    }

    /// Creates an Ed25519 key from its 32 raw bytes.
    pub fn ed25519(bits: &[u8]) -> Result<Self, KeyError> {
        if bits.len() != 32 {
            return Err(malformed(KeyType::Ed25519, "not 32 bytes"));
        }
        Ok(Self { key_type: KeyType::Ed25519, bits: bits.to_vec() })
    }

    /// Creates an ECDSA key from an uncompressed curve point. Only the length and the format byte are checked.
    pub fn ecdsa(key_type: KeyType, bits: &[u8]) -> Result<Self, KeyError> {
        let coordinate = match key_type {
            KeyType::P256 => 32,
            KeyType::P384 => 48,
            KeyType::P521 => 66,
            KeyType::Ed25519 | KeyType::Rsa => return Err(malformed(key_type, "not a curve")),
        };
        if bits.len() != 1 + 2 * coordinate || bits[0] != 4 {
            return Err(malformed(key_type, "not an uncompressed point of the curve"));
        }
        Ok(Self { key_type, bits: bits.to_vec() })
    }

    fn rsa(info: &SubjectPublicKeyInfo<'_>) -> Result<Self, KeyError> {
        let Ok(ParsedKey::RSA(key)) = info.parsed() else {
            return Err(malformed(KeyType::Rsa, "not an RSAPublicKey"));
        };
        Self::from_rsa_parts(key.modulus, key.exponent)
    }

    /// Creates an RSA key from its big-endian modulus and exponent.
    pub fn from_rsa_parts(modulus: &[u8], exponent: &[u8]) -> Result<Self, KeyError> {
        let modulus = strip_zeros(modulus);
        let bits = modulus.len() * 8 - modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
        if !(RSA_MIN_BITS..=RSA_MAX_BITS).contains(&bits) {
            return Err(KeyError::RsaSize { bits });
        }
        let exponent = strip_zeros(exponent);
        if exponent.is_empty() || exponent.len() > 4 || exponent == [1] || exponent.ends_with(&[0]) {
            return Err(malformed(KeyType::Rsa, "exponent out of range"));
        }
        Ok(Self { key_type: KeyType::Rsa, bits: rsa_public_key(modulus, exponent) })
    }

    pub fn key_type(&self) -> KeyType {
        self.key_type
    }

    /// The raw key, as it appears in the BIT STRING of a `SubjectPublicKeyInfo`.
    pub fn bits(&self) -> &[u8] {
        &self.bits
    }

    /// The big-endian modulus and exponent of an RSA key; `None` for other keys.
    pub fn rsa_parts(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let Ok((_, ParsedRsa { modulus, exponent })) = ParsedRsa::from_der(&self.bits) else {
            return None;
        };
        (self.key_type == KeyType::Rsa).then(|| (strip_zeros(modulus).to_vec(), strip_zeros(exponent).to_vec()))
    }

    /// Verifies the `signature` of `message`. Also fails if `algorithm` is not accepted for this type of key.
    pub fn verify(
        &self,
        algorithm: &AlgorithmIdentifier<'_>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), KeyError> {
        let oid = algorithm.algorithm.to_id_string();
        let scheme = match (self.key_type, oid.as_str()) {
            (KeyType::Rsa, "1.2.840.113549.1.1.10") => pss_verification(algorithm).ok_or(KeyError::PssParameters)?,
            (key_type, _) => verification(key_type, &oid).ok_or(KeyError::UnknownSignature { oid, key_type })?,
        };
        UnparsedPublicKey::new(scheme, &self.bits).verify(message, signature).map_err(|_| KeyError::BadSignature)
    }
}

impl rcgen::PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.bits
    }

    /// The algorithm of sentry's signatures with a key of this type.
    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        match self.key_type {
            KeyType::Ed25519 => &rcgen::PKCS_ED25519,
            KeyType::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
            KeyType::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
            KeyType::P521 => &rcgen::PKCS_ECDSA_P521_SHA512,
            KeyType::Rsa => &rcgen::PKCS_RSA_SHA256,
        }
    }
}

fn malformed(key_type: KeyType, reason: &'static str) -> KeyError {
    KeyError::MalformedKey { key_type, reason }
}

pub(super) fn strip_zeros(mut bytes: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = bytes {
        bytes = rest;
    }
    bytes
}

pub(super) fn rsa_public_key(modulus: &[u8], exponent: &[u8]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_bigint_bytes(modulus, true);
            writer.next().write_bigint_bytes(exponent, true);
        });
    })
}

fn curve(algorithm: &AlgorithmIdentifier<'_>) -> Result<KeyType, KeyError> {
    let curve: Option<Oid<'_>> = algorithm.parameters.as_ref().and_then(|any| any.as_oid().ok());
    match curve.map(|oid| oid.to_id_string()).as_deref() {
        Some("1.2.840.10045.3.1.7") => Ok(KeyType::P256),
        Some("1.3.132.0.34") => Ok(KeyType::P384),
        Some("1.3.132.0.35") => Ok(KeyType::P521),
        other => Err(KeyError::UnknownKey { oid: format!("EC curve {}", other.unwrap_or("without a name")) }),
    }
}

/// The verification algorithm for a signature algorithm's OID; `None` if it is not accepted for this type of key.
fn verification(key_type: KeyType, oid: &str) -> Option<&'static dyn VerificationAlgorithm> {
    const SHA256: &str = "1.2.840.10045.4.3.2";
    const SHA384: &str = "1.2.840.10045.4.3.3";
    const SHA512: &str = "1.2.840.10045.4.3.4";
    Some(match (key_type, oid) {
        (KeyType::Ed25519, "1.3.101.112") => &signature::ED25519,
        (KeyType::P256, SHA256) => &signature::ECDSA_P256_SHA256_ASN1,
        (KeyType::P256, SHA384) => &signature::ECDSA_P256_SHA384_ASN1,
        (KeyType::P256, SHA512) => &signature::ECDSA_P256_SHA512_ASN1,
        (KeyType::P384, SHA256) => &signature::ECDSA_P384_SHA256_ASN1,
        (KeyType::P384, SHA384) => &signature::ECDSA_P384_SHA384_ASN1,
        (KeyType::P384, SHA512) => &signature::ECDSA_P384_SHA512_ASN1,
        (KeyType::P521, SHA256) => &signature::ECDSA_P521_SHA256_ASN1,
        (KeyType::P521, SHA384) => &signature::ECDSA_P521_SHA384_ASN1,
        (KeyType::P521, SHA512) => &signature::ECDSA_P521_SHA512_ASN1,
        (KeyType::Rsa, "1.2.840.113549.1.1.11") => &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
        (KeyType::Rsa, "1.2.840.113549.1.1.12") => &signature::RSA_PKCS1_2048_8192_SHA384,
        (KeyType::Rsa, "1.2.840.113549.1.1.13") => &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
        _ => return None,
    })
}

/// The verification algorithm for an RSASSA-PSS signature; `None` unless its parameters are exactly those that peers
/// accept.
fn pss_verification(algorithm: &AlgorithmIdentifier<'_>) -> Option<&'static dyn VerificationAlgorithm> {
    let schemes: [(_, &'static dyn VerificationAlgorithm); 3] = [
        (alg_id::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
        (alg_id::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
        (alg_id::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
    ];
    let found = algorithm.parameters.as_ref()?;
    schemes.into_iter().find_map(|(known, scheme)| {
        let (parameters, _) = Oid::from_der(known.as_ref()).ok()?;
        let (_, known) = Any::from_der(parameters).ok()?;
        (known == *found).then_some(scheme)
    })
}

/// Encodes a PEM block with LF line endings, as Go and openssl do.
pub fn pem_block(tag: &str, der: impl Into<Vec<u8>>) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(tag, der), config)
}

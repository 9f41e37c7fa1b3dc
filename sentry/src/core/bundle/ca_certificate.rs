//! Parses a CA certificate of the trust bundle, and checks whether it may sign other certificates.

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::FromDer;
use x509_parser::x509::X509Version;

use super::error::{BundleError, BundlePart};
use crate::core::keys::{KeyError, PublicKey, pem_block};

/// The parsed fields of a certificate.
#[derive(Debug)]
pub struct CaCertificate {
    pub der: Vec<u8>,
    pub subject: Vec<u8>,
    /// The name, in DER, of the CA that signed this certificate.
    pub issuer: Vec<u8>,
    pub key: PublicKey,
    pub key_id: Option<Vec<u8>>,
    pub not_before: i64,
    pub not_after: i64,
    /// Whether the certificate may sign others, by its CA flag and key usage. An X.509 v1 certificate has no CA flag,
    /// but counts as a CA because Go accepts such roots.
    is_authority: bool,
    /// Whether its extended key usages allow certificates for TLS servers below it.
    pub allows_tls_servers: bool,
    pub path_len: Option<u32>,
    /// Whether the subject looks like that of an issuer that sentry created: its only attribute is an organization,
    /// which is the SPIFFE ID of a sentry.
    pub has_name_of_sentry: bool,
}

impl CaCertificate {
    /// Parses all certificates up to the first PEM block of another type. Fails if there is none. `part` is only for
    /// the error message.
    pub fn read_all(pem: &[u8], part: BundlePart) -> Result<Vec<Self>, BundleError> {
        let blocks = pem::parse_many(pem).map_err(|_| BundleError::NoCertificates { part })?;
        let certificates = blocks
            .iter()
            .take_while(|block| block.tag() == "CERTIFICATE")
            .enumerate()
            .map(|(index, block)| {
                Self::read(block.contents()).map_err(|reason| BundleError::Certificate {
                    part,
                    position: index + 1,
                    reason,
                })
            })
            .collect::<Result<Vec<_>, _>>()?;
        if certificates.is_empty() {
            return Err(BundleError::NoCertificates { part });
        }
        Ok(certificates)
    }

    /// Parses trust anchors like [`Self::read_all`], and checks that each of them is self-signed.
    pub fn read_anchors(pem: &[u8]) -> Result<Vec<Self>, BundleError> {
        let anchors = Self::read_all(pem, BundlePart::Anchors)?;
        for anchor in &anchors {
            if anchor.subject != anchor.issuer {
                return Err(BundleError::ForeignIssuerName);
            }
            anchor.verify_signed_by(anchor).map_err(BundleError::NotSelfSigned)?;
        }
        Ok(anchors)
    }

    fn read(der: &[u8]) -> Result<Self, String> {
        let (rest, parsed) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
        if !rest.is_empty() {
            return Err("data follows the certificate".into());
        }
        if !has_exact_frame(der, &parsed) {
            return Err("the certificate is not in the distinguished encoding (DER)".into());
        }
        let key = PublicKey::read(parsed.public_key()).map_err(|error| error.to_string())?;
        let constraints = parsed.basic_constraints().map_err(|error| error.to_string())?;
        let usage = parsed.key_usage().map_err(|error| error.to_string())?;
        let purposes = parsed.extended_key_usage().map_err(|error| error.to_string())?;
        let key_id = parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        });
        Ok(Self {
            der: der.to_vec(),
            subject: parsed.subject().as_raw().to_vec(),
            issuer: parsed.issuer().as_raw().to_vec(),
            key,
            key_id,
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            is_authority: constraints
                .as_ref()
                .map_or(parsed.version() == X509Version::V1, |constraints| constraints.value.ca)
                && usage.is_none_or(|usage| usage.value.key_cert_sign()),
            allows_tls_servers: purposes.is_none_or(|purposes| purposes.value.server_auth || purposes.value.any),
            has_name_of_sentry: has_name_of_sentry(&parsed),
            path_len: constraints.and_then(|constraints| constraints.value.path_len_constraint),
        })
    }

    /// Checks that this is a CA certificate whose path length constraint allows `below` other CA certificates under it.
    /// `role` is `intermediate` or `root`, and only appears in the error.
    pub fn check_authority(&self, below: usize, role: &'static str) -> Result<(), BundleError> {
        if !self.is_authority {
            return Err(BundleError::NotAnAuthority { role });
        }
        match self.path_len {
            Some(allowed) if usize::try_from(allowed).is_ok_and(|allowed| allowed < below) => {
                Err(BundleError::PathLength { role, allowed, found: below })
            }
            _ => Ok(()),
        }
    }

    /// Verifies the signature of this certificate with the key of `signer`.
    pub fn verify_signed_by(&self, signer: &Self) -> Result<(), KeyError> {
        let (_, parsed) = X509Certificate::from_der(&self.der).map_err(|_| KeyError::BadSignature)?;
        signer.key.verify(&parsed.signature_algorithm, parsed.tbs_certificate.as_ref(), &parsed.signature_value.data)
    }

    /// Whether `authority` issued this certificate: its subject equals this certificate's issuer name, and its key
    /// verifies the signature.
    pub fn is_issued_by(&self, authority: &Self) -> bool {
        self.issuer == authority.subject && self.verify_signed_by(authority).is_ok()
    }

    pub fn is_self_signed(&self) -> bool {
        self.is_issued_by(self)
    }

    pub fn is_valid_at(&self, now: i64) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// The distinguished name of this certificate's issuer, as text for messages.
    pub fn issuer_name(&self) -> String {
        X509Certificate::from_der(&self.der).map(|(_, parsed)| parsed.issuer().to_string()).unwrap_or_default()
    }

    /// The SHA-256 of this certificate's `SubjectPublicKeyInfo`, in hex.
    pub fn key_digest(&self) -> String {
        let key = X509Certificate::from_der(&self.der).map(|(_, parsed)| parsed.public_key().raw.to_vec());
        hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &key.unwrap_or_default()))
    }

    pub fn pem(&self) -> String {
        pem_block("CERTIFICATE", self.der.clone())
    }
}

/// Whether the parts that the signature does not cover are exact DER: the outer SEQUENCE, the algorithm and the BIT
/// STRING. Peers in Go require that, but the parser does not.
fn has_exact_frame(der: &[u8], parsed: &X509Certificate<'_>) -> bool {
    let (signed, signature) = (parsed.tbs_certificate.as_ref(), parsed.signature_value.data.as_ref());
    let Some(start) = der.windows(signed.len()).position(|window| window == signed) else { return false };
    let after = &der[start + signed.len()..];
    // The length of an algorithm identifier always fits in one byte.
    let algorithm = after.get(1).and_then(|length| after.get(..2 + usize::from(*length))).unwrap_or_default();
    let exact = yasna::construct_der(|writer| {
        writer.write_sequence(|fields| {
            fields.next().write_der(signed);
            fields.next().write_der(algorithm);
            fields.next().write_bitvec_bytes(signature, signature.len() * 8);
        });
    });
    // RFC 5280 §4.1.1.2: the signed part repeats the algorithm identifier.
    let is_named_inside = !algorithm.is_empty() && signed.windows(algorithm.len()).any(|window| window == algorithm);
    is_named_inside && exact == der
}

fn has_name_of_sentry(certificate: &X509Certificate<'_>) -> bool {
    let mut attributes = certificate.subject().iter_attributes();
    let organization = certificate.subject().iter_organization().next().and_then(|value| value.as_str().ok());
    attributes.next().is_some()
        && attributes.next().is_none()
        && organization.is_some_and(|name| name.starts_with("spiffe://") && name.ends_with("/dapr-sentry"))
}

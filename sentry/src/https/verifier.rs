//! Verifies a server's certificate as rustls does, but rejects chains through an intermediate CA whose key is known to
//! be stolen. Removing certificates from a root store cannot distrust an intermediate.

use aws_lc_rs::digest::{SHA256, digest};
use identity::tls::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// SHA-256 of the `SubjectPublicKeyInfo` of eight intermediate authorities of eMudhra. Go refuses them since 1.26.10.
const STOLEN_KEYS: &[&str] = &[
    "43bffa19d6ef651451f6841e019931e96f6f2eaeff28ab4b6f1ce4576de2717b",
    "49dd353dc2b919a3770645117d0e60c16115e7d1bc259eefe734b00ea434fe5f",
    "5c0660a2b164910d8ff589c18e14552e9e0ec237dcefe2cb736d41a4811f81a0",
    "63ecefee431d49523bc1136c4e72d0206a477086caf606cd5cf025686c109cf8",
    "92c063d67e8f14db71d288e11266ffdaf69cbf115f7bab14f3bc2f68d25e0e30",
    "e0254c7fcdc265e2f0f8a428dabb75ab4ae039b4872d62f5ee57f0877d5a8a41",
    "ebed6475c2c2d80fcb199f3fe8dd6e6b3ce60b77eb15d4e42c3dec0c6f5b5105",
    "ec4ffa1ad0ac88081314b7aaffef6a91f97cd57291bb5ba686c5415f5eb4f6b6",
];

#[derive(Debug)]
pub(super) struct Verifier<'a> {
    roots: RootCertStore,
    stolen_keys: &'a [&'a str],
}

impl Verifier<'_> {
    pub(super) fn new(roots: RootCertStore) -> Self {
        Self { roots, stolen_keys: STOLEN_KEYS }
    }

    /// Whether this intermediate may be part of a chain. False if its key is stolen, or if the certificate cannot be
    /// parsed.
    fn may_sign(&self, authority: &CertificateDer<'_>) -> bool {
        X509Certificate::from_der(authority).is_ok_and(|(_, authority)| {
            !self.stolen_keys.contains(&hex::encode(digest(&SHA256, authority.public_key().raw)).as_str())
        })
    }
}

/// Replaces the error for a server certificate with `CA:TRUE` by one that says how to fix it. Users run into this
/// because `openssl req -x509` sets that flag by default, and Go programs accept it from a server.
fn explained(error: Error) -> Error {
    // Match on the text, because rustls has no variant for this error and only wraps that of webpki.
    if !error.to_string().contains("CaUsedAsEndEntity") {
        return error;
    }
    let advice = "issue it with CA:FALSE, as with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE`";
    Error::General(format!("the server's TLS certificate is marked as a CA; {advice}"))
}

impl ServerCertVerifier for Verifier<'_> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = ParsedCertificate::try_from(leaf)?;
        let intermediates: Vec<_> =
            intermediates.iter().filter(|authority| self.may_sign(authority)).cloned().collect();
        let algorithms = provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, &intermediates, now, algorithms)
            .map_err(explained)?;
        verify_server_name(&leaf, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PublicKeyData as _};
    use rustls::CertificateError;

    use super::*;

    fn authority(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        params
    }

    #[test]
    fn a_self_signed_server_is_told_to_drop_the_mark_of_a_ca_which_helps() {
        let verify = |is_ca| {
            let mut params = CertificateParams::new(["bao".to_owned()]).unwrap();
            params.is_ca = is_ca;
            let (own, mut roots) = (params.self_signed(&KeyPair::generate().unwrap()).unwrap(), RootCertStore::empty());
            roots.add(own.der().clone()).unwrap();
            Verifier::new(roots).verify_server_cert(own.der(), &[], &"bao".try_into().unwrap(), &[], UnixTime::now())
        };
        assert!(verify(IsCa::Ca(BasicConstraints::Unconstrained)).unwrap_err().to_string().contains("CA:FALSE"));
        verify(IsCa::ExplicitNoCa).unwrap();
    }

    #[test]
    fn a_server_needs_its_name_and_a_chain_to_a_root_without_a_stolen_key() {
        let key = || KeyPair::generate().unwrap();
        let root = CertifiedIssuer::self_signed(authority("root"), key()).unwrap();
        let middle = CertifiedIssuer::signed_by(authority("middle"), key(), &root).unwrap();
        let leaf = CertificateParams::new(["keys.example".to_owned()]).unwrap().signed_by(&key(), &middle).unwrap();
        let verify = |root: Option<&CertificateDer<'_>>, stolen_keys: &[&str], name: &str| {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(root.cloned());
            let (name, chain) = (ServerName::try_from(name).unwrap(), [middle.der().clone()]);
            Verifier { roots, stolen_keys }.verify_server_cert(leaf.der(), &chain, &name, &[], UnixTime::now()).err()
        };
        let stolen = hex::encode(digest(&SHA256, &middle.key().subject_public_key_info()));
        let unknown = Some(Error::InvalidCertificate(CertificateError::UnknownIssuer));
        assert_eq!(verify(Some(root.der()), STOLEN_KEYS, "keys.example"), None);
        assert_eq!(verify(Some(root.der()), &[&stolen], "keys.example"), unknown);
        assert_eq!(verify(None, STOLEN_KEYS, "keys.example"), unknown);
        assert!(verify(Some(root.der()), STOLEN_KEYS, "other.example").is_some());
    }
}

//! A certificate authority with root and issuer like sentry's, for tests.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose, PKCS_ED25519, SanType,
};

/// A self-signed root certificate, and an issuer certificate that the root has signed.
pub struct TestCa {
    root: CertifiedIssuer<'static, KeyPair>,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A leaf certificate with its chain and key, in PEM.
#[derive(Clone, Debug)]
pub struct Leaf {
    /// The leaf certificate, followed by the issuer's.
    pub chain_pem: String,
    /// The leaf's private key, in PKCS#8.
    pub key_pem: String,
}

impl TestCa {
    /// Answers a certificate signing request in PEM as sentry does: with a chain for the SPIFFE ID `id`, valid for a day.
    pub fn sign(&self, request: &[u8], id: &str) -> String {
        let key = rcgen::KeyPair::from_pem(&self.issuer_key_pem()).expect("a key");
        let issuer = rcgen::Issuer::from_ca_cert_pem(&self.issuer_pem(), key).expect("an issuer");
        let request = rcgen::CertificateSigningRequestParams::from_pem(&String::from_utf8_lossy(request));
        let now = rcgen::date_time_ymd(1970, 1, 1) + std::time::UNIX_EPOCH.elapsed().expect("it is later");
        let mut leaf = rcgen::CertificateParams::default();
        leaf.subject_alt_names = vec![rcgen::SanType::URI(id.try_into().expect("an ID is ASCII"))];
        leaf.not_before = now - std::time::Duration::from_mins(15);
        leaf.not_after = now + std::time::Duration::from_hours(24);
        let leaf = leaf.signed_by(&request.expect("a request").public_key, &issuer).expect("a certificate");
        leaf.pem() + &self.issuer_pem()
    }

    /// A new certificate authority.
    pub fn new() -> Self {
        let key = || KeyPair::generate_for(&PKCS_ED25519).expect("Ed25519 keys can be generated");
        let root = CertifiedIssuer::self_signed(authority("root"), key()).expect("a root can sign itself");
        let issuer = CertifiedIssuer::signed_by(authority("issuer"), key(), &root).expect("a root can sign an issuer");
        Self { root, issuer }
    }

    /// The self-signed root, which is the trust anchor.
    pub fn root_pem(&self) -> String {
        self.root.pem()
    }

    /// The certificate that signs leaves. The root has signed it.
    pub fn issuer_pem(&self) -> String {
        self.issuer.pem()
    }

    /// The key of the issuer, in PKCS#8.
    pub fn issuer_key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a workload certificate for `spiffe_id` with a new key. It has rcgen's default validity, which in practice
    /// never ends. `adjust` can change that and any other parameter before it is signed.
    pub fn leaf(&self, spiffe_id: &str, adjust: impl FnOnce(&mut CertificateParams)) -> Leaf {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.subject_alt_names = vec![SanType::URI(spiffe_id.try_into().expect("a SPIFFE ID is ASCII"))];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        adjust(&mut params);
        let key = KeyPair::generate_for(&PKCS_ED25519).expect("Ed25519 keys can be generated");
        let leaf = params.signed_by(&key, &self.issuer).expect("an issuer can sign a leaf");
        Leaf { chain_pem: leaf.pem() + &self.issuer.pem(), key_pem: key.serialize_pem() }
    }
}

impl Default for TestCa {
    fn default() -> Self {
        Self::new()
    }
}

fn authority(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

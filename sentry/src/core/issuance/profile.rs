//! The fields and extensions of the certificates that sentry creates with rcgen: leaf, issuer, root, and the
//! cross-signed copy of a root.
//!
//! Nothing of a CSR except its public key gets into a certificate.

use aws_lc_rs::digest::{SHA256, digest};
use identity::SpiffeId;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose,
    IsCa, KeyIdMethod, KeyUsagePurpose, SanType, SigningKey,
};
use time::OffsetDateTime;

use super::validity::Validity;
use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::keys::PublicKey;

/// OID of Dapr's extension that lists a pod's images. It is below the enterprise number of the CNCF.
const IMAGES: &[u64] = &[1, 3, 6, 1, 4, 1, 57683, 100, 1];

/// Common name of an issuer from an external authority. Users pin this name in their OpenBao policies.
pub const ISSUER_NAME: &str = "dapr-sentry";

/// Random bytes of a serial number.
pub type Serial = [u8; 16];

#[derive(Debug)]
pub struct Leaf<'a> {
    /// The only URI SAN.
    pub id: &'a SpiffeId,
    pub dns: &'a [String],
    /// The images of the pod, as JSON.
    pub images: Option<&'a str>,
    pub key: &'a PublicKey,
    pub validity: Validity,
    pub serial: Serial,
}

/// The fields of a CA certificate that sentry creates: a root or an issuer.
#[derive(Debug)]
pub struct Authority<'a> {
    /// The organization (O), which is the only attribute of the subject.
    pub organization: &'a str,
    pub key: &'a PublicKey,
    pub validity: Validity,
    pub serial: Serial,
    pub role: Role,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Root,
    /// Signs the certificates of workloads.
    Issuer,
}

impl Leaf<'_> {
    /// The rcgen parameters of the leaf. Fails if a name is not ASCII. The subject is empty, so rcgen makes the SAN
    /// extension critical (RFC 5280 4.2.1.6).
    pub fn params(&self) -> Result<CertificateParams, rcgen::Error> {
        let mut params = params(self.serial, self.validity);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        for name in self.dns {
            params.subject_alt_names.push(SanType::DnsName(name.as_str().try_into()?));
        }
        params.subject_alt_names.push(SanType::URI(self.id.to_string().try_into()?));
        if let Some(images) = self.images {
            let content = yasna::construct_der(|writer| writer.write_bytes(images.as_bytes()));
            params.custom_extensions.push(CustomExtension::from_oid_content(IMAGES, content));
        }
        Ok(params)
    }
}

impl Authority<'_> {
    /// The rcgen parameters of the CA certificate. As in upstream, there is no authority key id, and the organization
    /// is a `PrintableString` if possible.
    pub fn params(&self) -> CertificateParams {
        let mut params = params(self.serial, self.validity);
        let name = self.organization.try_into().map_or_else(|_| self.organization.into(), DnValue::PrintableString);
        params.distinguished_name.push(DnType::OrganizationName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign];
        params.key_usages.extend((self.role == Role::Issuer).then_some(KeyUsagePurpose::CrlSign));
        // RFC 7093, method 1: the first 160 bits of the key's SHA-256.
        params.key_identifier_method =
            KeyIdMethod::PreSpecified(digest(&SHA256, self.key.bits()).as_ref()[..20].into());
        params
    }
}

/// The rcgen parameters for a copy of `root` that another CA cross-signs. The copy has the key id and path length of
/// `root`, and expires with it or at `not_after`, whichever is earlier. Its subject is left blank, and the caller sets
/// it when signing.
pub fn copy_of_root(root: &CaCertificate, not_after: i64, serial: Serial) -> CertificateParams {
    let validity = Validity { not_before: root.not_before, not_after: not_after.min(root.not_after) };
    let mut params = Authority { organization: "", key: &root.key, validity, serial, role: Role::Root }.params();
    if let Some(length) = root.path_len.and_then(|length| u8::try_from(length).ok()) {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(length));
    }
    if let Some(key_id) = &root.key_id {
        params.key_identifier_method = KeyIdMethod::PreSpecified(key_id.clone());
    }
    params
}

/// Creates the PEM of a CSR that asks an external authority for an issuer certificate. It has no extensions, because
/// the authority adds those of a CA itself.
pub fn issuer_request(key: &impl SigningKey) -> Result<String, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, ISSUER_NAME);
    params.serialize_request(key)?.pem()
}

fn params(serial: Serial, validity: Validity) -> CertificateParams {
    let time = |unix| OffsetDateTime::from_unix_timestamp(unix).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.serial_number = Some(serial.to_vec().into());
    (params.not_before, params.not_after) = (time(validity.not_before), time(validity.not_after));
    params
}

//! Signs certificates with the stored issuer, which a user may have created with any subject.
//!
//! A certificate's `issuer` field must equal the signer's subject byte for byte
//! (docs/compatibility/sentry.md#issuer-names). But rcgen keeps only one value of each attribute type, which changes a
//! name such as `DC=com, DC=example, CN=CA`. So rcgen only encodes the certificate, and this module replaces the
//! `issuer` field before it signs.

use rcgen::{CertificateParams, Error, Issuer, KeyIdMethod, PublicKeyData, SignatureAlgorithm, SigningKey};

use crate::core::keys::PublicKey;

/// Position of `issuer` in a `TBSCertificate`: after version, serial number and signature algorithm.
const ISSUER: usize = 3;
/// Position of `subject`: after issuer and validity.
const SUBJECT: usize = 5;

/// The fields of a CA certificate that are copied into each certificate that the CA signs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signer {
    /// The CA's subject in DER, exactly as in its certificate.
    pub subject: Vec<u8>,
    /// The CA's subject key identifier; `None` if its certificate has none.
    pub key_id: Option<Vec<u8>>,
}

impl Signer {
    /// Signs a certificate for the public key `subject`, and returns it in DER. `key` is the CA's private key.
    pub fn sign(
        &self,
        params: CertificateParams,
        subject: &PublicKey,
        key: &impl SigningKey,
    ) -> Result<Vec<u8>, Error> {
        self.sign_named(params, None, subject, key)
    }

    /// Like [`Self::sign`], but if `name` is given, these DER bytes replace the subject in `params`.
    pub fn sign_named(
        &self,
        mut params: CertificateParams,
        name: Option<&[u8]>,
        subject: &PublicKey,
        key: &impl SigningKey,
    ) -> Result<Vec<u8>, Error> {
        params.use_authority_key_identifier_extension &= self.key_id.is_some();
        let mut own = CertificateParams::default();
        own.key_identifier_method = KeyIdMethod::PreSpecified(self.key_id.clone().unwrap_or_default());
        let unsigned = params.signed_by(subject, &Issuer::new(own, NoSignature(key)))?;
        let [tbs, algorithm, _] = &fields(unsigned.der())?[..] else { return Err(Error::CouldNotParseCertificate) };
        let mut tbs = fields(tbs)?;
        tbs[ISSUER].clone_from(&self.subject);
        if let Some(name) = name {
            tbs[SUBJECT] = name.to_vec();
        }
        let tbs = sequence(&tbs);
        let signature = key.sign(&tbs)?;
        let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
        Ok(sequence(&[tbs, algorithm.clone(), signature]))
    }
}

/// Splits a DER SEQUENCE into the DER of its elements.
fn fields(sequence: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    #[expect(clippy::redundant_closure_for_method_calls, reason = "the method alone has too few lifetimes")]
    let fields = yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der()));
    fields.map_err(|_| Error::CouldNotParseCertificate)
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| writer.write_sequence(|writer| writer.next().write_der(&fields.concat())))
}

/// Wraps a key so that rcgen gets an empty signature from it. The certificate is changed and signed afterwards, so a
/// real signature at that point would be wasted work.
struct NoSignature<K>(K);

impl<K: PublicKeyData> PublicKeyData for NoSignature<K> {
    fn der_bytes(&self) -> &[u8] {
        self.0.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0.algorithm()
    }
}

impl<K: PublicKeyData> SigningKey for NoSignature<K> {
    fn sign(&self, _message: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(Vec::new())
    }
}

//! Signs certificates with the stored issuer, which may be a user's.
//!
//! The field `issuer` must have the bytes of the signer's subject (docs/compatibility/sentry.md#issuer-names), but rcgen
//! keeps one value of each attribute type, which changes a name such as `DC=com, DC=example, CN=CA`. So rcgen encodes the
//! certificate, and this field is replaced before it is signed.

use rcgen::{CertificateParams, Error, Issuer, KeyIdMethod, PublicKeyData, SignatureAlgorithm, SigningKey};

use crate::core::keys::PublicKey;

/// Position of `issuer` in a `TBSCertificate`: after version, serial number and signature algorithm.
const ISSUER: usize = 3;
/// Position of `subject`: after issuer and validity.
const SUBJECT: usize = 5;

/// Fields of the signer that a certificate repeats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signer {
    /// Encoded as in the signer's certificate.
    pub subject: Vec<u8>,
    /// `None` if the signer's certificate has none.
    pub key_id: Option<Vec<u8>>,
}

impl Signer {
    /// Returns the DER of a certificate for the key `subject`. `key`: that of this signer.
    pub fn sign(
        &self,
        params: CertificateParams,
        subject: &PublicKey,
        key: &impl SigningKey,
    ) -> Result<Vec<u8>, Error> {
        self.sign_named(params, None, subject, key)
    }

    /// The same with the encoded `name` as its subject, if there is one.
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

fn fields(sequence: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    #[expect(clippy::redundant_closure_for_method_calls, reason = "the method alone has too few lifetimes")]
    let fields = yasna::parse_der(sequence, |reader| reader.collect_sequence_of(|field| field.read_der()));
    fields.map_err(|_| Error::CouldNotParseCertificate)
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| writer.write_sequence(|writer| writer.next().write_der(&fields.concat())))
}

/// Saves the time for a signature that would be discarded.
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

//! Signatures, new keys and serial numbers. They are outside `core` because it must not use random numbers, which most
//! of them need.

use aws_lc_rs::error::Unspecified;
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, RSA_PKCS1_SHA256, RsaEncoding};

use crate::core::issuance::profile::Serial;
use crate::core::keys::{KeyType, Pair, PrivateKey};
use crate::core::tokens::jwt::{Algorithm, Hash};

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the crypto library could not {0}")]
pub struct CryptoError(&'static str);

fn failed(what: &'static str) -> impl FnOnce(Unspecified) -> CryptoError {
    move |_| CryptoError(what)
}

impl From<rcgen::Error> for CryptoError {
    fn from(_: rcgen::Error) -> Self {
        Self("sign a certificate")
    }
}

impl rcgen::PublicKeyData for PrivateKey {
    fn der_bytes(&self) -> &[u8] {
        self.public().bits()
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        self.public().algorithm()
    }
}

impl rcgen::SigningKey for PrivateKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        sign(self, message).map_err(|_| rcgen::Error::RingUnspecified)
    }
}

/// Signature for certificates: Ed25519, ECDSA in ASN.1 with the hash of its curve, or RSA PKCS#1 v1.5 with SHA-256.
fn sign(key: &PrivateKey, message: &[u8]) -> Result<Vec<u8>, CryptoError> {
    let rng = SystemRandom::new();
    match &key.pair {
        Pair::Ed25519(pair) => pair.try_sign(message).map(|signature| signature.as_ref().to_vec()),
        Pair::Ecdsa(pair) => pair.sign(&rng, message).map(|signature| signature.as_ref().to_vec()),
        Pair::Rsa(pair) => {
            let mut signature = vec![0; pair.public_modulus_len()];
            pair.sign(&RSA_PKCS1_SHA256, &rng, message, &mut signature).map(|()| signature)
        }
    }
    .map_err(failed("sign"))
}

/// Signs the header and claims of a JWT. Fails if `algorithm` and the key belong to different families (RSA, ECDSA,
/// Ed25519). The caller must ensure that an ECDSA key has the algorithm's curve.
pub fn sign_jws(key: &PrivateKey, algorithm: Algorithm, input: &[u8]) -> Result<Vec<u8>, CryptoError> {
    match (&key.pair, algorithm) {
        (Pair::Rsa(pair), Algorithm::Rs(_) | Algorithm::Ps(_)) => {
            let mut signature = vec![0; pair.public_modulus_len()];
            pair.sign(rsa_encoding(algorithm), &SystemRandom::new(), input, &mut signature)
                .map(|()| signature)
                .map_err(failed("sign a token"))
        }
        (Pair::Ecdsa(_), Algorithm::Es(_)) => {
            let width = algorithm.ecdsa_number_bytes().unwrap_or_default();
            fixed_width(&sign(key, input)?, width).ok_or(CryptoError("convert a signature"))
        }
        (Pair::Ed25519(_), Algorithm::EdDsa) => sign(key, input),
        _ => Err(CryptoError("sign a token with a key of another kind")),
    }
}

fn rsa_encoding(algorithm: Algorithm) -> &'static dyn RsaEncoding {
    match algorithm {
        Algorithm::Rs(Hash::Sha384) => &signature::RSA_PKCS1_SHA384,
        Algorithm::Rs(Hash::Sha512) => &signature::RSA_PKCS1_SHA512,
        Algorithm::Ps(Hash::Sha256) => &signature::RSA_PSS_SHA256,
        Algorithm::Ps(Hash::Sha384) => &signature::RSA_PSS_SHA384,
        Algorithm::Ps(Hash::Sha512) => &signature::RSA_PSS_SHA512,
        _ => &signature::RSA_PKCS1_SHA256,
    }
}

/// Converts an ECDSA signature from ASN.1 to the form of JWS: `r` and `s` concatenated, each padded to `width` bytes.
fn fixed_width(asn1: &[u8], width: usize) -> Option<Vec<u8>> {
    let numbers = yasna::parse_der(asn1, |reader| {
        reader.read_sequence(|reader| {
            let (r, _) = reader.next().read_bigint_bytes()?;
            let (s, _) = reader.next().read_bigint_bytes()?;
            Ok([r, s])
        })
    })
    .ok()?;
    let mut signature = Vec::with_capacity(2 * width);
    for number in numbers {
        let start = number.iter().position(|byte| *byte != 0).unwrap_or(number.len());
        let digits = &number[start..];
        signature.resize(signature.len() + width.checked_sub(digits.len())?, 0);
        signature.extend_from_slice(digits);
    }
    Some(signature)
}

/// Generates a key of the same type as `model`. An RSA key's size is rounded up to 2048, 3072, 4096 or 8192 bits.
pub fn new_key_like(model: &PrivateKey) -> Result<PrivateKey, CryptoError> {
    let Pair::Rsa(pair) = &model.pair else { return new_key(model.public().key_type()) };
    let sizes = [KeySize::Rsa2048, KeySize::Rsa3072, KeySize::Rsa4096];
    new_rsa(sizes.into_iter().find(|size| size.len() >= pair.public_modulus_len()).unwrap_or(KeySize::Rsa8192))
}

/// Generates a key of this type. An RSA key gets 2048 bits.
pub fn new_key(key_type: KeyType) -> Result<PrivateKey, CryptoError> {
    let curve = match key_type {
        KeyType::Rsa => return new_rsa(KeySize::Rsa2048),
        KeyType::Ed25519 => return new_ed25519(),
        KeyType::P256 => &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
        KeyType::P384 => &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
        KeyType::P521 => &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
    };
    EcdsaKeyPair::generate(curve)
        .map(|pair| PrivateKey::from_ecdsa(key_type, pair))
        .map_err(failed("generate an ECDSA key"))
}

pub fn new_ed25519() -> Result<PrivateKey, CryptoError> {
    Ed25519KeyPair::generate().map(PrivateKey::from_ed25519).map_err(failed("generate an Ed25519 key"))
}

fn new_rsa(size: KeySize) -> Result<PrivateKey, CryptoError> {
    RsaKeyPair::generate(size).map(PrivateKey::from_rsa).map_err(failed("generate an RSA key"))
}

pub fn serial() -> Result<Serial, CryptoError> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(failed("generate random bytes"))?;
    Ok(bytes)
}

pub fn sha256(bytes: &[u8]) -> Vec<u8> {
    aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes).as_ref().to_vec()
}

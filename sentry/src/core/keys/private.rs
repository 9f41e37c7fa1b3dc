//! Private keys, for certificates and for tokens. `Debug` does not print them.

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::KeyPair as RsaKeyPair;
use aws_lc_rs::signature::{self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _};

use super::public::{KeyType, PublicKey, pem_block, rsa_public_key, strip_zeros};

/// Why a private key is refused. Where upstream's sentry has the same error, the message is the same.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PrivateKeyError {
    #[error("key is not PEM encoded")]
    NotPem,
    #[error("unsupported block type {found}")]
    BlockType { found: String },
    #[error("private key cannot be read: neither Ed25519, ECDSA (P-256, P-384, P-521) nor RSA")]
    Unreadable,
}

pub struct PrivateKey {
    pub(crate) pair: Pair,
    public: PublicKey,
}

pub(crate) enum Pair {
    Ed25519(Ed25519KeyPair),
    Ecdsa(EcdsaKeyPair),
    Rsa(RsaKeyPair),
}

impl std::fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PrivateKey({:?} …)", self.public.key_type)
    }
}

const CURVES: [(KeyType, &EcdsaSigningAlgorithm); 3] = [
    (KeyType::P256, &signature::ECDSA_P256_SHA256_ASN1_SIGNING),
    (KeyType::P384, &signature::ECDSA_P384_SHA384_ASN1_SIGNING),
    (KeyType::P521, &signature::ECDSA_P521_SHA512_ASN1_SIGNING),
];

impl PrivateKey {
    /// Reads a private key from the first block of a PEM text. Only leading `EC PARAMETERS` blocks are skipped, because
    /// openssl writes one by default.
    pub fn from_pem(pem: &[u8]) -> Result<Self, PrivateKeyError> {
        let blocks = pem::parse_many(pem).map_err(|_| PrivateKeyError::NotPem)?;
        let block = blocks.iter().find(|block| block.tag() != "EC PARAMETERS").ok_or(PrivateKeyError::NotPem)?;
        let der = block.contents();
        let key = match block.tag() {
            "PRIVATE KEY" => Self::from_pkcs8(der),
            "EC PRIVATE KEY" => CURVES.iter().find_map(|(key_type, algorithm)| {
                let pair = EcdsaKeyPair::from_private_key_der(algorithm, der).ok()?;
                Some(Self::from_ecdsa(*key_type, pair))
            }),
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(der).ok().map(Self::from_rsa),
            other => return Err(PrivateKeyError::BlockType { found: other.into() }),
        };
        key.ok_or(PrivateKeyError::Unreadable)
    }

    fn from_pkcs8(der: &[u8]) -> Option<Self> {
        if let Ok(pair) = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der) {
            return Some(Self::from_ed25519(pair));
        }
        for (key_type, algorithm) in CURVES {
            if let Ok(pair) = EcdsaKeyPair::from_pkcs8(algorithm, der) {
                return Some(Self::from_ecdsa(key_type, pair));
            }
        }
        RsaKeyPair::from_pkcs8(der).ok().map(Self::from_rsa)
    }

    pub fn from_ed25519(pair: Ed25519KeyPair) -> Self {
        let bits = pair.public_key().as_ref().to_vec();
        Self { pair: Pair::Ed25519(pair), public: PublicKey { key_type: KeyType::Ed25519, bits } }
    }

    pub fn from_ecdsa(key_type: KeyType, pair: EcdsaKeyPair) -> Self {
        let bits = pair.public_key().as_ref().to_vec();
        Self { pair: Pair::Ecdsa(pair), public: PublicKey { key_type, bits } }
    }

    pub fn from_rsa(pair: RsaKeyPair) -> Self {
        let bits = {
            let public = pair.public_key();
            rsa_public_key(
                strip_zeros(public.modulus().big_endian_without_leading_zero()),
                strip_zeros(public.exponent().big_endian_without_leading_zero()),
            )
        };
        Self { pair: Pair::Rsa(pair), public: PublicKey { key_type: KeyType::Rsa, bits } }
    }

    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    pub fn to_pkcs8_pem(&self) -> String {
        pem_block("PRIVATE KEY", self.to_pkcs8_der())
    }

    pub fn to_pkcs8_der(&self) -> Vec<u8> {
        match &self.pair {
            Pair::Ed25519(pair) => pair.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
            Pair::Ecdsa(pair) => pair.to_pkcs8v1().map(|der| der.as_ref().to_vec()),
            Pair::Rsa(pair) => pair.as_der().map(|der| der.as_ref().to_vec()),
        }
        .expect("a key that was read or generated can be written")
    }
}

//! JSON Web Key Sets: parsing, comparing with a private key, and creating.
//!
//! The private fields of a JWK, such as `d`, are never parsed, so a key set that is serialized from these types cannot
//! leak them.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};

use crate::core::keys::{KeyType, PrivateKey, PrivateKeyError, PublicKey};

/// A public key. The fields are those of RFC 7517.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jwk {
    pub kty: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kid: Option<String>,
    #[serde(default, rename = "use", skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alg: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crv: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub n: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub e: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub x: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub y: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JwkSet {
    pub keys: Vec<Jwk>,
}

/// Why a JWT signing key or a key set is refused. The messages are modelled on those of upstream's sentry.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JwksError {
    #[error("failed to parse JWKS: {0}")]
    Unreadable(String),
    #[error("JWKS doesn't contain any keys")]
    Empty,
    #[error("failed to load JWT signing key: failed to decode JWT signing key: {0}")]
    SigningKey(#[from] PrivateKeyError),
    #[error("JWKS doesn't contain a matching public key for the JWT signing key")]
    NoMatch,
    #[error("JWKS doesn't contain a key with user-provided key ID {0:?}")]
    NoSuchKeyId(String),
    #[error("JWKS contains a key with user-provided key ID {0:?} but the key content doesn't match the signing key")]
    ForeignKeyId(String),
}

impl JwkSet {
    /// Parses a JWKS from JSON. A single JWK is accepted too, as a set of one.
    pub fn parse(json: &[u8]) -> Result<Self, JwksError> {
        let value: serde_json::Value =
            serde_json::from_slice(json).map_err(|error| JwksError::Unreadable(error.to_string()))?;
        let set = if value.get("keys").is_some() {
            serde_json::from_value(value)
        } else {
            serde_json::from_value(value).map(|key| Self { keys: vec![key] })
        };
        set.map_err(|error| JwksError::Unreadable(error.to_string()))
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a key set is plain strings")
    }
}

impl Jwk {
    /// Decodes the public key; `None` if it is malformed, or of a type that sentry does not support.
    pub fn public_key(&self) -> Option<PublicKey> {
        let field = |value: &Option<String>| URL_SAFE_NO_PAD.decode(value.as_ref()?.trim_end_matches('=')).ok();
        match self.kty.as_str() {
            "RSA" => PublicKey::from_rsa_parts(&field(&self.n)?, &field(&self.e)?).ok(),
            "EC" => {
                let key_type = match self.crv.as_deref()? {
                    "P-256" => KeyType::P256,
                    "P-384" => KeyType::P384,
                    "P-521" => KeyType::P521,
                    _ => return None,
                };
                let point = [&[4][..], &field(&self.x)?, &field(&self.y)?].concat();
                PublicKey::ecdsa(key_type, &point).ok()
            }
            "OKP" if self.crv.as_deref() == Some("Ed25519") => PublicKey::ed25519(&field(&self.x)?).ok(),
            _ => None,
        }
    }

    /// Encodes a public key as a JWK, without `kid`, `use` and `alg`.
    pub fn of(key: &PublicKey) -> Self {
        let encode = |bytes: &[u8]| Some(URL_SAFE_NO_PAD.encode(bytes));
        let mut jwk = Self {
            kty: String::new(),
            kid: None,
            purpose: None,
            alg: None,
            crv: None,
            n: None,
            e: None,
            x: None,
            y: None,
        };
        match key.key_type() {
            KeyType::Rsa => {
                let (n, e) = key.rsa_parts().expect("an RSA key was built from its two numbers");
                jwk.kty = "RSA".into();
                jwk.n = encode(&n);
                jwk.e = encode(&e);
            }
            KeyType::Ed25519 => {
                jwk.kty = "OKP".into();
                jwk.crv = Some("Ed25519".into());
                jwk.x = encode(key.bits());
            }
            curve => {
                let coordinates = &key.bits()[1..];
                let (x, y) = coordinates.split_at(coordinates.len() / 2);
                jwk.kty = "EC".into();
                jwk.crv = Some(curve_name(curve).into());
                jwk.x = encode(x);
                jwk.y = encode(y);
            }
        }
        jwk
    }

    /// The canonical JSON that is hashed to get the key's thumbprint (RFC 7638).
    pub fn thumbprint_input(&self) -> String {
        let members = [
            ("crv", &self.crv),
            ("e", &self.e),
            ("kty", &Some(self.kty.clone())),
            ("n", &self.n),
            ("x", &self.x),
            ("y", &self.y),
        ];
        let members: Vec<String> = members
            .into_iter()
            .filter_map(|(name, value)| value.as_ref().map(|value| format!("\"{name}\":\"{value}\"")))
            .collect();
        format!("{{{}}}", members.join(","))
    }

    /// Whether the key may be used for signatures: its `use` is `sig` or absent.
    pub fn may_sign(&self) -> bool {
        self.purpose.as_deref().is_none_or(|purpose| purpose == "sig")
    }
}

fn curve_name(key_type: KeyType) -> &'static str {
    match key_type {
        KeyType::P384 => "P-384",
        KeyType::P521 => "P-521",
        _ => "P-256",
    }
}

/// Default key id: the thumbprint in standard base64 with padding.
pub fn default_key_id(key: &PublicKey) -> String {
    let input = Jwk::of(key).thumbprint_input();
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, input.as_bytes());
    STANDARD.encode(digest)
}

/// The JWT part of the trust bundle: the key that signs tokens and the key set that verifies them, both as stored and
/// as parsed.
pub struct JwtBundle {
    pub key_pem: Vec<u8>,
    pub jwks_json: Vec<u8>,
    pub key: PrivateKey,
    pub set: JwkSet,
}

impl fmt::Debug for JwtBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtBundle").field("set", &self.set).finish_non_exhaustive()
    }
}

impl PartialEq for JwtBundle {
    fn eq(&self, other: &Self) -> bool {
        self.key_pem == other.key_pem && self.jwks_json == other.jwks_json
    }
}

impl JwtBundle {
    /// Parses the stored signing key and key set, and checks that the set contains the key's public half. If `key_id`
    /// is given, it must be there under that id.
    pub fn load(key_pem: Vec<u8>, jwks_json: Vec<u8>, key_id: Option<&str>) -> Result<Self, JwksError> {
        let key = PrivateKey::from_pem(&key_pem)?;
        let set = JwkSet::parse(&jwks_json)?;
        if set.keys.is_empty() {
            return Err(JwksError::Empty);
        }
        find(&set, key.public(), key_id)?;
        Ok(Self { key_pem, jwks_json, key, set })
    }

    /// Creates a bundle whose key set contains only the public half of `key`. The key id defaults to the thumbprint.
    pub fn of_key(key: PrivateKey, key_pem: Vec<u8>, key_id: Option<&str>, algorithm: &str) -> Self {
        let set = JwkSet {
            keys: vec![Jwk {
                kid: Some(key_id.map_or_else(|| default_key_id(key.public()), str::to_owned)),
                purpose: Some("sig".into()),
                alg: Some(algorithm.into()),
                ..Jwk::of(key.public())
            }],
        };
        Self { jwks_json: set.to_json().into_bytes(), key_pem, key, set }
    }
}

/// Checks that `set` contains `key` as a signing key, and that it has the id `key_id` if one is given.
fn find(set: &JwkSet, key: &PublicKey, key_id: Option<&str>) -> Result<(), JwksError> {
    let matches = |jwk: &Jwk| jwk.may_sign() && jwk.public_key().as_ref() == Some(key);
    let Some(key_id) = key_id else {
        return if set.keys.iter().any(matches) { Ok(()) } else { Err(JwksError::NoMatch) };
    };
    let mut named = set.keys.iter().filter(|jwk| jwk.kid.as_deref() == Some(key_id)).peekable();
    if named.peek().is_none() {
        return Err(JwksError::NoSuchKeyId(key_id.into()));
    }
    if named.any(matches) { Ok(()) } else { Err(JwksError::ForeignKeyId(key_id.into())) }
}

//! Verifies a signed token with a key set.
//!
//! The token's `kid` selects the key. The token's `alg` must suit the key's type, and must equal the key's `alg` if
//! that is set. Audience, subject and expiry are required, because a stolen token without an expiry could be used
//! forever.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;

use super::jwks::{Jwk, JwkSet};
use super::jwt::{Algorithm, Hash};
use crate::core::issuance::refusal::MAX_TOKEN_BYTES;
use crate::core::keys::PublicKey;

/// Allowed difference between the clocks of token issuers and sentry, in seconds.
const SKEW: f64 = 300.0;

/// Claims that a token must have.
#[derive(Debug, Clone, Copy)]
pub struct Expected<'a> {
    pub audience: &'a str,
    pub subject: &'a str,
}

/// Why a token is refused. The messages contain the phrases that upstream's clients look for.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("failed to parse jws: {0}")]
    Unreadable(String),
    #[error("failed to find matching key: no key ID (\"kid\") specified in token")]
    NoKeyId,
    #[error("failed to find key with key ID {0:?} in key set")]
    UnknownKey(String),
    #[error("could not verify message using any of the signatures or keys")]
    Signature,
    #[error("{claim:?} not satisfied")]
    Claim { claim: &'static str },
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    kid: Option<String>,
    #[serde(default)]
    crit: Option<serde_json::Value>,
}

#[derive(Deserialize)]
struct Claims {
    #[serde(default)]
    aud: Audiences,
    #[serde(default)]
    sub: Option<String>,
    #[serde(default)]
    exp: Option<f64>,
    #[serde(default)]
    nbf: Option<f64>,
    #[serde(default)]
    iat: Option<f64>,
}

#[derive(Default, Deserialize)]
#[serde(untagged)]
enum Audiences {
    #[default]
    None,
    One(String),
    Many(Vec<String>),
}

/// Verifies the token's signature with `keys`, and then its times, audience and subject. `now` is in Unix seconds.
pub fn verify(token: &str, keys: &JwkSet, expected: Expected<'_>, now: i64) -> Result<(), TokenError> {
    let claims = verified_claims(token, keys)?;
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 are exact in f64")]
    let now = now as f64;
    let ok = [
        ("iat", claims.iat.is_none_or(|iat| iat <= now + SKEW)),
        ("exp", claims.exp.is_some_and(|exp| now < exp + SKEW)),
        ("nbf", claims.nbf.is_none_or(|nbf| nbf <= now + SKEW)),
        ("aud", has_audience(&claims.aud, expected.audience)),
        ("sub", claims.sub.as_deref() == Some(expected.subject)),
    ];
    match ok.into_iter().find(|(_, satisfied)| !satisfied) {
        Some((claim, _)) => Err(TokenError::Claim { claim }),
        None => Ok(()),
    }
}

fn has_audience(audiences: &Audiences, wanted: &str) -> bool {
    match audiences {
        Audiences::None => false,
        Audiences::One(one) => one == wanted,
        Audiences::Many(many) => many.iter().any(|one| one == wanted),
    }
}

fn verified_claims(token: &str, keys: &JwkSet) -> Result<Claims, TokenError> {
    let unreadable = |reason: &str| TokenError::Unreadable(reason.to_owned());
    if token.len() > MAX_TOKEN_BYTES {
        return Err(unreadable("token is too long"));
    }
    let (signed, signature) = token.rsplit_once('.').ok_or_else(|| unreadable("not three parts"))?;
    let (header, payload) = signed.split_once('.').ok_or_else(|| unreadable("not three parts"))?;
    let header: Header = part(header)?;
    if header.crit.is_some() {
        return Err(unreadable("critical headers are not supported"));
    }
    let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|error| unreadable(&error.to_string()))?;
    let key_id = header.kid.filter(|kid| !kid.is_empty()).ok_or(TokenError::NoKeyId)?;
    let jwk = keys
        .keys
        .iter()
        .find(|jwk| jwk.kid.as_deref() == Some(&key_id) && jwk.may_sign())
        .ok_or(TokenError::UnknownKey(key_id))?;
    let (scheme, key) = scheme(jwk, &header.alg).ok_or(TokenError::Signature)?;
    UnparsedPublicKey::new(scheme, key.bits())
        .verify(signed.as_bytes(), &signature)
        .map_err(|_| TokenError::Signature)?;
    part(payload)
}

/// Decodes the header or the payload of a token from base64url and JSON.
fn part<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, TokenError> {
    let unreadable = |reason: String| TokenError::Unreadable(reason);
    let json = URL_SAFE_NO_PAD.decode(text).map_err(|error| unreadable(error.to_string()))?;
    serde_json::from_slice(&json).map_err(|error| unreadable(error.to_string()))
}

/// The verification algorithm and the public key for a token whose header has the algorithm `claimed`. `None` if that
/// algorithm does not suit `jwk`, or if either is unsupported.
fn scheme(jwk: &Jwk, claimed: &str) -> Option<(&'static dyn VerificationAlgorithm, PublicKey)> {
    if jwk.alg.as_deref().is_some_and(|alg| alg != claimed) {
        return None;
    }
    let algorithm: Algorithm = claimed.parse().ok()?;
    let key = jwk.public_key()?;
    (key.key_type() == algorithm.key_type()).then(|| (verification(algorithm), key))
}

fn verification(algorithm: Algorithm) -> &'static dyn VerificationAlgorithm {
    match algorithm {
        Algorithm::Rs(Hash::Sha256) => &signature::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::Rs(Hash::Sha384) => &signature::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::Rs(Hash::Sha512) => &signature::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::Ps(Hash::Sha256) => &signature::RSA_PSS_2048_8192_SHA256,
        Algorithm::Ps(Hash::Sha384) => &signature::RSA_PSS_2048_8192_SHA384,
        Algorithm::Ps(Hash::Sha512) => &signature::RSA_PSS_2048_8192_SHA512,
        Algorithm::Es(Hash::Sha256) => &signature::ECDSA_P256_SHA256_FIXED,
        Algorithm::Es(Hash::Sha384) => &signature::ECDSA_P384_SHA384_FIXED,
        Algorithm::Es(Hash::Sha512) => &signature::ECDSA_P521_SHA512_FIXED,
        Algorithm::EdDsa => &signature::ED25519,
    }
}

//! The JWT-SVIDs that sentry issues, which are JWTs with a workload's SPIFFE ID as their subject: their algorithms,
//! claims and encoding.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use identity::SpiffeId;
use serde::Serialize;

use crate::core::keys::KeyType;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Algorithm {
    /// RSA with PKCS#1 v1.5 padding.
    Rs(Hash),
    /// RSA-PSS.
    Ps(Hash),
    /// ECDSA. The hash determines the curve.
    Es(Hash),
    /// Ed25519.
    EdDsa,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unsupported signature algorithm: {0}; allowed are RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512 and EdDSA"
)]
pub struct UnknownAlgorithm(String);

const ALL: [(&str, Algorithm); 10] = [
    ("RS256", Algorithm::Rs(Hash::Sha256)),
    ("RS384", Algorithm::Rs(Hash::Sha384)),
    ("RS512", Algorithm::Rs(Hash::Sha512)),
    ("PS256", Algorithm::Ps(Hash::Sha256)),
    ("PS384", Algorithm::Ps(Hash::Sha384)),
    ("PS512", Algorithm::Ps(Hash::Sha512)),
    ("ES256", Algorithm::Es(Hash::Sha256)),
    ("ES384", Algorithm::Es(Hash::Sha384)),
    ("ES512", Algorithm::Es(Hash::Sha512)),
    ("EdDSA", Algorithm::EdDsa),
];

impl std::str::FromStr for Algorithm {
    type Err = UnknownAlgorithm;

    fn from_str(text: &str) -> Result<Self, UnknownAlgorithm> {
        ALL.into_iter()
            .find_map(|(name, algorithm)| (name == text).then_some(algorithm))
            .ok_or_else(|| UnknownAlgorithm(text.into()))
    }
}

impl Algorithm {
    pub fn name(self) -> &'static str {
        ALL.into_iter()
            .find_map(|(name, algorithm)| (algorithm == self).then_some(name))
            .expect("the table holds every algorithm")
    }

    /// Type of key that the algorithm needs.
    pub fn key_type(self) -> KeyType {
        match self {
            Self::Rs(_) | Self::Ps(_) => KeyType::Rsa,
            Self::Es(Hash::Sha256) => KeyType::P256,
            Self::Es(Hash::Sha384) => KeyType::P384,
            Self::Es(Hash::Sha512) => KeyType::P521,
            Self::EdDsa => KeyType::Ed25519,
        }
    }

    /// Length in bytes of each of the integers `r` and `s` in an ECDSA signature; `None` for other algorithms.
    pub fn ecdsa_number_bytes(self) -> Option<usize> {
        match self {
            Self::Es(Hash::Sha256) => Some(32),
            Self::Es(Hash::Sha384) => Some(48),
            Self::Es(Hash::Sha512) => Some(66),
            _ => None,
        }
    }
}

/// Max number of distinct audiences in a request, not counting the trust domain. Each one costs a signature, because it
/// gets a token of its own.
const MAX_AUDIENCES: usize = 16;
/// Largest size of an audience, which is a name or a URL.
const MAX_AUDIENCE_BYTES: usize = 256;

/// Why requested audiences are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AudienceError {
    #[error("jwt_audiences names more than {MAX_AUDIENCES} audiences")]
    TooMany,
    #[error("an audience in jwt_audiences has {found} bytes, allowed are 1 to {MAX_AUDIENCE_BYTES}")]
    Length { found: usize },
}

/// All audiences of a token: the trust domain, then the requested ones, without duplicates.
pub fn audiences(trust_domain: &str, wanted: &[String]) -> Result<Vec<String>, AudienceError> {
    let mut audiences = vec![trust_domain.to_owned()];
    for audience in wanted {
        if !(1..=MAX_AUDIENCE_BYTES).contains(&audience.len()) {
            return Err(AudienceError::Length { found: audience.len() });
        }
        if !audiences.contains(audience) {
            if audiences.len() > MAX_AUDIENCES {
                return Err(AudienceError::TooMany);
            }
            audiences.push(audience.clone());
        }
    }
    Ok(audiences)
}

/// Shrinks the requested audiences to the first few distinct ones, for which [`audiences`] returns the same result or
/// error as for the full list. This bounds memory: one request can name 65,000 audiences, which take twelve times as
/// much memory as the request has bytes.
pub fn deciding_audiences(wanted: Vec<String>) -> Vec<String> {
    let mut distinct = Vec::new();
    for audience in wanted {
        // Keep room for the trust domain, `MAX_AUDIENCES` others, and one more that triggers the error.
        if distinct.len() < MAX_AUDIENCES + 2 && !distinct.contains(&audience) {
            distinct.push(audience);
        }
    }
    distinct
}

/// The claims of a token.
#[derive(Debug)]
pub struct Token<'a> {
    /// `sub`: the identity of the workload.
    pub id: &'a SpiffeId,
    /// `aud`: the trust domain, then the requested audiences.
    pub audiences: &'a [String],
    /// `iss`, which is omitted if this is `None`. An empty string is written as it is.
    pub issuer: Option<&'a str>,
    /// `iat`, in Unix seconds.
    pub issued_at: i64,
    /// Allowed clock skew in seconds, by which `nbf` is earlier than `iat`.
    pub skew: i64,
    /// Lifetime in seconds: `exp` minus `iat`.
    pub ttl: i64,
    /// `jti`, random.
    pub token_id: [u8; 16],
}

#[derive(Serialize)]
struct Header<'a> {
    alg: &'a str,
    kid: &'a str,
    typ: &'a str,
}

#[derive(Serialize)]
struct Claims<'a> {
    aud: &'a [String],
    exp: i64,
    iat: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    iss: Option<&'a str>,
    jti: String,
    nbf: i64,
    sub: String,
    #[serde(rename = "use")]
    purpose: &'a str,
}

/// The text that the signature covers: header and claims, each in base64url, joined by a dot.
pub fn signing_input(algorithm: Algorithm, key_id: &str, token: &Token<'_>) -> String {
    let header = Header { alg: algorithm.name(), kid: key_id, typ: "JWT" };
    let claims = Claims {
        aud: token.audiences,
        exp: token.issued_at + token.ttl,
        iat: token.issued_at,
        iss: token.issuer,
        jti: hex::encode(token.token_id),
        nbf: token.issued_at - token.skew,
        sub: token.id.to_string(),
        purpose: "sig",
    };
    format!("{}.{}", part(&header), part(&claims))
}

fn part(value: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).expect("strings and numbers serialise"))
}

/// Returns the token in the compact form of RFC 7515.
pub fn compact(signing_input: &str, signature: &[u8]) -> String {
    format!("{signing_input}.{}", URL_SAFE_NO_PAD.encode(signature))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audiences_are_limited_and_unique() {
        let some = |count: usize| (0..count).map(|n| n.to_string()).collect::<Vec<_>>();
        assert_eq!(audiences("public", &["a".into(), "public".into(), "a".into()]).unwrap(), ["public", "a"]);
        assert_eq!(audiences("public", &some(16)).unwrap().len(), 17);
        assert_eq!(audiences("public", &some(17)), Err(AudienceError::TooMany));
        assert_eq!(audiences("public", &[some(16), some(16)].concat()).unwrap().len(), 17);
        assert_eq!(audiences("public", &[String::new()]), Err(AudienceError::Length { found: 0 }));
        assert_eq!(audiences("public", &["a".repeat(257)]), Err(AudienceError::Length { found: 257 }));
    }

    #[test]
    fn few_audiences_decide_like_all() {
        for (distinct, trust_domain) in [(16, "public"), (17, "public"), (17, "0"), (18, "0"), (500, "0")] {
            let wanted: Vec<_> = (0..2 * distinct).map(|n| (n / 2).to_string()).collect();
            let deciding = deciding_audiences(wanted.clone());
            assert!(deciding.len() <= 18);
            assert_eq!(audiences(trust_domain, &deciding), audiences(trust_domain, &wanted), "{distinct}");
        }
    }
}

//! Which signatures prove that a token belongs to a key of the set.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use sentry::core::tokens::jwks::JwkSet;
use sentry::core::tokens::jws::{Expected, TokenError, verify};
use serde_json::{Value, json};

const NOW: i64 = 1_800_000_000;
const EXPECTED: Expected<'static> = Expected { audience: "sentry", subject: "app" };

/// A token with valid claims.
fn token(header: &Value, sign: impl FnOnce(&[u8]) -> Vec<u8>) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let claims = json!({"aud": EXPECTED.audience, "sub": EXPECTED.subject, "exp": NOW + 600});
    let signed = format!("{}.{}", part(header), part(&claims));
    let signature = URL_SAFE_NO_PAD.encode(sign(signed.as_bytes()));
    format!("{signed}.{signature}")
}

/// A set of one key with the id `k` and further members.
fn set(key: &KeyPair, members: &Value) -> JwkSet {
    let x = URL_SAFE_NO_PAD.encode(key.public_key_raw());
    let mut jwk = json!({"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": x});
    jwk.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    JwkSet::parse(jwk.to_string().as_bytes()).unwrap()
}

#[test]
fn a_signature_is_valid_only_with_the_key_and_algorithm_that_both_sides_name() {
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let plain = json!({"alg": "EdDSA", "kid": "k"});
    let unknown = || TokenError::UnknownKey("k".to_owned());
    for (header, members, expected) in [
        (plain.clone(), json!({}), Ok(())),
        (plain.clone(), json!({"use": "sig", "alg": "EdDSA"}), Ok(())),
        (plain.clone(), json!({"use": "enc"}), Err(unknown())),
        (plain.clone(), json!({"kid": "other"}), Err(unknown())),
        (plain, json!({"alg": "ES256"}), Err(TokenError::Signature)),
        (json!({"alg": "ES256", "kid": "k"}), json!({}), Err(TokenError::Signature)),
        (json!({"alg": "EdDSA", "kid": ""}), json!({"kid": ""}), Err(TokenError::NoKeyId)),
        (json!({"alg": "EdDSA"}), json!({}), Err(TokenError::NoKeyId)),
    ] {
        let token = token(&header, |signed| key.sign(signed).unwrap());
        assert_eq!(verify(&token, &set(&key, &members), EXPECTED, NOW), expected, "{header} {members}");
    }
}

/// RFC 7515 §4.1.11: whoever does not know a critical header must refuse the token.
#[test]
fn a_token_with_a_critical_header_is_refused() {
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let header = json!({"alg": "EdDSA", "kid": "k", "crit": ["b64"], "b64": false});
    let refused = verify(&token(&header, |signed| key.sign(signed).unwrap()), &set(&key, &json!({})), EXPECTED, NOW);
    assert!(matches!(refused, Err(TokenError::Unreadable(_))), "{refused:?}");
}

#[test]
fn nobody_can_sign_with_what_is_public() {
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let with_public_key = |signed: &[u8]| {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, key.public_key_raw());
        hmac::sign(&secret, signed).as_ref().to_vec()
    };
    for forged in [
        token(&json!({"alg": "none", "kid": "k"}), |_| Vec::new()),
        token(&json!({"alg": "HS256", "kid": "k"}), with_public_key),
    ] {
        assert_eq!(verify(&forged, &set(&key, &json!({})), EXPECTED, NOW), Err(TokenError::Signature));
    }
}

//! Invalid or modified PEM bundles, key sets and tokens are refused, without a panic. `PROPTEST_CASES` sets the number
//! of cases for each property; the default is 256.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proptest::prelude::*;
use rcgen::{KeyPair, SigningKey as _};
use sentry::core::bundle::{StoredX509, X509Bundle};
use sentry::core::issuance::pod_identity::{Review, bound_pod};
use sentry::core::keys::{PrivateKey, pem_block};
use sentry::core::tokens::jwks::{Jwk, JwkSet};
use sentry::core::tokens::jws::{self, Expected};
use serde_json::json;

use crate::support::Ca;

const NOW: i64 = 1_800_000_000;
const EXPECTED: Expected<'static> = Expected { audience: "aud", subject: "sub" };
static GOOD: LazyLock<StoredX509> = LazyLock::new(|| Ca::with_intermediate().stored());

/// A valid token and its key set.
static TOKEN: LazyLock<(String, JwkSet)> = LazyLock::new(|| {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let public = PrivateKey::from_pem(key.serialize_pem().as_bytes()).unwrap();
    let part = |value: serde_json::Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let header = part(json!({"alg": "EdDSA", "kid": "k"}));
    let signed = format!("{header}.{}", part(json!({"aud": "aud", "sub": "sub", "exp": NOW + 60})));
    let signature = URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).unwrap());
    let jwk = Jwk { kid: Some("k".into()), ..Jwk::of(public.public()) };
    (format!("{signed}.{signature}"), JwkSet { keys: vec![jwk] })
});

fn part(stored: &mut StoredX509, which: usize) -> &mut Vec<u8> {
    match which % 3 {
        0 => &mut stored.anchors,
        1 => &mut stored.chain,
        _ => &mut stored.key,
    }
}

#[test]
fn the_unchanged_bundle_and_token_pass() {
    X509Bundle::load(GOOD.clone(), NOW).unwrap();
    jws::verify(&TOKEN.0, &TOKEN.1, EXPECTED, NOW).unwrap();
}

proptest! {
    #[test]
    fn random_bytes_are_refused(
        which in 0usize..3, bytes in proptest::collection::vec(any::<u8>(), 0..2048), tag in 0usize..4,
    ) {
        let tag = ["", "CERTIFICATE", "PRIVATE KEY", "EC PRIVATE KEY"][tag];
        let mut stored = GOOD.clone();
        *part(&mut stored, which) = if tag.is_empty() { bytes } else { pem_block(tag, bytes).into_bytes() };
        prop_assert!(X509Bundle::load(stored, NOW).is_err());
    }

    /// Changes a byte in the DER of a certificate, so that the signature does not match. Every value of this bundle
    /// matters.
    #[test]
    fn a_changed_byte_in_a_certificate_is_refused(
        in_chain in any::<bool>(), block in 0usize..2, position in 0usize..4096, change in 1u8..=255,
    ) {
        let mut stored = GOOD.clone();
        let item = part(&mut stored, usize::from(in_chain));
        let mut blocks: Vec<Vec<u8>> =
            pem::parse_many(&*item).unwrap().into_iter().map(pem::Pem::into_contents).collect();
        let block = block % blocks.len();
        let position = position % blocks[block].len();
        blocks[block][position] ^= change;
        *item = blocks.into_iter().flat_map(|der| pem_block("CERTIFICATE", der).into_bytes()).collect();
        prop_assert!(X509Bundle::load(stored, NOW).is_err());
    }

    #[test]
    fn a_truncated_value_is_refused(which in 0usize..3, keep in 0.0f64..0.98) {
        let mut stored = GOOD.clone();
        let item = part(&mut stored, which);
        #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let keep = (item.len() as f64 * keep) as usize;
        item.truncate(keep);
        // Whole certificates of the chain may remain, which must still lead to the anchor.
        prop_assert!(X509Bundle::load(stored, NOW).is_err());
    }

    #[test]
    fn blocks_in_any_other_order_or_number_are_refused(order in proptest::collection::vec(0usize..3, 0..6)) {
        let chain = pem::parse_many(&GOOD.chain).unwrap();
        let root = pem::parse(&GOOD.anchors).unwrap();
        let all = [&chain[0], &chain[1], &root];
        let text: String = order.iter().map(|index| pem::encode(all[*index])).collect();
        let stored = StoredX509 { chain: text.into_bytes(), ..GOOD.clone() };
        // Roots at the end are ignored.
        let good = order.starts_with(&[0, 1]) && order[2..].iter().all(|index| *index == 2);
        prop_assert_eq!(X509Bundle::load(stored, NOW).is_ok(), good);
    }

    #[test]
    fn random_text_is_no_token(text in "\\PC{0,200}", dots in "[A-Za-z0-9_=-]{0,40}\\.[A-Za-z0-9_=-]{0,40}\\.[A-Za-z0-9_=-]{0,40}") {
        for token in [text, dots] {
            prop_assert!(jws::verify(&token, &TOKEN.1, EXPECTED, NOW).is_err());
            if let Ok(pod) = bound_pod(&Review::default(), &token) {
                prop_assert!(!pod.name.contains(['/', '%', '?', '#']), "{}", pod.name);
            }
        }
    }

    #[test]
    fn a_changed_token_is_refused(position in 0usize..4096, with in "[A-Za-z0-9_.=+/ -]") {
        let (token, keys) = &*TOKEN;
        let position = position % token.len();
        let changed = format!("{}{with}{}", &token[..position], &token[position + 1..]);
        prop_assume!(changed != *token);
        prop_assert!(jws::verify(&changed, keys, EXPECTED, NOW).is_err());
        prop_assert!(jws::verify(&token[..position], keys, EXPECTED, NOW).is_err());
        let longer = format!("{token}{with}");
        prop_assert!(jws::verify(&longer, keys, EXPECTED, NOW).is_err());
    }

    #[test]
    fn a_pod_claim_must_be_a_valid_pod_name(name in "\\PC{0,64}") {
        let claims = json!({"kubernetes.io": {"pod": {"name": name}}}).to_string();
        let signed = format!("e30.{}.AA", URL_SAFE_NO_PAD.encode(&claims));
        for token in [claims, signed] {
            match bound_pod(&Review::default(), &token) {
                Ok(found) => {
                    prop_assert_eq!(&found.name, &name);
                    prop_assert!(name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)));
                }
                Err(_) => prop_assert!(
                    name.is_empty() || name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '.')
                ),
            }
        }
    }

    #[test]
    fn private_members_of_a_key_set_are_never_read(
        bytes in proptest::collection::vec(any::<u8>(), 0..512), kty in "RSA|EC|OKP|oct|\\PC{0,8}",
        crv in "P-256|P-384|P-521|Ed25519|x", x in "[A-Za-z0-9_=-]{0,90}", d in "[a-z]{43}",
    ) {
        JwkSet::parse(&bytes).ok();
        let text = json!({"keys": [{"kty": kty, "crv": crv, "x": x, "y": x, "n": x, "e": "AQAB", "d": d}]}).to_string();
        let set = JwkSet::parse(text.as_bytes()).unwrap();
        set.keys[0].public_key();
        prop_assume!(!x.contains(&d) && !kty.contains(&d));
        prop_assert!(!set.to_json().contains(&d));
    }
}

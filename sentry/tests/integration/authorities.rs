//! CAs whose certificates no peer would accept are refused with the reason, and the last valid bundle stays in use.

use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::{rsa, signature};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::BasicConstraints::Constrained;
use rcgen::{
    CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519, PKCS_RSA_SHA256,
    SigningKey as _, date_time_ymd,
};
use rustls_pki_types::alg_id;
use sentry::core::bundle::error::BundleError;
use sentry::core::bundle::{StoredX509, X509Bundle};
use sentry::core::keys::{KeyError, pem_block};
use sentry::issuer::sign_and_verify;
use serde_json::json;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::support::api::{Api, CLUSTER_SENTRY};
use crate::support::process::Start;
use crate::support::{Ca, authority, request};

const NOW: i64 = 1_800_000_000;

fn load(adjust: impl Fn(usize, &mut CertificateParams)) -> Result<X509Bundle, BundleError> {
    X509Bundle::load(Ca::with(&PKCS_ED25519, adjust).stored(), NOW)
}

#[test]
fn a_root_with_path_length_0_is_refused() {
    let of_root = |length| {
        move |index: usize, params: &mut CertificateParams| {
            if index == 0 {
                params.is_ca = IsCa::Ca(Constrained(length));
            }
        }
    };
    let refused = load(of_root(0)).unwrap_err();
    assert_eq!(refused, BundleError::PathLength { role: "root", allowed: 0, found: 1 });
    assert!(refused.to_string().contains("path length constraint 0"), "{refused}");
    load(of_root(1)).unwrap();
}

#[test]
fn an_issuer_with_path_length_0_is_accepted() {
    load(|index, params| {
        if index == 1 {
            params.is_ca = IsCa::Ca(Constrained(0));
        }
    })
    .unwrap();
}

#[test]
fn certificates_that_may_not_sign_are_refused() {
    for (authority, role) in [(0, "root"), (1, "intermediate")] {
        for is_ca in [IsCa::ExplicitNoCa, IsCa::NoCa] {
            let refused = load(|index, params| {
                if index == authority {
                    params.is_ca = is_ca;
                }
            });
            assert_eq!(refused.unwrap_err(), BundleError::NotAnAuthority { role });
        }
        let refused = load(|index, params| {
            if index == authority {
                params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            }
        });
        assert_eq!(refused.unwrap_err(), BundleError::NotAnAuthority { role });
    }
}

/// The API server checks this for the certificates of the webhooks, in the whole chain.
#[test]
fn authorities_whose_purposes_exclude_tls_servers_are_refused() {
    use ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
    for authority in [0, 1] {
        let load_for = |purposes: &[ExtendedKeyUsagePurpose]| {
            load(|index, params| {
                if index == authority {
                    params.extended_key_usages = purposes.to_vec();
                }
            })
        };
        assert_eq!(load_for(&[ClientAuth]).unwrap_err(), BundleError::Purpose, "{authority}");
        load_for(&[ClientAuth, ServerAuth]).unwrap();
        load_for(&[Any]).unwrap();
    }
}

/// `openssl ecparam -genkey` and `openssl genrsa -traditional` write them.
#[test]
fn issuer_keys_in_the_traditional_formats_are_read() {
    for (algorithm, tag) in [
        (&PKCS_ECDSA_P256_SHA256, "EC PRIVATE KEY"),
        (&PKCS_ECDSA_P384_SHA384, "EC PRIVATE KEY"),
        (&PKCS_RSA_SHA256, "RSA PRIVATE KEY"),
    ] {
        let mut stored = Ca::new(algorithm).stored();
        let pkcs8 = pem::parse(&stored.key).unwrap();
        let traditional = yasna::parse_der(pkcs8.contents(), |reader| {
            reader.read_sequence(|fields| {
                fields.next().read_i64()?;
                fields.next().read_der()?;
                fields.next().read_bytes()
            })
        });
        stored.key = pem_block(tag, traditional.unwrap()).into_bytes();
        X509Bundle::load(stored, NOW).unwrap();
    }
}

/// The issuer was signed once, and both roots verify it.
#[test]
fn a_root_that_was_renewed_with_its_key_prolongs_the_ca() {
    let ca = Ca::with(&PKCS_ED25519, |index, params| {
        if index == 0 {
            params.not_after = date_time_ymd(2027, 6, 1);
        }
    });
    let mut renewed = authority("root.example");
    renewed.not_after = date_time_ymd(2035, 1, 1);
    let renewed = renewed.self_signed(ca.root.key()).unwrap().pem();
    for anchors in [format!("{}{renewed}", ca.root_pem), format!("{renewed}{}", ca.root_pem)] {
        let stored = StoredX509 { anchors: anchors.into_bytes(), ..ca.stored() };
        for now in [NOW, date_time_ymd(2030, 1, 1).unix_timestamp()] {
            let bundle = X509Bundle::load(stored.clone(), now).unwrap();
            assert_eq!(bundle.chain_not_after(), date_time_ymd(2035, 1, 1).unix_timestamp());
        }
    }
}

#[test]
fn an_expired_root_may_stay_beside_the_valid_one() {
    let expired = Ca::with(&PKCS_ED25519, |_, params| params.not_after = date_time_ymd(2020, 1, 1));
    let mut stored = Ca::new(&PKCS_ED25519).stored();
    stored.anchors = [expired.root_pem.as_bytes(), &stored.anchors].concat();
    X509Bundle::load(stored, NOW).unwrap();
    assert_eq!(X509Bundle::load(expired.stored(), NOW).unwrap_err(), BundleError::Expired);
}

/// Active Directory gives its CAs such names. If the last assertion fails, rcgen can keep them, and `core/issuance/signer.rs` can
/// go.
#[test]
fn a_leaf_repeats_an_issuer_name_that_rcgen_would_change() {
    // rcgen cannot create such a name either, so the second of these types is made equal to the first afterwards.
    let ca = Ca::with(&PKCS_ED25519, |_, params| {
        params.distinguished_name.push(DnType::from_oid(&[0, 9, 2342, 19_200_300, 100, 1, 25]), "com");
        params.distinguished_name.push(DnType::from_oid(&[0, 9, 2342, 19_200_300, 100, 1, 26]), "example");
    });
    let mut issuer = pem::parse(&ca.chain_pem).unwrap().into_contents();
    let in_subject = issuer.windows(4).rposition(|bytes| bytes == [0x2c, 100, 1, 26]).unwrap();
    issuer[in_subject + 3] = 25;
    let signed = X509Certificate::from_der(&issuer).unwrap().1.tbs_certificate.as_ref().to_vec();
    let signature = ca.root.key().sign(&signed).unwrap();
    issuer.truncate(issuer.len() - signature.len());
    issuer.extend(signature);
    let subject = X509Certificate::from_der(&issuer).unwrap().1.subject().to_string();
    assert_eq!(subject, "O=issuer.example, DC=com, DC=example");

    let stored = StoredX509 { chain: pem_block("CERTIFICATE", issuer.clone()).into_bytes(), ..ca.stored() };
    let bundle = X509Bundle::load(stored, NOW).unwrap();
    // The verifier compares the names byte by byte.
    sign_and_verify(&bundle, &CLUSTER_SENTRY.parse().unwrap(), NOW).unwrap();

    let of_rcgen = Issuer::from_ca_cert_der(&issuer.into(), bundle.key()).unwrap();
    let leaf = CertificateParams::default().signed_by(bundle.key(), &of_rcgen).unwrap();
    assert_eq!(X509Certificate::from_der(leaf.der()).unwrap().1.issuer().to_string(), "O=issuer.example, DC=example");
}

#[test]
fn issuers_with_every_type_of_key_sign_leaves_that_verify() {
    let curves = [&PKCS_ECDSA_P256_SHA256, &PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ECDSA_P521_SHA512];
    for algorithm in curves.into_iter().chain([&PKCS_ED25519, &PKCS_RSA_SHA256]) {
        let bundle = X509Bundle::load(Ca::new(algorithm).stored(), NOW).unwrap();
        assert_eq!(sign_and_verify(&bundle, &CLUSTER_SENTRY.parse().unwrap(), NOW), Ok(()), "{algorithm:?}");
    }
}

const REFUSED: &str = "the control plane would refuse its certificates";

/// An issuer that peers refuse for something that the bundle's own checks do not know.
fn with_odd_issuer(change: impl Fn(&mut CertificateParams)) -> StoredX509 {
    let ca = Ca::with(&PKCS_ED25519, |index, params| {
        if index == 1 {
            change(params);
        }
    });
    X509Bundle::load(ca.stored(), NOW).unwrap();
    ca.stored()
}

fn with_unknown_extension() -> StoredX509 {
    with_odd_issuer(|params| {
        let mut extension = CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 99_999, 1], vec![5, 0]);
        extension.set_criticality(true);
        params.custom_extensions = vec![extension];
    })
}

#[tokio::test]
async fn a_ca_whose_certificates_do_not_verify_ends_the_start_whatever_the_reason() {
    let with_constraints = with_odd_issuer(|params| {
        let permitted_subtrees = vec![GeneralSubtree::DirectoryName(params.distinguished_name.clone())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    });
    for stored in [with_unknown_extension(), with_constraints] {
        let (status, log) = Start::standalone().bundle(&stored).ended().await;
        assert_eq!(status.code(), Some(1), "{log}");
        assert!(log.contains(REFUSED), "{log}");
    }
}

#[tokio::test]
async fn a_running_replica_never_uses_a_ca_whose_certificates_do_not_verify() {
    let api = Api::start().await;
    let _sentry = api.sentry().ready().await;
    let published = api.value("configmaps", "ca.crt");
    let StoredX509 { anchors, chain, key } = with_unknown_extension();
    api.edit("secrets", |object| {
        let [anchors, chain, key] = [&anchors, &chain, &key].map(|value| STANDARD.encode(value));
        object["data"] = json!({"ca.crt": anchors, "issuer.crt": chain, "issuer.key": key});
    });
    let is_told = || async {
        let events = api.events();
        events.iter().any(|event| event["message"].to_string().contains(REFUSED)).then_some(())
    };
    testkit::wait_until("an Event gives the reason", Duration::from_secs(30), is_told).await;
    assert_eq!(api.value("configmaps", "ca.crt"), published);
}

/// The certificate with an RSASSA-PSS signature of `key`.
fn signed_with_pss(der: &[u8], key: &KeyPair, hash: &'static signature::RsaSignatureEncoding, id: &[u8]) -> Vec<u8> {
    let algorithm = yasna::construct_der(|writer| writer.write_sequence(|fields| fields.next().write_der(id)));
    let (_, parsed) = X509Certificate::from_der(der).unwrap();
    let (_, signed) = x509_parser::asn1_rs::Any::from_der(parsed.tbs_certificate.as_ref()).unwrap();
    let pkcs1 = yasna::construct_der(|writer| {
        writer.write_sequence(|fields| fields.next().write_der(alg_id::RSA_PKCS1_SHA256.as_ref()));
    });
    let start = signed.data.windows(pkcs1.len()).position(|window| window == pkcs1).unwrap();
    let content = [&signed.data[..start], &algorithm, &signed.data[start + pkcs1.len()..]].concat();
    let signed = yasna::construct_der(|writer| writer.write_sequence(|fields| fields.next().write_der(&content)));
    let pair = rsa::KeyPair::from_pkcs8(&key.serialize_der()).unwrap();
    let mut bytes = vec![0; pair.public_modulus_len()];
    pair.sign(hash, &SystemRandom::new(), &signed, &mut bytes).unwrap();
    yasna::construct_der(|writer| {
        writer.write_sequence(|fields| {
            fields.next().write_der(&signed);
            fields.next().write_der(&algorithm);
            fields.next().write_bitvec_bytes(&bytes, bytes.len() * 8);
        });
    })
}

/// Root and issuer, both signed by the root's key with RSASSA-PSS.
fn pss_authorities(hash: &'static signature::RsaSignatureEncoding, id: &[u8]) -> StoredX509 {
    let key = KeyPair::generate_for(&PKCS_RSA_SHA256).unwrap();
    let root = authority("root.example").self_signed(&key).unwrap();
    let root_pem = pem_block("CERTIFICATE", signed_with_pss(root.der(), &key, hash, id));
    let root = Issuer::new(authority("root.example"), key);
    let issuer_key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let issuer = authority("issuer.example").signed_by(&issuer_key, &root).unwrap();
    StoredX509 {
        anchors: root_pem.into_bytes(),
        chain: pem_block("CERTIFICATE", signed_with_pss(issuer.der(), root.key(), hash, id)).into_bytes(),
        key: issuer_key.serialize_pem().into_bytes(),
    }
}

#[tokio::test]
async fn authorities_signed_with_rsassa_pss_are_accepted_here_and_by_peers() {
    let rows = [
        (&signature::RSA_PSS_SHA256, alg_id::RSA_PSS_SHA256),
        (&signature::RSA_PSS_SHA384, alg_id::RSA_PSS_SHA384),
        (&signature::RSA_PSS_SHA512, alg_id::RSA_PSS_SHA512),
    ];
    for (hash, id) in rows {
        let sentry = Start::standalone().bundle(&pss_authorities(hash, id.as_ref())).ready().await;
        // The client connects only if it can verify the chain of sentry's own certificate.
        sentry.sign(request("app", "ns")).await.unwrap();
    }
}

#[test]
fn rsassa_pss_with_a_salt_of_another_length_is_refused_by_name() {
    let mut id = alg_id::RSA_PSS_SHA256.as_ref().to_vec();
    *id.last_mut().unwrap() = 20;
    let refused = X509Bundle::load(pss_authorities(&signature::RSA_PSS_SHA256, &id), NOW).unwrap_err();
    assert_eq!(refused, BundleError::NotSelfSigned(KeyError::PssParameters));
}

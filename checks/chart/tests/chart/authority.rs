//! The Secret with the certificate authority: names of its keys, a Secret that another tool manages, and an issuer
//! from an external authority.

use serde_json::{Value, json};

use crate::render::{arguments, container, object, pod, refusal, render, variable};

const NAMES: &str = "global.issuerFilenames.ca=root.pem,global.issuerFilenames.cert=tls.crt,\
                     global.issuerFilenames.key=tls.key";

#[test]
fn a_secret_that_somebody_else_keeps_is_not_rendered() {
    let external = "dapr_sentry.tls.external=true";
    let objects = render(&["--set", external]);
    assert!(objects.keys().all(|(kind, _, _)| kind != "Secret"));
    // Sentry copies the trust anchors there, and may not create it.
    assert_eq!(object(&objects, "ConfigMap", "dapr-trust-bundle")["data"], Value::Null);
    let message = refusal(&["--set", external, "--set", "dapr_sentry.tls.root.certPEM=x"]);
    assert!(message.contains("the certificate authority is managed outside of this chart"), "{message}");
}

#[test]
fn everybody_reads_the_trust_anchors_where_sentry_puts_them() {
    let objects = render(&["--set", NAMES]);
    let file = "/var/run/secrets/dapr.io/tls/root.pem";
    assert_eq!(variable(container(&objects, "dapr-sidecar-injector"), "DAPR_TRUST_ANCHORS_FILE"), Some(file));
    assert!(arguments(container(&objects, "dapr-operator")).contains(&file.to_owned()));
    for set in ["dapr-placement-server", "dapr-scheduler-server"] {
        assert!(arguments(container(&objects, set)).contains(&format!("--trust-anchors-file={file}")), "{set}");
    }
}

#[test]
fn an_authority_from_values_has_the_names_that_sentry_reads() {
    let pems = "dapr_sentry.tls.root.certPEM=R,dapr_sentry.tls.issuer.certPEM=I,dapr_sentry.tls.issuer.keyPEM=K";
    let objects = render(&["--set", NAMES, "--set", pems]);
    let secret = &object(&objects, "Secret", "dapr-trust-bundle")["data"];
    assert_eq!(
        object(&objects, "Secret", "dapr-trust-bundle")["metadata"]["annotations"]["dapr.io/ca-in-values"],
        "true"
    );
    assert_eq!(*secret, json!({ "root.pem": "Ug==", "tls.crt": "SQ==", "tls.key": "Sw==" }));
    assert_eq!(object(&objects, "ConfigMap", "dapr-trust-bundle")["data"], json!({ "root.pem": "R" }));
}

#[test]
fn a_root_may_be_renewed_with_its_name_and_key() {
    for algorithm in [&rcgen::PKCS_ED25519, &rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_RSA_SHA256] {
        let [key, other_key] = [(); 2].map(|()| rcgen::KeyPair::generate_for(algorithm).unwrap());
        let root = |name: &str, key, year| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::OrganizationName, name);
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            params.self_signed(key).unwrap().pem()
        };
        let values = |used: &str, given: &str| {
            let tls = json!({ "root": { "certPEM": given }, "issuer": { "certPEM": "i", "keyPEM": "k" } });
            format!("global.installed={},dapr_sentry.tls={tls}", json!({ "trustAnchors": used }))
        };
        let (used, other) = (root("a", &key, 2030), root("a", &other_key, 2030));
        render(&["--set-json", &values(&used, &root("a", &key, 2060).replace('\n', "\r\n"))]);
        let rotated = format!("{other}{used}");
        for (used, given) in [(&used, &other), (&used, &root("b", &key, 2030)), (&rotated, &used)] {
            assert!(refusal(&["--set-json", &values(used, given)]).contains("certPEM has the certificate"));
        }
    }
}

const ANCHORS: &str = "dapr_sentry.externalIssuer.trustAnchors=-----BEGIN CERTIFICATE-----\nQQ==\n";

#[test]
fn sentry_gets_a_token_for_openbao_and_may_reach_it_also_when_hardened() {
    for (address, ports) in [
        ("https://bao.example/", json!([443, 8200])),
        ("http://[::1]", json!([80, 8200])),
        ("https://bao:8200", json!([8200])),
    ] {
        let openbao = json!({"address": address, "pathLength": 0, "networkPeers": [{"podSelector": {}}]});
        let openbao = format!("dapr_sentry.externalIssuer.openbao={openbao}");
        let objects = render(&["--set", ANCHORS, "--set-json", &openbao, "--set", "global.hardened=true"]);
        let sentry = container(&objects, "dapr-sentry");
        assert_eq!(variable(sentry, "DAPRCP_SENTRY_OPENBAO_ADDRESS"), Some(address));
        assert_eq!(variable(sentry, "DAPRCP_SENTRY_OPENBAO_PATH_LENGTH"), Some("0"));
        assert_eq!(sentry["volumeMounts"][1]["mountPath"], "/var/run/secrets/dapr.io/openbao");
        let token = &pod(&objects, "dapr-sentry")["volumes"][1]["projected"]["sources"][0]["serviceAccountToken"];
        assert_eq!([&token["path"], &token["audience"]], ["token", "openbao"]);
        let egress = &object(&objects, "NetworkPolicy", "dapr-sentry")["spec"]["egress"][2];
        let allowed: Value = egress["ports"].as_array().unwrap().iter().map(|port| port["port"].clone()).collect();
        assert_eq!((allowed, &egress["to"]), (ports, &json!([{"podSelector": {}}])));
    }
}

#[test]
fn an_external_issuer_needs_its_root_and_no_authority_in_the_values() {
    let address = "dapr_sentry.externalIssuer.openbao.address=https://bao";
    let pems = "dapr_sentry.tls.root.certPEM=R,dapr_sentry.tls.issuer.certPEM=I,dapr_sentry.tls.issuer.keyPEM=K";
    for (values, why) in [
        (&[address][..], "must have the PEM of its root"),
        (&[address, &format!("{ANCHORS}-----BEGIN EC PRIVATE KEY-----")][..], "trustAnchors has a private key"),
        (&[address, ANCHORS, "dapr_sentry.externalIssuer.certManager.issuerRef.name=root"], "set one of them"),
        (&[ANCHORS], "names no authority"),
        (&[address, ANCHORS, pems], "each upgrade would restore"),
        (&[address, ANCHORS, "dapr_sentry.mode=standalone"], "cannot write the Secret"),
    ] {
        let message = refusal(&["--set", &values.join(",")]);
        assert!(message.contains(why), "{message}");
    }
}

//! What `helm uninstall` leaves, and what the next installation does with it.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::render::{Objects, chart_folder, object, render};

const BUNDLE: &str = "dapr-trust-bundle";

fn certificate(expiry: i32) -> String {
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(expiry, 2, 3);
    params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()
}

fn authority(root: &str, issuer: &str) -> String {
    let tls = json!({ "root": { "certPEM": root }, "issuer": { "certPEM": issuer, "keyPEM": "key" } });
    format!("--set-json=dapr_sentry.tls={tls}")
}

/// The objects that Helm keeps of a release with these flags, after sentry has stored these certificates.
fn left(flags: &[&str], root: &str, issuer: &str) -> Objects {
    let mut objects = render(flags);
    objects.retain(|_, object| object["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep");
    for object in objects.values_mut() {
        object["metadata"]["annotations"]["meta.helm.sh/release-name"] = "dapr".into();
        if object["kind"] == "Secret" {
            let bytes = |text: &str| k8s_openapi::ByteString(text.into());
            object["data"] = json!({ "ca.crt": bytes(root), "issuer.crt": bytes(issuer), "issuer.key": bytes("key") });
        }
    }
    objects
}

/// Panics unless the installation is refused for this reason, with the command that the manual gives.
fn assert_refused(left: &Objects, flags: &[&str], reason: &str) {
    let message = Cluster::with(left.values()).refusal(flags);
    let command = message.lines().find_map(|line| line.find("kubectl delete").map(|start| &line[start..]));
    let manual = std::fs::read_to_string(chart_folder().join("../../docs/install.md")).unwrap();
    assert!(message.contains(reason) && command.is_some_and(|it| manual.contains(it)), "{reason}: {message}");
}

#[test]
fn the_authority_is_kept_and_the_same_values_install_again() {
    let (valid, domain) = (certificate(2060), "--set=dapr_sentry.trustDomain=corp.example");
    let left = left(&[domain], &format!("{}{valid}", certificate(2020)), &valid);
    for kind in ["Secret", "ConfigMap"] {
        object(&left, kind, BUNDLE);
    }
    assert_eq!(Cluster::with(left.values()).render(&[domain]), render(&[domain]));
}

#[test]
fn values_that_conflict_with_the_leftovers_are_refused() {
    let valid = certificate(2049);
    let mut left = left(&[], &valid, &valid);
    assert_refused(&left, &["--set=dapr_sentry.trustDomain=corp.example"], "has cluster.local");
    assert_refused(&left, &["--set=global.mtls.enabled=false"], "global.mtls.enabled is false");
    assert_refused(&left, &[&authority(&certificate(2049), "i")], "certPEM has the certificate");
    for object in left.values_mut() {
        object["metadata"]["annotations"]["meta.helm.sh/release-name"] = "former".into();
    }
    assert_refused(&left, &[], "belongs to release former");
}

#[test]
fn an_expired_leftover_is_refused_unless_the_values_renew_it() {
    let (valid, expired) = (certificate(2049), certificate(2021));
    for (root, issuer) in [(&valid, &expired), (&expired, &valid)] {
        assert_refused(&left(&[], root, issuer), &[], "expired on 2021-02-03");
    }
    Cluster::with(left(&[], &valid, &expired).values()).render(&[&authority(&valid, &valid)]);
}

/// With server-side apply, Helm deletes the fields that it wrote and no longer renders.
#[test]
fn an_authority_from_the_former_values_is_left_alone() {
    let valid = certificate(2049);
    let values = authority(&valid, &valid);
    let cluster = Cluster::with(left(&[&values], &valid, &valid).values());
    assert!(cluster.render(&[]).keys().all(|(kind, ..)| kind != "Secret"));
    assert_ne!(object(&cluster.render(&[&values]), "Secret", BUNDLE)["data"], Value::Null);
}

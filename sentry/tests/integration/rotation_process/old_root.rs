//! Who keeps the old root, and what the metrics say about its end.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use time::OffsetDateTime;

use super::*;
use crate::support::{Ca, authority};

const DAY: f64 = 86400.0;

/// A CA with sentry's name that has two days left.
fn ending() -> Ca {
    Ca::with(&rcgen::PKCS_ECDSA_P256_SHA256, |which, params| {
        params.not_after = OffsetDateTime::now_utc() + time::Duration::days(2);
        if which == 1 {
            params.distinguished_name = authority(CLUSTER_SENTRY).distinguished_name;
        }
    })
}

async fn api_with(ca: &Ca) -> Api {
    let api = Api::start().await;
    let [root, chain, key] = [&ca.root_pem, &ca.chain_pem, &ca.issuer_key_pem].map(|pem| BASE64_STANDARD.encode(pem));
    api.edit("secrets", |secret| secret["data"] = json!({"ca.crt": root, "issuer.crt": chain, "issuer.key": key}));
    api
}

async fn until_days_left(sentry: &Sentry, days: std::ops::Range<f64>) {
    for name in ["dapr_sentry_root_expiry_seconds", "dapr_sentry_issuer_expiry_seconds"] {
        let shown = || async { sentry.metric(name).await.filter(|left| days.contains(&(left / DAY))) };
        testkit::wait_until(&format!("{name} is {days:?} days"), PATIENCE, shown).await;
    }
}

#[tokio::test]
async fn the_metrics_show_the_end_of_the_old_ca_while_a_pod_needs_it() {
    let ca = ending();
    let api = api_with(&ca).await;
    put_pod(&api, "p", "Running", ca.root_pem.as_bytes());
    let sentry = start(&api).ready().await;
    let signs =
        || async { sentry.metric(r#"dapr_sentry_root_rotation_phase{phase="sign"}"#).await.filter(|n| *n > 0.5) };
    testkit::wait_until("the new issuer signs", PATIENCE, signs).await;
    until_days_left(&sentry, 1.0..2.1).await;
    put_pod(&api, "p", "Running", &anchors(&api));
    until_days_left(&sentry, 366.0..368.0).await;
}

#[tokio::test]
async fn the_metrics_show_the_end_of_a_root_that_was_renewed_with_its_key_but_no_forged_one() {
    let ca = Ca::new(&rcgen::PKCS_ED25519);
    let api = api_with(&ca).await;
    for (days, signer) in [(5, &ca.root), (1, &Ca::new(&rcgen::PKCS_ED25519).root)] {
        let mut params = authority("root.example");
        params.not_after = OffsetDateTime::now_utc() + time::Duration::days(days);
        let root = params.signed_by(ca.root.key(), signer).unwrap().pem();
        put_pod(&api, &format!("p{days}"), "Running", root.as_bytes());
    }
    until_days_left(&start(&api).ready().await, 4.0..5.1).await;
}

#[tokio::test]
async fn a_ca_that_was_copied_into_helm_values_is_not_rotated_unasked() {
    let ca = ending();
    let api = api_with(&ca).await;
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-in-values": "true"}));
    let _sentry = start(&api).ready().await;
    until("sentry has decided", || !reasons(&api).is_empty()).await;
    assert_eq!(reasons(&api), ["RootRotationNeedsAction"]);
    assert_eq!(api.value("secrets", "ca.crt").unwrap(), ca.root_pem.as_bytes());
}

#[tokio::test]
async fn signed_workflows_keep_the_old_root_until_it_is_retired() {
    let api = Api::start().await;
    api.configuration("daprsystem", NAMESPACE, &json!({"mtls": {"workloadCertTTL": "1s", "allowedClockSkew": "1s"}}));
    for (name, enabled) in [("signed", true), ("unsigned", false)] {
        api.configuration(name, "shop", &json!({"features": [{"name": "WorkflowHistorySigning", "enabled": enabled}]}));
    }
    let _sentry = start(&api).ready().await;
    let old = anchors(&api);
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    let names_it = |event: &Value| event["message"].as_str().unwrap().contains("Configuration shop/signed enables");
    until("an Event says that the root stays", || api.events().iter().any(names_it)).await;
    assert!(api.value("secrets", "ca.crt").unwrap().ends_with(&old));
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "retire"}));
    until("the old root is retired", || !anchors(&api).ends_with(&old)).await;
}

//! Workflows with signed histories outlive the root under which they began.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::control_plane::helm::NAMESPACE as SYSTEM;
use cluster::options::Up;
use cluster::wait_for;
use e2e::compat::bundle::{self, Bundle};
use e2e::compat::{change_control_plane, values_file};
use e2e::trial::objects::component;
use e2e::trial::{App, Trial, with_namespace};
use quickstart::workflows;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use serde_json::json;
use time::OffsetDateTime;

e2e::tests! {
    EMPTY_CLUSTER.timed().about(&[Sentry]) => [signed_workflows_outlive_an_automatic_rotation_and_the_old_root],
}

/// The installation and the start of the workflows take the first half, and the rotation the second.
const LIFE: Duration = Duration::from_mins(4);

/// Stores a CA as an older release of upstream's sentry would have, almost a year ago.
fn store_ending_ca(trial: &Trial) -> Result<()> {
    let authority = |name: &str| {
        let (mut params, now) = (CertificateParams::default(), OffsetDateTime::now_utc());
        (params.not_before, params.not_after) = (now - time::Duration::days(365), now + LIFE);
        (params.is_ca, params.distinguished_name) =
            (IsCa::Ca(BasicConstraints::Unconstrained), DistinguishedName::new());
        params.distinguished_name.push(DnType::OrganizationName, name);
        params
    };
    let (root, key) =
        (CertifiedIssuer::self_signed(authority("cluster.local"), KeyPair::generate()?)?, KeyPair::generate()?);
    let issuer = authority("spiffe://cluster.local/ns/dapr-system/dapr-sentry").signed_by(&key, &root)?;
    let objects = values_file(&json!({ "apiVersion": "v1", "kind": "List", "items": [
        { "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": SYSTEM } },
        {
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "dapr-trust-bundle", "namespace": SYSTEM },
            "stringData": { "ca.crt": root.pem(), "issuer.crt": issuer.pem(), "issuer.key": key.serialize_pem() },
        },
    ] }))?;
    trial
        .cluster
        .kubectl(&["apply", "--field-manager=sentry", "--filename", &objects.path().to_string_lossy()])
        .map(drop)
}

async fn install() -> Result<()> {
    let before = format!("{}s", LIFE.as_secs() / 2);
    let variables =
        json!({ "DAPRCP_SENTRY_ROOT_ROTATION_BEFORE": before, "DAPRCP_SENTRY_ROOT_ROTATION_SETTLE": "10s" });
    let values = values_file(&json!({
        "global": { "mtls": { "workloadCertTTL": "60s", "allowedClockSkew": "10s" } },
        "dapr_sentry": { "tls": { "external": true }, "extraEnvVars": variables },
    }))?;
    change_control_plane(Up { values: vec![values.path().to_owned()], ..Up::default() }).await
}

/// Waits for a phase, and replaces the pod of the app until it has the anchors of that phase.
async fn restart_in(trial: &Trial, app: &App, phase: Option<&str>) -> Result<Bundle> {
    let in_phase = async || Ok(Some(Bundle::read(&trial.access).await?).filter(|bundle| bundle.phase() == phase));
    let bundle = wait_for(&format!("the phase is {phase:?}"), LIFE, in_phase).await?;
    wait_for("the app has the current anchors", LIFE, async || {
        trial.cluster.kubectl(&["delete", "pods", "--all", "--namespace", trial.namespace])?;
        trial.ready(app).await?;
        let pods = trial.access.pods(trial.namespace, &app.id).await?;
        Ok(pods.first().and_then(bundle::anchors_of).filter(|anchors| *anchors == bundle.anchors))
    })
    .await?;
    Ok(bundle)
}

async fn signed_workflows_outlive_an_automatic_rotation_and_the_old_root() -> Result<()> {
    with_namespace("signed", async |trial| {
        let Trial { access, namespace, .. } = trial;
        store_ending_ca(trial)?;
        install().await?;
        trial.wait_for_injection().await?;
        let features = json!([{ "name": "WorkflowHistorySigning", "enabled": true }]);
        trial.apply_dapr("Configuration", "signed", json!({ "spec": { "features": features } })).await?;
        let password = trial.cluster.credentials()?.valkey_password;
        let store = [("redisHost", "valkey.cache.svc:6379"), ("redisPassword", &password), ("actorStateStore", "true")];
        let store = store.map(|(name, value)| json!({ "name": name, "value": value }));
        trial.apply_dapr("Component", "store", component("state.redis", json!(store))).await?;
        let app = App::new("payment-service").running("payment-service").configured("signed");
        trial.deploy(&app).await?;
        // The store may have those of an earlier run.
        let [finished, running] = ["finished", "running"].map(|name| format!("{name}-{}", rand::random::<u32>()));
        workflows::begin(access, namespace, &finished).await?;
        workflows::end(access, namespace, &finished).await?;
        workflows::begin(access, namespace, &running).await?;
        let old = Bundle::read(access).await?;
        ensure!(old.chain.len() == 1, "the new issuer signed before the workflows began");

        restart_in(trial, &app, Some("sign")).await?;
        let new = restart_in(trial, &app, None).await?;
        ensure!(new.chain.len() == 1 && new.chain != old.chain, "the rotation was abandoned");
        workflows::end(access, namespace, &running).await?;
        workflows::completed(access, namespace, &finished).await
    })
    .await
}

//! With the default guard, no pod that asks for a sidecar starts without one because the injector is away, and no pod is
//! refused while the injector runs.

use std::time::Duration;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster::manifests::apply;
use cluster::pods::has_sidecar;
use cluster::wait_for;
use e2e::compat::{INJECTOR, replicas, scale};
use e2e::trial::{App, Trial, with_namespace};
use programs::cache::Cache;
use programs::images::Image;
use programs::samples::{self, ANNOTATOR};
use quickstart::applications::probe_pod;
use serde_json::json;

e2e::tests! {
    WHOLE_CONTROL_PLANE.short() => [pods_wait_for_the_injector_instead_of_starting_without_a_sidecar],
    OWN_NAMESPACE.short() => [a_pod_that_a_later_webhook_annotates_gets_its_sidecar],
}

const TIMEOUT: Duration = Duration::from_mins(2);

async fn pods_wait_for_the_injector_instead_of_starting_without_a_sidecar() -> Result<()> {
    with_namespace("guarded", async |trial| {
        let (cluster, app) = (&trial.cluster, App::new("patient"));
        let replicas = replicas(cluster, INJECTOR)?;
        scale(cluster, INJECTOR, 0)?;
        trial.refuses_annotated_pods().await?;
        trial.keeps_waiting(&app).await?;
        scale(cluster, INJECTOR, replicas)?;
        trial.ready(&app).await.map(drop)
    })
    .await
}

/// Starts a webhook for the pods with the label `late`. The API server calls it after the injector's first one.
async fn start_annotator(trial: &Trial) -> Result<()> {
    let program = samples::build(&Cache::of_user()?)?.join(ANNOTATOR);
    trial.cluster.load_image(&Image::of_program(
        &format!("localhost/fuse/{ANNOTATOR}:latest"),
        ANNOTATOR,
        &program,
    )?)?;
    let own = rcgen::generate_simple_self_signed([format!("{ANNOTATOR}.{}.svc", trial.namespace)])?;
    let app = App::new(ANNOTATOR).running(ANNOTATOR).annotated("dapr.io/enabled", "false");
    let app = app.with_env("TLS_CERT", &own.cert.pem()).with_env("TLS_KEY", &own.signing_key.serialize_pem());
    trial.apply(app.deployment()).await?;
    let spec = json!({ "selector": { "app": ANNOTATOR }, "ports": [{ "port": 443, "targetPort": 8443 }] });
    trial
        .apply(json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": ANNOTATOR }, "spec": spec }))
        .await?;
    let service = json!({ "namespace": trial.namespace, "name": ANNOTATOR });
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": { "name": "zzz-annotator", "labels": { cluster::reset::OF_A_TEST: "" } },
        "webhooks": [{
            "name": "annotator.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": { "service": service, "caBundle": BASE64_STANDARD.encode(own.cert.pem()) },
            "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] }],
            "objectSelector": { "matchLabels": { "late": "" } },
        }],
    });
    apply(&trial.access, configuration).await
}

async fn a_pod_that_a_later_webhook_annotates_gets_its_sidecar() -> Result<()> {
    with_namespace("annotated-late", async |trial| {
        start_annotator(trial).await?;
        let mut pod = probe_pod("late");
        pod["metadata"]["annotations"] = json!({ "dapr.io/app-id": "late" });
        pod["metadata"]["labels"] = json!({ "late": "" });
        wait_for("the pod gets its sidecar", TIMEOUT, async || {
            ensure!(has_sidecar(&trial.dry_run_pod(&pod).await?), "it is created without one");
            Ok(Some(()))
        })
        .await
    })
    .await
}

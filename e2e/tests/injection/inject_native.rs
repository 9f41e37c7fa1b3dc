//! Native sidecars in real pods answer containers that start later, find components that start earlier, and let a Job
//! end.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::wait_for;
use e2e::trial::script::{CALL_SIDECAR, script};
use e2e::trial::{App, Trial, with_namespace};
use k8s_openapi::api::batch::v1::Job;
use kube::api::Api;
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.short() => [a_native_sidecar_serves_whoever_starts_after_it_and_lets_a_job_end],
}

const ENDS: Duration = Duration::from_mins(2);

fn native(id: &str) -> App {
    App::new(id).annotated("dapr.io/enable-native-sidecar", "true")
}

/// The app calls its sidecar before anything else. If the call fails, the pod fails.
async fn a_job_ends(trial: &Trial) -> Result<()> {
    let name = "nightly";
    let mut template = native(name).deployment()["spec"]["template"].take();
    template["spec"]["restartPolicy"] = "Never".into();
    template["spec"]["containers"] = json!([script("app", CALL_SIDECAR)]);
    let spec = json!({ "backoffLimit": 0, "template": template });
    trial.apply(json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": { "name": name }, "spec": spec })).await?;
    let jobs = Api::<Job>::namespaced(trial.access.client(), trial.namespace);
    let status = wait_for("the Job ends", ENDS, async || {
        let status = jobs.get(name).await?.status.unwrap_or_default();
        let has_ended = [status.succeeded, status.failed].iter().flatten().any(|pods| *pods > 0);
        ensure!(has_ended, "its status is {}", json!(status));
        Ok(Some(status))
    })
    .await?;
    ensure!(status.succeeded == Some(1), "the sidecar did not answer the app: {}", json!(status));
    Ok(())
}

/// The app calls its sidecar before it listens on its port, for which the sidecar waits.
async fn an_app_is_answered_at_its_start(trial: &Trial) -> Result<()> {
    let app = native("eager").annotated("dapr.io/app-port", "8080").annotated("dapr.io/app-protocol", "grpc");
    let mut deployment = app.deployment();
    let calls_and_serves = format!("{CALL_SIDECAR} && exec /order-service");
    deployment["spec"]["template"]["spec"]["containers"] = json!([script("app", &calls_and_serves)]);
    trial.apply(deployment).await?;
    for sidecar in trial.ready(&app).await? {
        let restarts = sidecar.restarts().await?;
        ensure!(restarts == 0, "{restarts} containers ended: a call was refused, or the sidecar exited");
    }
    Ok(())
}

/// A container that creates a file in the folder for sockets of components. daprd checks this folder once, at its
/// start, and warns about files that are not sockets.
fn component() -> Value {
    let mut container = script("ledger", ": > $DAPR_COMPONENTS_SOCKETS_FOLDER/ledger.sock && exec /order-service");
    container["env"] = json!([{ "name": "LISTEN", "value": "127.0.0.1:9999" }]);
    let has_put = json!(["/bash", "-c", "[[ -e $DAPR_COMPONENTS_SOCKETS_FOLDER/ledger.sock ]]"]);
    container["startupProbe"] = json!({ "exec": { "command": has_put }, "periodSeconds": 1, "failureThreshold": 60 });
    container
}

async fn components_are_found(trial: &Trial) -> Result<()> {
    trial.declare_container("ledger", &component()).await?;
    let app = native("accountant")
        .annotated("dapr.io/inject-pluggable-components", "true")
        .annotated("dapr.io/pluggable-components-sockets-folder", "/socks");
    for sidecar in trial.deploy(&app).await? {
        let found = sidecar.logged("could not use socket for file /socks/ledger.sock").await?;
        ensure!(found == 1, "daprd did not look into the folder, or too early:\n{}", sidecar.log().await?);
    }
    Ok(())
}

async fn a_native_sidecar_serves_whoever_starts_after_it_and_lets_a_job_end() -> Result<()> {
    with_namespace("native", async |trial| {
        trial.load_script_image()?;
        tokio::try_join!(a_job_ends(trial), an_app_is_answered_at_its_start(trial), components_are_found(trial))?;
        Ok(())
    })
    .await
}

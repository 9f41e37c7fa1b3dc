//! Values of the chart for the injector change real pods.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::access::{Access, Answer};
use cluster::control_plane::NAMESPACE;
use cluster::pods::has_sidecar;
use cluster::wait_for;
use e2e::trial::script::{CALL_SIDECAR, script};
use e2e::trial::{App, Trial, with_namespace};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use quickstart::applications::probe_pod;
use serde_json::{Value, json};

e2e::tests! {
    WHOLE_CONTROL_PLANE.values(values).about(&[Injector]) => [values_for_sidecars_take_effect_in_real_pods],
}

const INJECTOR: &str = "app=dapr-sidecar-injector";
/// A pod that stops answers for up to 20 s.
const REPLACED: Duration = Duration::from_mins(1);
const TAKES_EFFECT: Duration = Duration::from_secs(20);

fn values() -> Value {
    json!({ "dapr": { "dapr_sidecar_injector": {
        "advice": "deny",
        "nativeSidecar": true,
        "nativeSidecarFirst": true,
        "sidecarDropALLCapabilities": true,
        "annotationDefaults": { "dapr.io/sidecar-seccomp-profile-type": "RuntimeDefault" },
    } } })
}

/// Waits until no injector with the former values answers.
async fn only_new_ones_are_left(access: &Access) -> Result<()> {
    let pods = Api::<Pod>::namespaced(access.client(), NAMESPACE);
    wait_for("the former pods of the injector are gone", REPLACED, async || {
        let all = pods.list(&ListParams::default().labels(INJECTOR)).await?;
        Ok(all.iter().all(|pod| pod.metadata.deletion_timestamp.is_none()).then_some(()))
    })
    .await
}

async fn an_init_container_can_call_the_sidecar(trial: &Trial) -> Result<()> {
    trial.load_script_image()?;
    let app = App::new("migrating");
    let mut deployment = app.deployment();
    deployment["spec"]["template"]["spec"]["initContainers"] = json!([script("migrate", CALL_SIDECAR)]);
    trial.apply(deployment).await?;
    for sidecar in trial.ready(&app).await? {
        ensure!(sidecar.restarts().await? == 0, "the sidecar did not answer the init container");
    }
    Ok(())
}

async fn try_workload(trial: &Trial, app: &App) -> Result<Answer> {
    let deployments = format!("/apis/apps/v1/namespaces/{}/deployments?dryRun=All", trial.namespace);
    trial.access.raw("POST", &deployments, &[], Some(&app.deployment())).await
}

async fn a_workload_whose_pods_would_lack_a_sidecar_is_refused(trial: &Trial) -> Result<()> {
    let refused = try_workload(trial, &App::new("wrong").annotated("dapr.io/enabled", "yes")).await?;
    let is_refused = refused.status == 400 && refused.body.contains("no sidecar is injected");
    ensure!(is_refused, "{}: {}", refused.status, refused.body);
    let odd = try_workload(trial, &App::new("odd").annotated("dapr.io/app-port", "eighty")).await?;
    ensure!(odd.status == 201, "one that is merely odd was refused: {}", odd.body);
    ensure!(odd.warnings.iter().any(|warning| warning.contains("eighty")), "no fitting warning: {:?}", odd.warnings);
    let right = try_workload(trial, &App::new("right")).await?;
    ensure!(right.status == 201 && right.warnings.is_empty(), "{}: {:?}", right.status, right.warnings);
    Ok(())
}

/// The pod's own container meets the Pod Security level, so only the sidecar can violate it.
async fn sidecars_meet_the_restricted_level(trial: &Trial) -> Result<()> {
    trial.cluster.kubectl(&["label", "namespace", trial.namespace, "pod-security.kubernetes.io/enforce=restricted"])?;
    let mut pod = probe_pod("restricted");
    wait_for("the level is enforced", TAKES_EFFECT, async || {
        let answer = trial.dry_run(&pod).await?;
        Ok((answer.status == 403 && answer.body.contains("violates PodSecurity")).then_some(()))
    })
    .await?;
    pod["spec"]["containers"][0]["securityContext"] = json!({
        "allowPrivilegeEscalation": false, "runAsNonRoot": true,
        "capabilities": { "drop": ["ALL"] }, "seccompProfile": { "type": "RuntimeDefault" },
    });
    let tried = trial.dry_run_pod(&pod).await?;
    ensure!(has_sidecar(&tried), "the pod got no sidecar");
    Ok(())
}

async fn values_for_sidecars_take_effect_in_real_pods() -> Result<()> {
    only_new_ones_are_left(&Access::running().await?).await?;
    with_namespace("first", async |trial| {
        an_init_container_can_call_the_sidecar(trial).await?;
        a_workload_whose_pods_would_lack_a_sidecar_is_refused(trial).await?;
        trial.accepts_every_combination().await
    })
    .await?;
    with_namespace("restricted", async |trial| sidecars_meet_the_restricted_level(trial).await).await
}

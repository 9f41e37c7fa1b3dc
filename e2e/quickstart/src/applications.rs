//! Applies the acceptance manifests and the samples, and waits until the applications are ready.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster::access::{Access, Answer, Port};
use cluster::manifests::{apply, objects};
use cluster::pods::{describe, has_sidecar, is_ready_with_sidecar};
use cluster::wait_for;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount};
use kube::api::Api;
use programs::modules::e2e_folder;
use programs::progress::say;
use programs::samples;
use serde_json::{Value, json};
use tokio::sync::OnceCell;
use tokio::time::Instant;

pub use cluster::kind::backends::APPLICATION_NAMESPACE as NAMESPACE;

/// The applications with their number of pods.
pub const APPLICATIONS: [(&str, usize); 3] = [("order-processor", 2), ("payment-service", 1), ("order-service", 1)];
const INJECTION_TIMEOUT: Duration = Duration::from_secs(90);
const READY_TIMEOUT: Duration = Duration::from_mins(4);
const POLL: Duration = Duration::from_secs(1);
/// Creates the pods of a Deployment. The pods of kubeadm's administrator get no sidecar.
const REPLICA_SET_CONTROLLER: &str = "system:serviceaccount:kube-system:replicaset-controller";

/// The port on which the application in a pod answers.
pub fn port_of(pod: &str) -> Port<'_> {
    Port { namespace: NAMESPACE, pod, number: 8080 }
}

/// Applies the acceptance manifests and the samples, and waits until every application is ready with its sidecar.
/// `sidecar_image`: image of the sidecars, by default that of the chart.
pub async fn deploy_applications(access: &Access, sidecar_image: Option<&str>) -> Result<()> {
    deploy_applications_as(access, sidecar_image, |object| object).await
}

/// Like [`deploy_applications`], but `convert` changes each manifest, except those of the applications, before.
pub async fn deploy_applications_as(
    access: &Access,
    sidecar_image: Option<&str>,
    convert: fn(Value) -> Value,
) -> Result<()> {
    say("applying the acceptance manifests and the samples");
    let mut files = yaml_files("acceptance", |name| name != "values.yaml" && !name.starts_with("deployment-"))?;
    files.extend(yaml_files("samples/manifests", |name| !name.starts_with("30-"))?);
    for file in files {
        for object in objects(&file)? {
            apply(access, convert(object)).await.with_context(|| format!("apply {}", file.display()))?;
        }
    }
    wait_for_injection(access, NAMESPACE).await?;
    let mut applications = objects(&e2e_folder().join("samples/manifests/30-applications.yaml"))?;
    for object in objects(&e2e_folder().join("acceptance/deployment-order-service.yaml"))? {
        applications.push(complete_order_service(object)?);
    }
    let build = samples::fingerprint()?;
    for mut object in applications {
        // The tag of the images is always `latest`, so pods are only replaced if the template changes.
        let annotations = &mut object["spec"]["template"]["metadata"]["annotations"];
        annotations["samples/build"] = build.clone().into();
        if let Some(image) = sidecar_image {
            annotations["dapr.io/sidecar-image"] = image.into();
        }
        apply(access, object).await?;
    }
    wait_until_ready(access).await
}

pub(crate) fn yaml_files(folder: &str, wanted: impl Fn(&str) -> bool) -> Result<Vec<PathBuf>> {
    let folder = e2e_folder().join(folder);
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&folder).with_context(|| format!("list {}", folder.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.path().extension().is_some_and(|e| e == "yaml") && wanted(&name) {
            files.push(entry.path());
        }
    }
    files.sort();
    ensure!(!files.is_empty(), "{} has no manifests", folder.display());
    Ok(files)
}

/// Completes the Deployment in the acceptance manifests: adds the selector, matching labels, and an image that exists.
pub fn complete_order_service(mut deployment: Value) -> Result<Value> {
    let labels = json!({ "app": "order-service" });
    deployment["spec"]["selector"] = json!({ "matchLabels": labels });
    let template = &mut deployment["spec"]["template"];
    template["metadata"]["labels"] = labels;
    let container = template.pointer_mut("/spec/containers/0").context("the Deployment has no container")?;
    container["image"] = "localhost/fuse/order-service:latest".into();
    container["imagePullPolicy"] = "IfNotPresent".into();
    Ok(deployment)
}

/// A pod with annotations for a sidecar, for dry runs only.
pub fn probe_pod(name: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": NAMESPACE,
            "annotations": { "dapr.io/enabled": "true", "dapr.io/app-id": name },
        },
        "spec": { "containers": [{ "name": "app", "image": "localhost/fuse/order-service:latest" }] },
    })
}

/// Creates a pod in a dry run: the API server has the injector patch the pod, validates the result and stores nothing.
/// `user`: the user that creates the pod; by default the controller of ReplicaSets.
pub async fn create_in_dry_run(access: &Access, user: Option<&str>, pod: &Value) -> Result<Answer> {
    let namespace = pod["metadata"]["namespace"].as_str().context("the pod has no namespace")?;
    let headers = match user {
        Some(user) => vec![("Impersonate-User", user)],
        None => vec![("Impersonate-User", REPLICA_SET_CONTROLLER), ("Impersonate-Uid", controller_uid(access).await?)],
    };
    access.raw("POST", &format!("/api/v1/namespaces/{namespace}/pods?dryRun=All"), &headers, Some(pod)).await
}

/// Returns the UID of the controller of ReplicaSets, by which upstream's injector of 1.17 recognises it.
async fn controller_uid(access: &Access) -> Result<&'static str> {
    static UID: OnceCell<String> = OnceCell::const_new();
    let read = async || {
        let accounts = Api::<ServiceAccount>::namespaced(access.client(), "kube-system");
        accounts.get("replicaset-controller").await?.metadata.uid.context("the service account has no UID")
    };
    Ok(UID.get_or_try_init(read).await?)
}

/// Returns the pod in the answer to its creation.
pub fn created(answer: &Answer) -> Result<Pod> {
    ensure!(answer.status == 201, "the pod was refused with {}: {}", answer.status, answer.body);
    serde_json::from_str(&answer.body).context("the created pod cannot be read")
}

/// Creates an annotated pod in a dry run. Fails if the pod gets no sidecar.
pub async fn create_probe_pod(access: &Access, name: &str) -> Result<()> {
    create_with_sidecar(access, &probe_pod(name)).await
}

/// The same for any pod.
pub async fn create_with_sidecar(access: &Access, pod: &Value) -> Result<()> {
    let pod = created(&create_in_dry_run(access, None, pod).await?)?;
    ensure!(has_sidecar(&pod), "the pod was created without a sidecar");
    Ok(())
}

/// Waits until a new pod would get its sidecar. For this the webhook needs its CA bundle, kube-proxy its endpoints, and
/// the namespace its service account.
pub async fn wait_for_injection(access: &Access, namespace: &str) -> Result<()> {
    let mut probe = probe_pod("injection-probe");
    probe["metadata"]["namespace"] = namespace.into();
    say("waiting until the injector adds sidecars");
    wait_for("the injector adds sidecars", INJECTION_TIMEOUT, async || {
        create_with_sidecar(access, &probe).await.map(Some)
    })
    .await
    .context("look: kubectl -n dapr-system logs deploy/dapr-sidecar-injector")
}

pub async fn wait_until_ready(access: &Access) -> Result<()> {
    let deadline = Instant::now() + READY_TIMEOUT;
    let mut printed = String::new();
    loop {
        let (ready, summary) = readiness(access).await?;
        if summary != printed {
            say(format!("applications: {summary}"));
            printed.clone_from(&summary);
        }
        if ready {
            return Ok(());
        }
        if Instant::now() >= deadline {
            bail!(
                "the applications become ready: not within {READY_TIMEOUT:?}: {summary}; look: kubectl -n {NAMESPACE} describe pods"
            );
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn readiness(access: &Access) -> Result<(bool, String)> {
    let mut all = true;
    let mut words = Vec::new();
    let deployments = Api::<Deployment>::namespaced(access.client(), NAMESPACE);
    for (app, wanted) in APPLICATIONS {
        if !is_rolled_out(&deployments.get(app).await?) {
            all = false;
            words.push(format!("{app} is being rolled out"));
        }
        let pods = access.pods(NAMESPACE, app).await?;
        all &= pods.len() == wanted && pods.iter().all(is_ready_with_sidecar);
        words.extend(pods.iter().map(describe));
        if pods.len() != wanted {
            words.push(format!("{app} has {} of {wanted} pods", pods.len()));
        }
    }
    Ok((all, words.join(", ")))
}

/// Whether all pods have the current template. Right after a change the old ones are still ready.
fn is_rolled_out(deployment: &Deployment) -> bool {
    let wanted = deployment.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
    deployment.status.as_ref().is_some_and(|status| {
        status.observed_generation == deployment.metadata.generation && status.updated_replicas == Some(wanted)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deployment_is_completed_by_selector_labels_and_image() {
        let file = e2e_folder().join("acceptance/deployment-order-service.yaml");
        let given = objects(&file).unwrap().remove(0);
        let done = complete_order_service(given.clone()).unwrap();
        let annotations = "/spec/template/metadata/annotations";
        assert_eq!(done.pointer(annotations), given.pointer(annotations));
        assert!(given.pointer(annotations).is_some_and(Value::is_object));
        assert_eq!(done["spec"]["selector"]["matchLabels"], done["spec"]["template"]["metadata"]["labels"]);
        let container = &done["spec"]["template"]["spec"]["containers"][0];
        assert_eq!(container["image"], "localhost/fuse/order-service:latest");
        assert_eq!(container["ports"], given["spec"]["template"]["spec"]["containers"][0]["ports"]);
    }

    #[test]
    fn every_sample_manifest_is_valid_and_has_a_namespace() {
        for file in yaml_files("samples/manifests", |_| true).unwrap() {
            for object in objects(&file).unwrap() {
                assert_eq!(object["metadata"]["namespace"], NAMESPACE, "{}", file.display());
            }
        }
    }

    #[test]
    fn a_deployment_is_not_rolled_out_before_its_controller_has_seen_the_change() {
        let deployment = |observed: i64, updated: i32| -> Deployment {
            serde_json::from_value(json!({
                "metadata": { "generation": 2 },
                "spec": { "replicas": 2, "selector": {}, "template": {} },
                "status": { "observedGeneration": observed, "updatedReplicas": updated },
            }))
            .unwrap()
        };
        assert!(is_rolled_out(&deployment(2, 2)));
        assert!(!is_rolled_out(&deployment(1, 2)) && !is_rolled_out(&deployment(2, 1)));
    }
}

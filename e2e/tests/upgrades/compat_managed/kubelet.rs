//! Plays the kubelet for an API server without nodes. Pods of the services become ready at once, and the pods of the
//! upgrade hooks run as plain processes, with the arguments and the rights that the chart gives them.

use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster::Cluster;
use cluster::control_plane::helm::NAMESPACE;
use cluster::manifests::objects;
use e2e::compat::values_file;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use programs::progress::say;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::task::block_in_place;
use tokio::time::sleep;

/// Stops when it is dropped.
pub struct Kubelet {
    printed: Receiver<String>,
    _runtime: Runtime,
}

impl Kubelet {
    pub fn start(cluster: &Cluster) -> Result<Self> {
        let (runtime, (print, printed)) = (Runtime::new()?, channel());
        let pods = Api::namespaced(runtime.block_on(cluster.admin().connect())?, NAMESPACE);
        for selector in ["app=dapr-upgrade", "app!=dapr-upgrade"] {
            let (cluster, pods, print) = (cluster.clone(), pods.clone(), print.clone());
            runtime.spawn(async move {
                loop {
                    if let Err(error) = start_pods(&cluster, &pods, selector, &print).await {
                        say(format!("the kubelet tries again: {error:#}"));
                    }
                    // This is only the interval at which the kubelet looks for new pods. No assertion depends on it.
                    sleep(Duration::from_millis(300)).await;
                }
            });
        }
        Ok(Self { printed, _runtime: runtime })
    }

    /// Returns what the hooks have printed since the last call.
    pub fn log_of_hooks(&self) -> String {
        self.printed.try_iter().collect()
    }
}

async fn start_pods(cluster: &Cluster, pods: &Api<Pod>, selector: &str, print: &Sender<String>) -> Result<()> {
    for pod in pods.list(&ListParams::default().labels(selector).fields("status.phase=Pending")).await? {
        let status = if pod.labels().contains_key("job-name") {
            json!({ "phase": block_in_place(|| run_hook(cluster, &pod, print))? })
        } else {
            let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z" });
            json!({ "phase": "Running", "conditions": [ready] })
        };
        pods.patch_status(&pod.name_any(), &PatchParams::default(), &Patch::Merge(json!({ "status": status }))).await?;
    }
    Ok(())
}

/// Returns the phase in which the pod ends.
fn run_hook(cluster: &Cluster, pod: &Pod, print: &Sender<String>) -> Result<&'static str> {
    let spec = pod.spec.as_ref().context("the pod has no spec")?;
    let (account, container) = (spec.service_account_name.as_deref().unwrap_or_default(), &spec.containers[0]);
    let token = cluster.kubectl(&["create", "token", account, "--namespace", NAMESPACE])?;
    let mut kubeconfig: Value = objects(cluster.kubeconfig())?.remove(0);
    kubeconfig["users"][0]["user"] = json!({ "token": token.trim() });
    let kubeconfig = values_file(&kubeconfig)?;
    let mut hook = Command::new(programs::ours::programs()?.join("operator"));
    hook.env_clear().env("KUBECONFIG", kubeconfig.path()).args(container.args.iter().flatten());
    // The only variable of a hook is the UID of its Job.
    let job = &pod.labels()["batch.kubernetes.io/controller-uid"];
    let ended = hook.envs(container.env.iter().flatten().map(|variable| (&variable.name, job))).output()?;
    let log = String::from_utf8([ended.stdout, ended.stderr].concat())?;
    say(format!("{} has ended with {}:\n{log}", pod.name_any(), ended.status));
    print.send(log)?;
    Ok(if ended.status.success() { "Succeeded" } else { "Failed" })
}

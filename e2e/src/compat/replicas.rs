//! Finds, replaces and kills the replicas of a service. `app` is the label of its pods.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::control_plane::{HEALTH_PORT, NAMESPACE};
use cluster::pods::{is_ready, restarts};
use cluster::{Cluster, wait_for};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams};
use rustix::process::Signal;
use serde_json::Value;
use tokio::time::timeout;

use super::{change_values, wait_for_rollout};
use crate::traffic::Traffic;
use crate::traffic::bounds::Fault;
use crate::trial::{Sidecar, Trial};

pub const PLACEMENT: &str = "dapr-placement-server";
pub const SCHEDULER: &str = "dapr-scheduler-server";
/// Time limit for a pod to be replaced, and for new members to get their votes one after the other.
const TIMEOUT: Duration = Duration::from_mins(2);
/// Time limit for one answer. After a power failure, the API server may send the request over a connection that it has
/// kept to the pod's former address. No answer ever comes there, so only another request reaches the pod.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn readiness(access: &Access, pod: &str) -> Result<Value> {
    let answer = access.ask_json(Port { namespace: NAMESPACE, pod, number: HEALTH_PORT }, "GET", "/readyz", None);
    timeout(ANSWER_TIMEOUT, answer)
        .await
        .with_context(|| format!("{pod} has not answered within {ANSWER_TIMEOUT:?}"))?
}

/// Waits until exactly `count` replicas vote in one cluster. Returns their names, with the leader first.
pub async fn voters(access: &Access, app: &str, count: usize) -> Result<Vec<String>> {
    wait_for(&format!("{count} voters of {app} have a leader"), TIMEOUT, async || {
        let (mut pods, mut views) = (access.pod_names(NAMESPACE, app).await?, BTreeSet::new());
        ensure!(pods.len() == count, "there are {pods:?}");
        for pod in &pods {
            let ready = readiness(access, pod).await?;
            ensure!(ready["voters"] == count, "{pod}: {ready}");
            views.insert((ready["leader"].as_str().context("no leader")?.to_owned(), ready["cluster"].to_string()));
        }
        ensure!(views.len() == 1, "they disagree: {views:?}");
        pods.sort_by_key(|pod| views.iter().all(|(leader, _)| leader != pod));
        Ok(Some(pods))
    })
    .await
}

/// Deletes a pod, and waits until all pods of its service are ready.
pub async fn replace(access: &Access, app: &str, pod: &str) -> Result<()> {
    let pods = Api::<Pod>::namespaced(access.client(), NAMESPACE);
    let wanted = access.pods(NAMESPACE, app).await?.len();
    let uid = pods.get(pod).await?.metadata.uid;
    pods.delete(pod, &DeleteParams::default()).await?;
    wait_for(&format!("{pod} is replaced"), TIMEOUT, async || {
        let now = access.pods(NAMESPACE, app).await?;
        let ready = now.iter().filter(|pod| is_ready(pod) && pod.metadata.uid != uid).count();
        ensure!(ready == wanted, "{ready} of {wanted} other pods are ready");
        Ok(Some(()))
    })
    .await
}

pub fn fault_of_replacing(app: &str) -> Fault {
    match app {
        PLACEMENT => Fault::PlacementChanged,
        SCHEDULER => Fault::SchedulerRolled,
        _ => Fault::Unnoticed,
    }
}

/// Replaces up to `max` pods of each service, one after the other.
pub async fn replace_in_each_service(access: &Access, traffic: &mut Traffic, max: usize) -> Result<()> {
    for service in cluster::control_plane::SERVICES {
        let fault = fault_of_replacing(service.app);
        let pods = access.pod_names(NAMESPACE, service.app).await?;
        ensure!(!pods.is_empty(), "{} has no pod", service.name);
        for pod in pods.iter().take(max) {
            traffic.cause(fault, &format!("{pod} is deleted"), replace(access, service.app, pod)).await?;
        }
        traffic.recovers().await?;
    }
    Ok(())
}

/// Ends the process of a scheduler, and waits until the kubelet has started it again.
pub async fn end_scheduler(trial: &Trial, pod: &str, signal: Signal) -> Result<()> {
    let pods = Api::<Pod>::namespaced(trial.access.client(), NAMESPACE);
    let before = restarts(&pods.get(pod).await?);
    let processes = trial.cluster.container_processes(NAMESPACE, pod, SCHEDULER)?;
    processes.first().with_context(|| format!("{pod} has no process on this machine"))?.signal(signal)?;
    wait_for(&format!("{pod} is back"), TIMEOUT, async || {
        let pod = pods.get(pod).await?;
        Ok((restarts(&pod) > before && is_ready(&pod)).then_some(()))
    })
    .await
}

/// Sets `dapr_scheduler.oneReplicaPerSidecar` with Helm beside the other `values`, and waits for the rollout.
pub async fn set_one_replica_per_sidecar(cluster: &Cluster, mut values: Value, is_on: bool) -> Result<()> {
    values["dapr"]["dapr_scheduler"]["oneReplicaPerSidecar"] = is_on.into();
    change_values(&values).await?;
    wait_for_rollout(cluster, &format!("statefulset/{SCHEDULER}"))
}

/// Returns the pods of the scheduler that a sidecar is connected to, once there are `count` of them.
pub async fn schedulers_of(trial: &Trial, sidecar: &Sidecar, count: usize) -> Result<Vec<Pod>> {
    wait_for(&format!("{} uses {count} schedulers", sidecar.pod), TIMEOUT, async || {
        let list = sidecar.metadata().await?["scheduler"]["connected_addresses"].to_string();
        let is_listed = |pod: &Pod| {
            let address = pod.status.as_ref().and_then(|status| status.pod_ip.as_ref());
            address.is_some_and(|address| list.contains(&format!("{address}:50006")))
        };
        let pods: Vec<_> = trial.access.pods(NAMESPACE, SCHEDULER).await?.into_iter().filter(is_listed).collect();
        ensure!(pods.len() == count && list.matches(":50006").count() == count, "{list}");
        Ok(Some(pods))
    })
    .await
}

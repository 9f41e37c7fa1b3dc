//! Reads the state of the control plane.

use futures::future::{join_all, try_join_all};
use serde_json::Value;

use crate::cluster::{Cluster, collection};
use crate::core::backup::{LAST_BACKUP, SECRET};
use crate::core::certificate::{self, Certificate};
use crate::core::metrics::Metrics;
use crate::core::pod::Pod;
use crate::core::role::Role;
use crate::core::seen::{Seen, Unseen, optional};
use crate::core::service::{Service, ServicePod};
use crate::core::words::time;
use crate::forward::Port;

/// The ready ones come first.
pub async fn pods(cluster: &Cluster, role: Role) -> Seen<Vec<Pod>> {
    let path = collection("v1", "pods", Some(cluster.dapr_namespace()));
    let mut pods =
        cluster.list(&format!("{path}?labelSelector=app%3D{}", role.workload()), |pod| Pod::read(&pod)).await?;
    pods.sort_by_key(|pod| !pod.is_ready);
    Ok(pods)
}

pub async fn metrics(cluster: &Cluster, pod: &Pod) -> Seen<Metrics> {
    let number = pod.container.as_ref().and_then(|container| container.metrics_port);
    let number = number.ok_or_else(|| Unseen::Failed(format!("{} has no port for metrics", pod.name)))?;
    Port { pod, number }.get(cluster, "/metrics").await.map(Metrics)
}

async fn replica(cluster: &Cluster, role: Role, mut pod: Pod) -> ServicePod {
    let raft = async {
        let container = pod.container.as_ref().filter(|_| role.has_raft()).ok_or(Unseen::Absent)?;
        Port { pod: &pod, number: container.health_port }.json(cluster, "/readyz").await
    };
    let (metrics, raft) = tokio::join!(metrics(cluster, &pod), raft);
    cluster.explain_exit(&mut pod).await;
    ServicePod { pod, metrics, raft }
}

async fn service(cluster: &Cluster, role: Role) -> Seen<Service> {
    let plural = if role.has_raft() { "statefulsets" } else { "deployments" };
    let (workload, pods) = tokio::join!(cluster.own_object("apps/v1", plural, role.workload()), pods(cluster, role));
    let workload = optional(workload)?;
    let backed_up = workload.as_ref().and_then(|workload| time(&workload["metadata"]["annotations"][LAST_BACKUP]));
    let wanted = workload.map(|workload| workload["spec"]["replicas"].as_u64().unwrap_or(1));
    let replicas = join_all(pods?.into_iter().map(|pod| replica(cluster, role, pod))).await;
    Ok(Service { role, wanted: wanted.and_then(|wanted| wanted.try_into().ok()), replicas, backed_up })
}

pub async fn services(cluster: &Cluster) -> Seen<Vec<Service>> {
    try_join_all(Role::ALL.map(|role| service(cluster, role))).await
}

/// The trust anchors that sentry publishes.
pub async fn anchors(cluster: &Cluster) -> Seen<Vec<Certificate>> {
    published(cluster).await.map(|config_map| certificate::published(&config_map))
}

/// The ConfigMap with the public part of the trust bundle.
pub async fn published(cluster: &Cluster) -> Seen<Value> {
    cluster.own_object("v1", "configmaps", SECRET).await
}

/// Only the certificates are kept of the Secret.
pub async fn issuer_chain(cluster: &Cluster) -> Seen<Vec<Certificate>> {
    let secret = cluster.own_object("v1", "secrets", SECRET).await?;
    certificate::issuer_chain(&secret).ok_or_else(|| Unseen::Failed("the Secret has no key issuer.crt".into()))
}

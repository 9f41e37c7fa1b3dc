//! Reads the state of the control plane: the workloads, pods, metrics and Raft status of its services, and the
//! certificates of its certificate authority.

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::api::ObjectMeta;

use crate::cluster::Cluster;
use crate::core::backup::{LAST_BACKUP, SECRET};
use crate::core::facts::certificate::{self, Certificate};
use crate::core::facts::identity::Identity;
use crate::core::facts::metrics::Metrics;
use crate::core::facts::object::annotation;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen, optional};
use crate::core::facts::service::{Service, ServicePod};
use crate::forward::Port;

/// The annotation in which the upgrade hooks save a StatefulSet's update strategy. While it is present, the hooks keep
/// Kubernetes from replacing the pods.
const HELD: &str = "dapr.io/update-strategy";

/// Lists the pods of one control plane service, the ready ones first. Pods that have terminated or are being deleted
/// are left out.
pub async fn pods(cluster: &Cluster, role: Role) -> Seen<Vec<Pod>> {
    let labelled = cluster.own_objects().with_labels(&format!("app={}", role.workload()));
    let mut pods = labelled.list(|pod| Pod::read(&pod)).await?;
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

/// Reads the service's Deployment or StatefulSet. Returns its metadata, its desired replica count, and its volume claim
/// templates.
async fn workload(cluster: &Cluster, role: Role) -> Seen<(ObjectMeta, Option<i32>, Vec<PersistentVolumeClaim>)> {
    if role.has_raft() {
        let StatefulSet { metadata, spec, .. } = cluster.own_objects().get(role.workload()).await?;
        let spec = spec.unwrap_or_default();
        Ok((metadata, spec.replicas, spec.volume_claim_templates.unwrap_or_default()))
    } else {
        let Deployment { metadata, spec, .. } = cluster.own_objects().get(role.workload()).await?;
        Ok((metadata, spec.and_then(|spec| spec.replicas), Vec::new()))
    }
}

async fn service(cluster: &Cluster, role: Role) -> Seen<Service> {
    let (workload, pods) = tokio::join!(workload(cluster, role), pods(cluster, role));
    let workload = optional(workload)?;
    let backed_up = workload.as_ref().and_then(|(metadata, ..)| annotation(metadata, LAST_BACKUP).parse().ok());
    let is_held = workload.as_ref().is_some_and(|(metadata, ..)| !annotation(metadata, HELD).is_empty());
    let wanted = workload.as_ref().and_then(|(_, replicas, _)| replicas.unwrap_or(1).try_into().ok());
    let claims = workload.map(|(.., claims)| claims).unwrap_or_default();
    let replicas = join_all(pods?.into_iter().map(|pod| replica(cluster, role, pod))).await;
    Ok(Service { role, wanted, replicas, claims, is_held, backed_up })
}

pub async fn services(cluster: &Cluster) -> Seen<Vec<Service>> {
    try_join_all(Role::ALL.map(|role| service(cluster, role))).await
}

/// The trust anchors that sentry publishes.
pub async fn anchors(cluster: &Cluster) -> Seen<Vec<Certificate>> {
    published(cluster).await.map(|config_map| certificate::published(&config_map))
}

/// The control plane's namespace, trust domain and roots, as far as they can be read.
pub async fn identity(cluster: &Cluster) -> Identity {
    let (sentries, anchors) = tokio::join!(pods(cluster, Role::Sentry), anchors(cluster));
    Identity::of(sentries.unwrap_or_default().first(), anchors.unwrap_or_default())
}

/// The ConfigMap with the public part of the trust bundle.
pub async fn published(cluster: &Cluster) -> Seen<ConfigMap> {
    cluster.own_objects().get(SECRET).await
}

/// Reads the issuer's certificate chain from the Secret `dapr-trust-bundle`. The private keys in that Secret are
/// discarded.
pub async fn issuer_chain(cluster: &Cluster) -> Seen<Vec<Certificate>> {
    let secret = cluster.own_objects().get(SECRET).await?;
    certificate::issuer_chain(&secret).ok_or_else(|| Unseen::Failed("the Secret has no key issuer.crt".into()))
}

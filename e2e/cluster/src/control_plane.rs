//! The running pods of the control plane: version, age, memory and metrics.
//!
//! This directory installs it, as pods or as plain processes.

pub mod helm;
pub mod images;
pub mod installation;
pub mod without_pods;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Pod;

use crate::access::{Access, Port};
use crate::process::{in_cgroup, status_kib};
use crate::scrape::Scrape;

pub use crate::control_plane::helm::NAMESPACE;

/// Port of `/metrics` in each pod.
pub const METRICS_PORT: u16 = 9090;
/// Port of `/healthz` and `/readyz` in each pod.
pub const HEALTH_PORT: u16 = 8080;

#[derive(Debug, Clone, Copy)]
pub struct Service {
    /// Also the name of the program.
    pub name: &'static str,
    /// Label `app` of the pods.
    pub app: &'static str,
}

pub const SERVICES: [Service; 5] = [
    Service { name: "operator", app: "dapr-operator" },
    Service { name: "sentry", app: "dapr-sentry" },
    Service { name: "placement", app: "dapr-placement-server" },
    Service { name: "injector", app: "dapr-sidecar-injector" },
    Service { name: "scheduler", app: "dapr-scheduler-server" },
];

/// A pod of the control plane.
#[derive(Debug, Clone)]
pub struct ServicePod {
    pub service: Service,
    /// Whether it is of this repository, not upstream's.
    pub ours: bool,
    pub name: String,
    /// Name of its node.
    pub node: String,
    /// Tag of the image.
    pub version: String,
    /// Seconds since the start of the pod.
    pub age: i64,
    pub restarts: i32,
    pub ready: bool,
    /// `/proc/<pid>` of the process, if it is visible on this machine.
    pub process: Option<PathBuf>,
    /// `None` if the process is not visible on this machine.
    pub memory: Option<Memory>,
}

/// Resident memory of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// `VmRSS`: all resident memory.
    pub rss_kib: u64,
    /// `RssAnon`: memory without the pages of the program file.
    pub anon_kib: u64,
}

/// Returns all pods of the control plane. Fails if a service has none, except placement if the scheduler replaces it.
pub async fn pods(access: &Access) -> Result<Vec<ServicePod>> {
    let schedulers = access.pods(NAMESPACE, "dapr-scheduler-server").await?;
    let containers = schedulers.iter().flat_map(|pod| &pod.spec).flat_map(|spec| &spec.containers);
    let is_replaced = containers.flat_map(|it| &it.args).flatten().any(|flag| flag == "--placement-enabled=true");
    let mut all = Vec::new();
    for service in SERVICES.into_iter().filter(|service| !(is_replaced && service.name == "placement")) {
        let pods = access.pods(NAMESPACE, service.app).await?;
        ensure!(!pods.is_empty(), "{} has no pod in {NAMESPACE}; look: kubectl -n {NAMESPACE} get all", service.name);
        all.extend(pods.iter().map(|pod| describe(service, pod)));
    }
    Ok(all)
}

/// Whether a pod of the control plane is of this repository, not upstream's.
pub fn is_ours(pod: &Pod) -> bool {
    pod.metadata.labels.iter().flatten().any(|(key, value)| key == "dapr.io/implementation" && value == "rust")
}

fn describe(service: Service, pod: &Pod) -> ServicePod {
    let status = pod.status.as_ref().and_then(|s| s.container_statuses.as_ref()?.first());
    let image = pod.spec.as_ref().and_then(|s| s.containers.first()?.image.clone()).unwrap_or_default();
    let started = pod.status.as_ref().and_then(|s| s.start_time.as_ref()).map(|t| t.0.as_second());
    let now = time::OffsetDateTime::now_utc().unix_timestamp();
    let process = process_of(pod.metadata.uid.as_deref().unwrap_or_default(), service.name);
    ServicePod {
        service,
        ours: is_ours(pod),
        name: pod.metadata.name.clone().unwrap_or_default(),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()).unwrap_or_default(),
        version: image.rsplit_once(':').map_or(image.clone(), |(_, tag)| tag.to_owned()),
        age: started.map_or(0, |started| now - started),
        restarts: status.map_or(0, |s| s.restart_count),
        ready: status.is_some_and(|s| s.ready),
        memory: process.as_ref().and_then(|process| memory_in(&fs::read_to_string(process.join("status")).ok()?)),
        process,
    }
}

/// Finds the process with this name in the pod's control group, if it is visible on this machine.
fn process_of(uid: &str, program: &str) -> Option<PathBuf> {
    let mut folders = in_cgroup(uid).into_iter().map(|process| PathBuf::from(format!("/proc/{}", process.pid)));
    folders.find(|folder| fs::read_to_string(folder.join("comm")).is_ok_and(|name| name.trim_end() == program))
}

/// `status`: text of `/proc/<pid>/status`.
fn memory_in(status: &str) -> Option<Memory> {
    Some(Memory { rss_kib: status_kib(status, "VmRSS")?, anon_kib: status_kib(status, "RssAnon")? })
}

/// Returns the sums of the metrics of all pods of a service.
pub async fn scrape(access: &Access, app: &str) -> Result<Scrape> {
    Ok(scrape_each(access, app).await?.into_iter().fold(Scrape::default(), Scrape::with))
}

/// Returns the metrics of each pod of a service.
pub async fn scrape_each(access: &Access, app: &str) -> Result<Vec<Scrape>> {
    let mut all = Vec::new();
    for pod in access.pod_names(NAMESPACE, app).await? {
        let port = Port { namespace: NAMESPACE, pod: &pod, number: METRICS_PORT };
        all.push(Scrape::of(&access.ask(port, "GET", "/metrics", None).await?.body));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_parsed_from_a_status_file() {
        let status = "Name:\toperator\nVmRSS:\t   11264 kB\nRssAnon:\t    4096 kB\n";
        assert_eq!(memory_in(status), Some(Memory { rss_kib: 11_264, anon_kib: 4_096 }));
        assert_eq!(memory_in("Name:\tx\n"), None);
    }
}

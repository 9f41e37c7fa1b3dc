//! Requests to the API server, with the user's rights and a deadline.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::AsyncReadExt as _;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::core::v1 as k8s;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{ApiResource, LogParams};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::collection::Collection;
use crate::connection::Connection;
use crate::core::facts::log::Log;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::facts::seen::{Seen, Unseen};
use crate::deadline::Deadline;
use crate::failure::{root_cause, unseen};
use crate::kubeconfig::{configuration, log_in};

pub const DEFAULT_DAPR_NAMESPACE: &str = "dapr-system";
/// Bytes that are read of the beginning of a log, where a sidecar tells of its start.
const LOG_BEGINNING: usize = 64 << 10;
/// Lines that are read of the end of a longer log, and their limit in bytes.
const LOG_END_LINES: i64 = 200;
const LOG_END_BYTES: i64 = 1 << 20;
/// If those lines are a flood of failures, the lines of so long ago tell whether it has lasted for a minute.
const LOG_EARLIER: jiff::SignedDuration = jiff::SignedDuration::from_secs(70);
/// How the kubelet answers, with the status 200, while it removes a container that has exited.
const LOG_IS_GONE: [&str; 2] = ["unable to retrieve container logs", "failed to try resolving symlinks"];

/// A kind that has a type.
pub trait Typed: Resource<DynamicType = ()> + DeserializeOwned {}

impl<K: Resource<DynamicType = ()> + DeserializeOwned> Typed for K {}

/// A run of a container.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Run {
    /// The current one, or else the one that has ended last.
    Last,
    Former,
}

#[derive(Clone)]
pub struct Cluster {
    pub client: Client,
    /// The address of the API server.
    pub server: String,
    /// The namespace of the flag or the context.
    pub namespace: String,
    dapr_namespace: Option<String>,
    deadline: Deadline,
    /// The time for which a list of sidecars begins to ask further ones; `None` if all are asked.
    pub asking_time: Option<Duration>,
    /// For how long the verdict watches failing requests, beyond the deadline; `None` for a few seconds within it.
    pub interval: Option<Duration>,
}

impl Cluster {
    /// Sends no request yet.
    pub async fn new(flags: &Connection, timeout: Duration) -> Result<Self> {
        let mut config = configuration(flags)?;
        // A repeated request would turn the reason of a failure into a timeout.
        config.default_retry = false;
        // Without a password.
        let server =
            config.cluster_url.to_string().rsplit('@').next().unwrap_or_default().trim_end_matches('/').to_owned();
        let namespace = flags.namespace.clone().unwrap_or_else(|| config.default_namespace.clone());
        let client = log_in(config, flags.timeout).await?;
        let deadline = Deadline::new(timeout, flags.timeout.is_some());
        Ok(Self {
            client,
            server,
            namespace,
            dapr_namespace: flags.dapr_namespace.clone(),
            deadline,
            asking_time: None,
            interval: None,
        })
    }

    /// The same cluster with a new deadline.
    pub fn within(&self, timeout: Duration) -> Self {
        Self { deadline: self.deadline.with_timeout(timeout), ..self.clone() }
    }

    /// The same for a step after which something remains to be done.
    pub fn within_part(&self, part: f32) -> Self {
        self.within_part_or(part, Duration::ZERO)
    }

    pub fn time_left(&self) -> Duration {
        self.deadline.at().saturating_duration_since(Instant::now())
    }

    /// The same, but with no less than `least`, as far as that remains.
    pub fn within_part_or(&self, part: f32, least: Duration) -> Self {
        let left = self.time_left();
        Self { deadline: self.deadline.part(left.mul_f32(part).max(left.min(least))), ..self.clone() }
    }

    pub fn is_late(&self) -> bool {
        Instant::now() >= self.deadline.at()
    }

    pub async fn in_time<T>(&self, work: impl Future<Output = Seen<T>>) -> Seen<T> {
        timeout_at(self.deadline.at(), Box::pin(work)).await.unwrap_or(Err(Unseen::Late))
    }

    /// Finds the control plane, and returns the version of Kubernetes. Fails if the API server does not answer.
    pub async fn greet(&mut self) -> Result<String> {
        let version = self.in_time(async { self.client.apiserver_version().await.map_err(|error| unseen(&error)) });
        let (version, namespace) = tokio::join!(version, self.find_control_plane());
        let version = version.with_context(|| format!("cannot use the API server at {}", self.server))?;
        self.dapr_namespace = namespace;
        Ok(version.git_version)
    }

    /// Believes only cluster-scoped objects, because a tenant can imitate all others.
    async fn find_control_plane(&self) -> Option<String> {
        if self.dapr_namespace.is_some() {
            return self.dapr_namespace.clone();
        }
        let cluster = self.within_part(0.5);
        let named = match cluster.namespace_of_injector().await {
            Some(namespace) => namespace,
            None => cluster.namespace_of_sentry().await?,
        };
        crate::connection::name(&named).ok()
    }

    /// Both charts have this object.
    async fn namespace_of_injector(&self) -> Option<String> {
        let injector = self.objects::<MutatingWebhookConfiguration>(None).get(Role::Injector.workload()).await.ok()?;
        Some(injector.webhooks?.into_iter().next()?.client_config.service?.namespace)
    }

    /// They have this one also without the injector.
    async fn namespace_of_sentry(&self) -> Option<String> {
        let binding = self.objects::<ClusterRoleBinding>(None).get(Role::Sentry.workload()).await.ok()?;
        binding.subjects?.into_iter().next()?.namespace
    }

    pub fn dapr_namespace(&self) -> &str {
        self.dapr_namespace.as_deref().unwrap_or(DEFAULT_DAPR_NAMESPACE)
    }

    /// The objects of a kind of Kubernetes in a namespace. `None`: in all, or the kind has no namespaces.
    pub fn objects<K: Typed>(&self, namespace: Option<&str>) -> Collection<K> {
        Collection::new(self.client.clone(), self.deadline.clone(), &ApiResource::erase::<K>(&()), namespace)
    }

    /// Those in the namespace of the control plane.
    pub fn own_objects<K: Typed>(&self) -> Collection<K> {
        self.objects(Some(self.dapr_namespace()))
    }

    /// The same as JSON, for Dapr's kinds and for the rules.
    pub fn json_objects(&self, resource: &ApiResource, namespace: Option<&str>) -> Collection<Value> {
        Collection::new(self.client.clone(), self.deadline.clone(), resource, namespace)
    }

    /// The pods that use Dapr, by namespace and app.
    pub async fn app_pods(&self, namespace: Option<&str>) -> Seen<Vec<Pod>> {
        let mut pods = self.objects::<k8s::Pod>(namespace).mentioning_dapr().list(|pod| Pod::of_app(&pod)).await?;
        pods.sort_by(|a, b| (&a.namespace, &a.app_id, &a.name).cmp(&(&b.namespace, &b.app_id, &b.name)));
        Ok(pods)
    }

    /// A limit may cut a log within a character.
    async fn read_log(&self, pod: &Pod, part: &LogParams) -> Seen<String> {
        let pods = Api::<k8s::Pod>::namespaced(self.client.clone(), &pod.namespace);
        let read = async {
            let (log, mut bytes) =
                (pods.log_stream(&pod.name, part).await.map_err(|error| unseen(&error))?, Vec::new());
            std::pin::pin!(log).read_to_end(&mut bytes).await.map_err(|error| Unseen::Failed(root_cause(&error)))?;
            Ok(String::from_utf8_lossy(&bytes).into())
        };
        self.in_time(read).await
    }

    /// The log of the pod's container of Dapr: all of a short one, and otherwise its beginning and its end.
    pub async fn log(&self, pod: &Pod, run: Run) -> Seen<Log> {
        let container = Some(pod.container.as_ref().ok_or(Unseen::Absent)?.name.clone());
        let all = LogParams { container, previous: run == Run::Former, timestamps: true, ..LogParams::default() };
        let beginning = LogParams { limit_bytes: LOG_BEGINNING.try_into().ok(), ..all.clone() };
        let beginning = self.read_log(pod, &beginning).await?;
        if LOG_IS_GONE.iter().any(|answer| beginning.starts_with(answer)) {
            return Err(Unseen::Failed("the container has just been replaced; try again".into()));
        }
        let is_cut = beginning.len() >= LOG_BEGINNING;
        let end = LogParams { tail_lines: Some(LOG_END_LINES), limit_bytes: Some(LOG_END_BYTES), ..all.clone() };
        let end = if is_cut { Some(self.read_log(pod, &end).await?) } else { None };
        let mut log = Log::read(&beginning, end.as_deref());
        if log.fails_for_less_than(LOG_EARLIER) {
            let (since_seconds, limit_bytes) = (Some(LOG_EARLIER.as_secs()), LOG_BEGINNING.try_into().ok());
            log.fill(&self.read_log(pod, &LogParams { since_seconds, limit_bytes, ..all }).await.unwrap_or_default());
        }
        Ok(log)
    }

    /// Adds to the trouble of a pod what its container of Dapr said before it exited, if the user may read logs.
    pub async fn explain_exit(&self, pod: &mut Pod) {
        let Some(container) = pod.container.as_ref().filter(|container| container.has_exited) else { return };
        let log = self.log(pod, if container.is_running { Run::Former } else { Run::Last }).await.unwrap_or_default();
        if let Some((trouble, line)) = pod.trouble.as_mut().zip(log.last_words()) {
            *trouble = format!("{trouble}: {}", line.quote());
        }
    }
}

//! The connection to the Kubernetes API server. Requests are made with the user's own RBAC permissions, and are bounded
//! by a deadline. This module also finds the control plane's namespace, and reads the logs of pods.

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
/// Number of bytes read from the beginning of a log, where a sidecar logs its startup.
const LOG_BEGINNING: usize = 64 << 10;
/// Number of lines read from the end of a log that is longer than `LOG_BEGINNING`.
const LOG_END_LINES: i64 = 200;
/// Max size of those last lines, in bytes.
const LOG_END_BYTES: i64 = 1 << 20;
/// If the last lines of a log have failures but span less than this time, lines from this long ago are read too. They
/// show whether the failure has lasted for a minute.
const LOG_EARLIER: jiff::SignedDuration = jiff::SignedDuration::from_secs(70);
/// Texts that the kubelet returns instead of a log, with the status 200, while it removes an exited container.
const LOG_IS_GONE: [&str; 2] = ["unable to retrieve container logs", "failed to try resolving symlinks"];

/// A Kubernetes kind that has a static Rust type, such as `Pod`.
pub trait Typed: Resource<DynamicType = ()> + DeserializeOwned {}

impl<K: Resource<DynamicType = ()> + DeserializeOwned> Typed for K {}

/// Which run of a container to read the log of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Run {
    /// The current run, or the most recent one if the container is not running.
    Last,
    /// The run before the last restart, as with `kubectl logs --previous`.
    Former,
}

/// A client of the API server with a deadline for its requests.
#[derive(Clone)]
pub struct Cluster {
    pub client: Client,
    /// The URL of the API server without credentials, for messages.
    pub server: String,
    /// The namespace from `--namespace`, or else from the kubeconfig's context.
    pub namespace: String,
    dapr_namespace: Option<String>,
    deadline: Deadline,
    /// If set, a listing of sidecars starts no new request after this time, and leaves the remaining sidecars unasked.
    /// `None` asks all of them.
    pub asking_time: Option<Duration>,
    /// The value of `--interval`: how long the health check watches sidecars with failing requests, even past the
    /// deadline. With `None` it watches for a few seconds, within the deadline.
    pub interval: Option<Duration>,
}

impl Cluster {
    /// Builds the client from the kubeconfig and the flags, and starts the deadline. No request is sent yet.
    pub async fn new(flags: &Connection, timeout: Duration) -> Result<Self> {
        let mut config = configuration(flags)?;
        // kube's automatic retries would hide the reason of a failure behind a timeout.
        config.default_retry = false;
        // The URL is shown to the user, so drop any `user:password@` from it.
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

    /// Returns a copy with a new, independent deadline that is `timeout` from now.
    pub fn within(&self, timeout: Duration) -> Self {
        Self { deadline: self.deadline.with_timeout(timeout), ..self.clone() }
    }

    /// Returns a copy whose deadline is the fraction `part` of the remaining time. This is for a step that must leave
    /// time for later ones.
    pub fn within_part(&self, part: f32) -> Self {
        self.within_part_or(part, Duration::ZERO)
    }

    pub fn time_left(&self) -> Duration {
        self.deadline.at().saturating_duration_since(Instant::now())
    }

    /// Like `within_part`, but allows at least `least`, or all the remaining time if that is less.
    pub fn within_part_or(&self, part: f32, least: Duration) -> Self {
        let left = self.time_left();
        Self { deadline: self.deadline.part(left.mul_f32(part).max(left.min(least))), ..self.clone() }
    }

    /// Restarts the timeout from now, unless the user has fixed it.
    pub fn renew(&self) {
        self.deadline.renew();
    }

    /// Whether the deadline has passed.
    pub fn is_late(&self) -> bool {
        Instant::now() >= self.deadline.at()
    }

    /// Runs `work` until the deadline, after which the result is `Unseen::Late`.
    pub async fn in_time<T>(&self, work: impl Future<Output = Seen<T>>) -> Seen<T> {
        timeout_at(self.deadline.at(), Box::pin(work)).await.unwrap_or(Err(Unseen::Late))
    }

    /// Makes the first requests: finds the control plane's namespace, and returns the version of Kubernetes. Fails if
    /// the API server does not answer.
    pub async fn greet(&mut self) -> Result<String> {
        let version = self.in_time(async { self.client.apiserver_version().await.map_err(|error| unseen(&error)) });
        let (version, namespace) = tokio::join!(version, self.find_control_plane());
        let version = version.with_context(|| format!("cannot use the API server at {}", self.server))?;
        self.dapr_namespace = namespace;
        Ok(version.git_version)
    }

    /// Returns the control plane's namespace: the one that the user gave, or else the one that the injector's webhook
    /// or sentry's ClusterRoleBinding names. Only cluster-scoped objects are trusted, because a tenant can imitate
    /// namespaced ones.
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

    /// The namespace that the injector's MutatingWebhookConfiguration points to. Both upstream's chart and this
    /// project's create that object.
    async fn namespace_of_injector(&self) -> Option<String> {
        let injector = self.objects::<MutatingWebhookConfiguration>(None).get(Role::Injector.workload()).await.ok()?;
        Some(injector.webhooks?.into_iter().next()?.client_config.service?.namespace)
    }

    /// The namespace that sentry's ClusterRoleBinding names. Both charts create that object even if the injector is
    /// disabled.
    async fn namespace_of_sentry(&self) -> Option<String> {
        let binding = self.objects::<ClusterRoleBinding>(None).get(Role::Sentry.workload()).await.ok()?;
        binding.subjects?.into_iter().next()?.namespace
    }

    pub fn dapr_namespace(&self) -> &str {
        self.dapr_namespace.as_deref().unwrap_or(DEFAULT_DAPR_NAMESPACE)
    }

    /// The objects of the kind `K` in a namespace. Pass `None` for all namespaces, or for a cluster-scoped kind.
    pub fn objects<K: Typed>(&self, namespace: Option<&str>) -> Collection<K> {
        Collection::new(self.client.clone(), self.deadline.clone(), &ApiResource::erase::<K>(&()), namespace)
    }

    /// The objects of the kind `K` in the control plane's namespace.
    pub fn own_objects<K: Typed>(&self) -> Collection<K> {
        self.objects(Some(self.dapr_namespace()))
    }

    /// Like `objects`, but reads the objects as untyped JSON. This is for Dapr's kinds, and for the rules of `analyze`.
    pub fn json_objects(&self, resource: &ApiResource, namespace: Option<&str>) -> Collection<Value> {
        Collection::new(self.client.clone(), self.deadline.clone(), resource, namespace)
    }

    /// Lists the pods that have a sidecar or ask for one, sorted by namespace, app ID and name. Pods that have
    /// terminated or are being deleted are left out.
    pub async fn app_pods(&self, namespace: Option<&str>) -> Seen<Vec<Pod>> {
        let mut pods = self.objects::<k8s::Pod>(namespace).mentioning_dapr().list(|pod| Pod::of_app(&pod)).await?;
        pods.sort_by(|a, b| (&a.namespace, &a.app_id, &a.name).cmp(&(&b.namespace, &b.app_id, &b.name)));
        Ok(pods)
    }

    /// Reads a part of a pod's log. It is decoded lossily, because a byte limit may cut it within a UTF-8 character.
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

    /// Reads the log of the pod's Dapr container, which is the sidecar or a control plane service. A short log is read
    /// completely. Of a long one, the beginning and the end are read, and sometimes a part from `LOG_EARLIER` ago.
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

    /// If the pod's Dapr container is not ready after an exit, appends the log line that most likely explains the exit
    /// to `pod.trouble`. Does nothing if the log cannot be read.
    pub async fn explain_exit(&self, pod: &mut Pod) {
        let Some(container) = pod.container.as_ref().filter(|container| container.has_exited) else { return };
        let log = self.log(pod, if container.is_running { Run::Former } else { Run::Last }).await.unwrap_or_default();
        if let Some((trouble, line)) = pod.trouble.as_mut().zip(log.last_words()) {
            *trouble = format!("{trouble}: {}", line.quote());
        }
    }
}

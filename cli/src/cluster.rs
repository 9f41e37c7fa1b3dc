//! Requests to the API server, with the user's rights and a deadline.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::AsyncReadExt as _;
use http::{Method, Request};
use kube::Client;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::connection::Connection;
use crate::core::log::Log;
use crate::core::mask::quote;
use crate::core::pod::Pod;
use crate::core::seen::{Seen, Unseen};
use crate::core::words::text;
use crate::kubeconfig::{configuration, log_in, login_problem};

pub const DEFAULT_DAPR_NAMESPACE: &str = "dapr-system";
/// Objects of both charts, and their field with the namespace of the control plane.
const NAMING_THE_NAMESPACE: [(&str, &str); 2] = [
    (
        "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/dapr-sidecar-injector",
        "/webhooks/0/clientConfig/service/namespace",
    ),
    ("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/dapr-sentry", "/subjects/0/namespace"),
];
/// Kubernetes' own roles know nothing of Dapr's resources.
const ADDING_THE_RIGHT: &str =
    " (the Helm value dapr_rbac.aggregateToEdit=true adds this right to the roles edit and admin)";
/// Objects in one answer to a list.
const PAGE: usize = 500;
/// Bytes that are read of the beginning of a log, where a sidecar tells of its start.
const LOG_BEGINNING: usize = 64 << 10;
/// The query for the end of a longer log.
const LOG_END: &str = "tailLines=200&limitBytes=1048576";
/// How the kubelet answers, with the status 200, while it removes a container that has exited.
const LOG_IS_GONE: [&str; 2] = ["unable to retrieve container logs", "failed to try resolving symlinks"];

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
    deadline: Instant,
}

/// The path of the objects of a kind, in one namespace or in all.
pub fn collection(api_version: &str, plural: &str, namespace: Option<&str>) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    let namespace = namespace.map(|namespace| format!("/namespaces/{namespace}")).unwrap_or_default();
    format!("/{root}/{api_version}{namespace}/{plural}")
}

/// The innermost cause, which the libraries wrap in texts about themselves.
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = || std::iter::successors(Some(error), |error| error.source());
    match causes().find_map(|cause| login_problem(cause.downcast_ref()?)) {
        Some(problem) => format!("the kubeconfig's command {problem}"),
        None => causes().last().unwrap_or(error).to_string(),
    }
}

pub fn unseen(error: &kube::Error) -> Unseen {
    let kube::Error::Api(status) = error else { return Unseen::Failed(root_cause(error)) };
    match (status.code, status.message.split_once(" cannot ")) {
        (404, _) => Unseen::Absent,
        (401, _) => Unseen::Failed("the API server does not accept your credentials".into()),
        (403, Some((who, what))) if who.contains("User \"") => {
            let what = what.replace(" resource ", " ").replace(" in API group \"\"", "");
            let is_added = what.starts_with("list ") && what.contains("API group \"dapr.io\"");
            Unseen::Forbidden(what.replace('"', "") + if is_added { ADDING_THE_RIGHT } else { "" })
        }
        _ => Unseen::Failed(quote(&status.message)),
    }
}

/// For a part of a URL.
pub fn escaped(text: &str) -> String {
    let byte = |byte: u8| {
        if byte.is_ascii_alphanumeric() || byte == b'-' { char::from(byte).to_string() } else { format!("%{byte:02X}") }
    };
    text.bytes().map(byte).collect()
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
        let deadline = Instant::now() + timeout;
        Ok(Self { client, server, namespace, dapr_namespace: flags.dapr_namespace.clone(), deadline })
    }

    /// The same cluster with a new deadline.
    pub fn within(&self, timeout: Duration) -> Self {
        Self { deadline: Instant::now() + timeout, ..self.clone() }
    }

    /// The same for a step after which something remains to be done.
    pub fn within_part(&self, part: f32) -> Self {
        self.within(self.deadline.saturating_duration_since(Instant::now()).mul_f32(part))
    }

    /// The same, but with no less than `least`, as far as that remains.
    pub fn within_part_or(&self, part: f32, least: Duration) -> Self {
        let deadline = self.within_part(part).deadline.max(self.deadline.min(Instant::now() + least));
        Self { deadline, ..self.clone() }
    }

    pub fn is_late(&self) -> bool {
        Instant::now() >= self.deadline
    }

    pub async fn in_time<T>(&self, work: impl Future<Output = Seen<T>>) -> Seen<T> {
        timeout_at(self.deadline, Box::pin(work)).await.unwrap_or(Err(Unseen::Late))
    }

    /// Finds the control plane, and returns the version of Kubernetes. Fails if the API server does not answer.
    pub async fn greet(&mut self) -> Result<String> {
        let (version, namespace) = tokio::join!(self.get("/version"), self.find_control_plane());
        let version = version.with_context(|| format!("cannot use the API server at {}", self.server))?;
        self.dapr_namespace = namespace;
        Ok(text(&version["gitVersion"]).into())
    }

    /// Believes only cluster-scoped objects, because a tenant can imitate all others.
    async fn find_control_plane(&self) -> Option<String> {
        if self.dapr_namespace.is_some() {
            return self.dapr_namespace.clone();
        }
        let cluster = self.within_part(0.5);
        for (path, field) in NAMING_THE_NAMESPACE {
            if let Some(Value::String(namespace)) = cluster.get(path).await.unwrap_or_default().pointer(field) {
                return crate::connection::name(namespace).ok();
            }
        }
        None
    }

    pub fn dapr_namespace(&self) -> &str {
        self.dapr_namespace.as_deref().unwrap_or(DEFAULT_DAPR_NAMESPACE)
    }

    async fn request_text(&self, method: Method, path: &str, body: Vec<u8>) -> Seen<String> {
        let format = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        let request = Request::builder().method(method).uri(path).header("content-type", format).body(body);
        let request = request.map_err(|error| Unseen::Failed(error.to_string()))?;
        self.in_time(async { self.client.request_text(request).await.map_err(|error| unseen(&error)) }).await
    }

    pub async fn send(&self, method: Method, path: &str, object: Option<&Value>) -> Seen<Value> {
        let answer = self.request_text(method, path, object.map(Value::to_string).unwrap_or_default().into()).await?;
        serde_json::from_str(&answer).map_err(|error| Unseen::Failed(format!("the answer is no JSON: {error}")))
    }

    pub async fn get(&self, path: &str) -> Seen<Value> {
        self.send(Method::GET, path, None).await
    }

    pub async fn object(&self, collection: &str, name: &str) -> Seen<Value> {
        self.get(&format!("{collection}/{}", escaped(name))).await
    }

    /// An object in the namespace of the control plane.
    pub async fn own_object(&self, api_version: &str, plural: &str, name: &str) -> Seen<Value> {
        self.object(&collection(api_version, plural, Some(self.dapr_namespace())), name).await
    }

    /// Lists in pages, and keeps only what `keep` makes of each object.
    pub async fn list<T>(&self, path: &str, keep: impl Fn(Value) -> Option<T>) -> Seen<Vec<T>> {
        let separator = if path.contains('?') { '&' } else { '?' };
        let (mut kept, mut next) = (Vec::new(), String::new());
        loop {
            let mut page = self.get(&format!("{path}{separator}limit={PAGE}&continue={next}")).await?;
            next = escaped(text(&page["metadata"]["continue"]));
            if let Some(Value::Array(items)) = page.get_mut("items").map(Value::take) {
                kept.extend(items.into_iter().filter_map(&keep));
            }
            if next.is_empty() {
                return Ok(kept);
            }
        }
    }

    /// The pods that use Dapr, by namespace and app.
    pub async fn app_pods(&self, namespace: Option<&str>) -> Seen<Vec<Pod>> {
        let mut pods = self.list(&collection("v1", "pods", namespace), |pod| Pod::of_app(&pod)).await?;
        pods.sort_by(|a, b| (&a.namespace, &a.app_id, &a.name).cmp(&(&b.namespace, &b.app_id, &b.name)));
        Ok(pods)
    }

    /// A limit may cut a log within a character.
    async fn get_lossy(&self, path: &str) -> Seen<String> {
        let failed = |error: &(dyn std::error::Error + 'static)| Unseen::Failed(root_cause(error));
        let request = Request::get(path).body(Vec::new()).map_err(|error| failed(&error))?;
        let read = async {
            let (body, mut bytes) =
                (self.client.request_stream(request).await.map_err(|error| unseen(&error))?, Vec::new());
            std::pin::pin!(body).read_to_end(&mut bytes).await.map_err(|error| failed(&error))?;
            Ok(String::from_utf8_lossy(&bytes).into())
        };
        self.in_time(read).await
    }

    /// The log of the pod's container of Dapr: all of a short one, and otherwise its beginning and its end.
    pub async fn log(&self, pod: &Pod, run: Run) -> Seen<Log> {
        let (pods, container) =
            (collection("v1", "pods", Some(&pod.namespace)), pod.container.as_ref().ok_or(Unseen::Absent)?);
        let previous = run == Run::Former;
        let path = format!("{pods}/{}/log?container={}&previous={previous}&timestamps=true", pod.name, container.name);
        let beginning = self.get_lossy(&format!("{path}&limitBytes={LOG_BEGINNING}")).await?;
        if LOG_IS_GONE.iter().any(|answer| beginning.starts_with(answer)) {
            return Err(Unseen::Failed("the container has just been replaced; try again".into()));
        }
        let is_cut = beginning.len() >= LOG_BEGINNING;
        let end = if is_cut { Some(self.get_lossy(&format!("{path}&{LOG_END}")).await?) } else { None };
        Ok(Log::read(&beginning, end.as_deref()))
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

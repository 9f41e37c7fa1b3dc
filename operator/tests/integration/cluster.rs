//! A cluster in this process, in which tasks of the operator run.

use std::ops::Deref;
use std::time::Duration;

use identity::Namespace;
use operator::core::api_kind::ApiKind;
use operator::eviction::{self, Gate};
use operator::metrics::Metrics;
use prometheus_client::registry::Registry;
use runtime::CancellationToken;
use runtime::events::Events;
use serde_json::Value;
use testkit::api_server::{ApiServer, Verb};
use tokio::task::JoinSet;

/// Time limit of all waits. Most tests have a paused clock.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// An Event that the operator created.
#[derive(Debug, PartialEq, Eq)]
pub struct CreatedEvent {
    pub reason: String,
    /// Name of the object that it is about.
    pub object: String,
    pub message: String,
}

#[derive(Clone)]
pub struct Cluster(ApiServer);

impl Deref for Cluster {
    type Target = ApiServer;

    fn deref(&self) -> &ApiServer {
        &self.0
    }
}

/// Without namespaces, for the whole cluster.
pub fn gate(client: kube::Client, namespaces: &[&str]) -> Gate {
    let mut scopes: Vec<_> = namespaces.iter().map(|name| Some(Namespace::parse(name).unwrap())).collect();
    scopes.extend(namespaces.is_empty().then_some(None));
    Gate::new(eviction::cluster::Cluster { client, namespace: Namespace::parse("dapr-system").unwrap(), scopes })
}

/// A running task of the operator.
pub struct Running {
    pub registry: Registry,
    pub stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Running {
    pub fn metrics(&self) -> String {
        runtime::metrics::exposition(&self.registry).unwrap()
    }

    /// Stops the task and waits for its end.
    pub async fn end(mut self) {
        self.stop.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap();
        }
    }
}

impl Cluster {
    pub fn new() -> Self {
        let server = ApiServer::new();
        for (root, plurals) in [
            ("/api/v1", &["configmaps", "events", "namespaces", "pods", "services"][..]),
            ("/apis/apps/v1", &["deployments", "replicasets", "statefulsets"]),
            ("/apis/argoproj.io/v1alpha1", &["rollouts"]),
            ("/apis/admissionregistration.k8s.io/v1", &["mutatingwebhookconfigurations"]),
        ] {
            for plural in plurals {
                server.serve(root, plural);
            }
        }
        for kind in ApiKind::ALL {
            let root = format!("/apis/{}", kind.api_version());
            server.serve(&root, kind.plural());
            server.serve(&root, &format!("{}/status", kind.plural()));
        }
        Self(server)
    }

    /// Runs `work` against this cluster, with a recorder of Events beside it.
    pub fn run<F>(&self, work: impl FnOnce(kube::Client, Metrics, Events, CancellationToken) -> F) -> Running
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let (stop, mut tasks) = (CancellationToken::new(), JoinSet::new());
        let (events, recorder) = Events::new(Some(self.client()), "operator");
        let stopped = stop.clone();
        tasks.spawn(async move { recorder.run(stopped).await.unwrap() });
        tasks.spawn(work(self.client(), metrics, events, stop.clone()));
        Running { registry, stop, tasks }
    }

    /// Creates or replaces the object that its metadata names.
    #[expect(clippy::needless_pass_by_value, reason = "most callers have just built the object")]
    pub fn put(&self, plural: &str, object: Value) {
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default();
        self.0.put(plural, text("namespace"), text("name"), &object);
    }

    /// All writes except those of Events, as `METHOD path`.
    pub fn writes(&self) -> Vec<String> {
        let writes =
            self.asked().into_iter().filter(|asked| asked.verb == Verb::Write && !asked.path.ends_with("/events"));
        writes.map(|asked| format!("{} {}", asked.method, asked.path)).collect()
    }

    /// The Events so far.
    pub fn events(&self) -> Vec<CreatedEvent> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let created = |event: Value| CreatedEvent {
            reason: text(&event["reason"]),
            object: text(&event["involvedObject"]["name"]),
            message: text(&event["message"]),
        };
        self.requests("POST", "/events").into_iter().map(created).collect()
    }

    /// Waits until `condition` holds.
    pub async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        testkit::wait_until(what, DEADLINE, || async { condition(self).then_some(()) }).await;
    }
}

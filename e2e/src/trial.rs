//! A namespace for a single test, with small applications. Tests observe the effects on their sidecars.
//!
//! Tests can run concurrently, because each has its own namespace.

mod app;
mod dry_run;
mod guard;
pub mod objects;
mod peer;
pub mod script;
mod sidecar;
mod watched;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::manifests::apply;
use cluster::pods::is_ready_with_sidecar;
use cluster::{Cluster, wait_for};
use k8s_openapi::api::core::v1::{Event, Namespace, Pod};
use kube::api::{Api, DeleteParams, DynamicObject, GroupVersionKind, ListParams};
use kube::discovery;
use programs::progress::say;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

pub use self::app::{App, on_older_releases};
pub use self::peer::{Peer, Received};
pub use self::sidecar::{Reload, Sidecar};
pub use self::watched::Watched;

/// Time limit for a deleted namespace to disappear, even with 50 pods.
const GONE: Duration = Duration::from_mins(5);
/// Time limit for a pod with its sidecar to become ready, even on a busy machine.
const READY: Duration = Duration::from_secs(90);
/// Interval of repeated checks.
const LOOK: Duration = Duration::from_secs(1);
/// Number of warning Events that a failed test prints.
const WARNINGS: usize = 4;

pub struct Trial {
    pub access: Access,
    pub cluster: Cluster,
    pub namespace: &'static str,
}

/// Runs a test in a new namespace. If the test fails, the namespace stays until the runner has saved its logs.
pub async fn with_namespace(namespace: &'static str, test: impl AsyncFnOnce(&Trial) -> Result<()>) -> Result<()> {
    let trial = Trial { access: Access::running().await?, cluster: Cluster::current()?, namespace };
    trial.create_namespace().await?;
    if let Err(error) = Box::pin(test(&trial)).await {
        trial.say_warnings();
        return Err(error);
    }
    trial.delete_namespace().await
}

/// Runs a test in a namespace that stays for the next test of its series. The runner deletes it after the last one.
pub async fn with_kept_namespace(namespace: &'static str, test: impl AsyncFnOnce(&Trial) -> Result<()>) -> Result<()> {
    let trial = Trial { access: Access::running().await?, cluster: Cluster::current()?, namespace };
    let kept = Api::<Namespace>::all(trial.access.client()).get_opt(namespace).await?;
    if kept.is_none_or(|kept| kept.metadata.deletion_timestamp.is_some()) {
        trial.create_namespace().await?;
    }
    Box::pin(test(&trial)).await
}

/// Waits until a deleted namespace has disappeared with its pods.
pub async fn namespace_is_gone(access: &Access, namespace: &str) -> Result<()> {
    let namespaces = Api::<Namespace>::all(access.client());
    wait_for(&format!("the namespace {namespace} is gone"), GONE, async || {
        Ok(namespaces.get_opt(namespace).await?.is_none().then_some(()))
    })
    .await
}

/// Repeats `check` during `window`. Fails as soon as it fails.
pub async fn holds_for(window: Duration, mut check: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let began = Instant::now();
    loop {
        check().await.with_context(|| format!("after {} s of {window:?}", began.elapsed().as_secs()))?;
        if began.elapsed() >= window {
            return Ok(());
        }
        sleep(LOOK).await;
    }
}

fn version_of(kind: &str) -> &'static str {
    if kind == "Subscription" { "v2alpha1" } else { "v1alpha1" }
}

impl Trial {
    /// Waits until the namespace of an earlier run is gone, because its objects would affect the test.
    async fn create_namespace(&self) -> Result<()> {
        let namespaces = Api::<Namespace>::all(self.access.client());
        if namespaces.get_opt(self.namespace).await?.is_some() {
            namespaces.delete(self.namespace, &DeleteParams::default()).await?;
        }
        namespace_is_gone(&self.access, self.namespace).await?;
        apply(&self.access, cluster::reset::namespace_of_a_test(self.namespace)).await
    }

    async fn delete_namespace(&self) -> Result<()> {
        let namespaces = Api::<Namespace>::all(self.access.client());
        namespaces.delete(self.namespace, &DeleteParams::default()).await.map(drop).context("delete the namespace")
    }

    /// Prints the latest warnings about the namespace's pods, which tell why one has not started.
    fn say_warnings(&self) {
        let get = ["get", "events", "-n", self.namespace, "--sort-by=.lastTimestamp", "--no-headers"];
        let of_pods = "--field-selector=type=Warning,involvedObject.kind=Pod";
        let events = self.cluster.kubectl(&[&get[..], &[of_pods]].concat()).unwrap_or_default();
        events.lines().skip(events.lines().count().saturating_sub(WARNINGS)).for_each(say);
    }

    /// Applies an object in the namespace. Fields that an earlier call set and this one omits are removed.
    pub async fn apply(&self, mut object: Value) -> Result<()> {
        object["metadata"]["namespace"] = self.namespace.into();
        apply(&self.access, object).await
    }

    pub async fn apply_secret(&self, name: &str, values: Value) -> Result<()> {
        let mut secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name } });
        secret["stringData"] = values;
        self.apply(secret).await
    }

    /// Applies a Dapr object. `fields` are all fields besides its name, such as `spec`.
    pub async fn apply_dapr(&self, kind: &str, name: &str, mut fields: Value) -> Result<()> {
        fields["apiVersion"] = format!("dapr.io/{}", version_of(kind)).into();
        fields["kind"] = kind.into();
        fields["metadata"] = json!({ "name": name });
        self.apply(fields).await
    }

    /// Deletes a Dapr object.
    pub async fn delete_dapr(&self, kind: &str, name: &str) -> Result<()> {
        let kind = GroupVersionKind::gvk("dapr.io", version_of(kind), kind);
        let (resource, _) = discovery::pinned_kind(&self.access.client(), &kind).await?;
        let objects = Api::<DynamicObject>::namespaced_with(self.access.client(), self.namespace, &resource);
        objects.delete(name, &DeleteParams::default()).await?;
        say(format!("deleted {} {name}", kind.kind));
        Ok(())
    }

    /// Returns the messages of the warning Events for an object.
    pub async fn warnings(&self, kind: &str, name: &str) -> Result<Vec<String>> {
        let about = ListParams::default().fields(&format!("involvedObject.kind={kind},involvedObject.name={name}"));
        let events = Api::<Event>::namespaced(self.access.client(), self.namespace).list(&about).await?;
        let warnings = events.items.into_iter().filter(|event| event.type_.as_deref() == Some("Warning"));
        Ok(warnings.filter_map(|event| event.message).collect())
    }

    /// For a test that has installed the control plane. kube-proxy learns of a ready injector about a second later.
    pub async fn wait_for_injection(&self) -> Result<()> {
        quickstart::applications::wait_for_injection(&self.access, self.namespace).await
    }

    /// Applies an application, and waits until all its pods are ready with their sidecars.
    pub async fn deploy(&self, app: &App) -> Result<Vec<Sidecar>> {
        self.apply(app.deployment()).await?;
        self.ready(app).await
    }

    /// Waits until the application has exactly its number of pods, all ready with their sidecars.
    pub async fn ready(&self, app: &App) -> Result<Vec<Sidecar>> {
        wait_for(&format!("{} is ready in {}", app.id, self.namespace), READY, async || {
            let pods = self.access.pods(self.namespace, &app.id).await?;
            let ready = pods.iter().filter(|pod| is_ready_with_sidecar(pod)).count();
            ensure!(pods.len() == app.replicas && ready == app.replicas, "{ready} of {} pods are ready", pods.len());
            Ok(Some(pods.iter().map(|pod| self.sidecar_of(pod)).collect()))
        })
        .await
    }

    pub fn sidecar_of(&self, pod: &Pod) -> Sidecar {
        Sidecar::new(&self.access, self.namespace, pod.metadata.name.as_deref().unwrap_or_default())
    }
}

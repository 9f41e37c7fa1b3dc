//! The namespace for measurements of actors, with hosts and callers that have the sidecar of one release.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::{Access, Port};
use cluster::manifests::{apply, objects};
use cluster::pods::{is_ready_with_sidecar, sidecar_image};
use cluster::process::Identity;
use cluster::{Cluster, wait_for};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams};
use programs::modules::e2e_folder;
use programs::upstream::Release;
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::Call;
use super::turns::{self, Turn};

pub const HOSTS: &str = "actor-host";
const CALLERS: &str = "actor-caller";
const CALLER_PODS: usize = 3;
const APP_PORT: u16 = 8080;
/// Ten sidecars start while the rest of the cluster uses the same cores.
const READY_TIMEOUT: Duration = Duration::from_mins(3);
const GONE_TIMEOUT: Duration = Duration::from_mins(2);

/// Short calls per second from each caller. They keep the actors busy, and leave two cores time for starting pods.
pub const RATE: u32 = 5;
/// Short enough that calls that wait for each other end within the drain.
const SHORT_TURN_MS: u32 = 300;
pub const SHORT_ACTORS: usize = 30;
/// Each of these actors has one caller, which calls it again and again.
pub const LONG_ACTORS: usize = 10;
/// Just shorter than the drain of 2 s.
pub const LONG_TURN_MS: u32 = 1_500;

pub struct Stage {
    cluster: Cluster,
    access: Access,
    namespace: String,
    callers: Vec<String>,
}

/// The answer of a caller that is stopped.
#[derive(Deserialize)]
struct Stopped {
    calls: Vec<Call>,
}

impl Stage {
    /// Creates the namespace with one host and the callers, and waits until all are ready.
    pub async fn set(cluster: &Cluster, access: &Access, release: &Release) -> Result<Self> {
        let mut stage = Self::create(cluster, access, release, [1, CALLER_PODS]).await?;
        stage.callers = access.pod_names(&stage.namespace, CALLERS).await?;
        Ok(stage)
    }

    /// The same with so many hosts, and without callers.
    pub async fn of_hosts(cluster: &Cluster, access: &Access, release: &Release, hosts: usize) -> Result<Self> {
        Self::create(cluster, access, release, [hosts, 0]).await
    }

    async fn create(
        cluster: &Cluster,
        access: &Access,
        release: &Release,
        [hosts, callers]: [usize; 2],
    ) -> Result<Self> {
        let namespace = format!("actors-{}", release.version.replace('.', "-"));
        let stage = Self { cluster: cluster.clone(), access: access.clone(), namespace, callers: Vec::new() };
        stage.remove().await?;
        stage.wait_until_removed().await?;
        let password = &cluster.credentials()?.valkey_password;
        apply(access, cluster::reset::namespace_of_a_test(&stage.namespace)).await?;
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": { "name": "valkey-credentials", "namespace": stage.namespace },
            "stringData": { "password": password },
        });
        apply(access, secret).await?;
        let journal = format!("turns-{}-{}", release.version, rand::random::<u32>());
        for mut object in objects(&e2e_folder().join("samples/actor-host/actors.yaml"))? {
            if object["kind"] == "Deployment" {
                object["spec"]["replicas"] = if object["metadata"]["name"] == HOSTS { hosts } else { callers }.into();
            }
            apply(access, placed(object, &stage.namespace, &release.sidecar_image_name(), &journal)?).await?;
        }
        stage.wait_for_pods(CALLERS, callers).await?;
        stage.wait_for_pods(HOSTS, hosts).await?;
        stage.ensure_sidecars(&release.sidecar_image_name()).await?;
        Ok(stage)
    }

    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Does not wait for the end of the pods.
    pub async fn remove(&self) -> Result<()> {
        let namespaces = Api::<Namespace>::all(self.access.client());
        if namespaces.get_opt(&self.namespace).await?.is_some() {
            namespaces.delete(&self.namespace, &DeleteParams::default()).await?;
        }
        Ok(())
    }

    async fn wait_until_removed(&self) -> Result<()> {
        let namespaces = Api::<Namespace>::all(self.access.client());
        wait_for(&format!("an earlier namespace {} is gone", self.namespace), GONE_TIMEOUT, async || {
            Ok(namespaces.get_opt(&self.namespace).await?.is_none().then_some(()))
        })
        .await
    }

    /// With another sidecar all results would be wrong.
    async fn ensure_sidecars(&self, image: &str) -> Result<()> {
        for app in [HOSTS, CALLERS] {
            for pod in self.access.pods(&self.namespace, app).await? {
                let used = sidecar_image(&pod);
                ensure!(used == Some(image), "{app} runs with {used:?}, not with {image}");
            }
        }
        Ok(())
    }

    pub async fn scale(&self, hosts: usize) -> Result<()> {
        let api = Api::<Deployment>::namespaced(self.access.client(), &self.namespace);
        let patch = json!({ "spec": { "replicas": hosts } });
        api.patch(HOSTS, &PatchParams::default(), &Patch::Merge(&patch)).await?;
        Ok(())
    }

    /// Waits until this number of hosts is ready and no other pod is left.
    pub async fn wait_for_hosts(&self, hosts: usize) -> Result<()> {
        self.wait_for_pods(HOSTS, hosts).await
    }

    async fn wait_for_pods(&self, app: &str, wanted: usize) -> Result<()> {
        let api = Api::<Pod>::namespaced(self.access.client(), &self.namespace);
        wait_for(&format!("{app} has {wanted} ready pods"), READY_TIMEOUT, async || {
            let pods = api.list(&ListParams::default().labels(&format!("app={app}"))).await?.items;
            let ready = pods.iter().filter(|pod| is_ready_with_sidecar(pod)).count();
            ensure!(pods.len() == wanted && ready == wanted, "{ready} of {} pods are ready", pods.len());
            Ok(Some(()))
        })
        .await
    }

    /// Returns the name of a host's pod, and the process of its sidecar.
    pub async fn sidecar_of_a_host(&self) -> Result<(String, Identity)> {
        let pod = self.access.pods(&self.namespace, HOSTS).await?.pop().context("there is no host")?;
        let name = pod.metadata.name.unwrap_or_default();
        let process = self.process(&self.namespace, &name, "daprd")?;
        Ok((name, process))
    }

    pub fn process(&self, namespace: &str, pod: &str, container: &str) -> Result<Identity> {
        let process = self.cluster.container_processes(namespace, pod, container)?.into_iter().next();
        process.with_context(|| format!("container {container} of {namespace}/{pod} has no process on this machine"))
    }

    /// The current hosts become the callers, and start their calls.
    pub async fn let_hosts_call(&mut self) -> Result<()> {
        self.callers = self.access.pod_names(&self.namespace, HOSTS).await?;
        self.start_calls().await
    }

    pub async fn start_calls(&self) -> Result<()> {
        for (index, caller) in self.callers.iter().enumerate() {
            let long = (index..LONG_ACTORS).step_by(self.callers.len()).map(|n| format!("long-{n}"));
            let plan = json!({
                "type": "Turns", "rate": RATE, "actors": SHORT_ACTORS, "turn_ms": SHORT_TURN_MS,
                "first": index * SHORT_ACTORS / self.callers.len(),
                "long": long.collect::<Vec<_>>(), "long_turn_ms": LONG_TURN_MS,
            });
            self.access.ask_json(self.port(caller), "POST", "/calls/start", Some(&plan)).await?;
        }
        Ok(())
    }

    /// Waits until the last calls have ended, and returns all.
    pub async fn stop_calls(&self) -> Result<Vec<Call>> {
        let mut calls = Vec::new();
        for caller in &self.callers {
            let stopped = self.access.ask_json(self.port(caller), "POST", "/calls/stop", None).await?;
            calls.extend(serde_json::from_value::<Stopped>(stopped).context("read the calls of a caller")?.calls);
        }
        Ok(calls)
    }

    /// All turns since the creation of the namespace.
    pub async fn turns(&self) -> Result<Vec<Turn>> {
        self.turns_read_by(|_| true).await
    }

    /// The same, from a caller that is sure to stay.
    pub async fn turns_read_by(&self, stays: impl Fn(&str) -> bool) -> Result<Vec<Turn>> {
        let caller = self.callers.iter().find(|caller| stays(caller)).context("there are no callers")?;
        let answer = self.access.ask(self.port(caller), "GET", "/journal", None).await?;
        ensure!(answer.status == 200, "the journal cannot be read: {}", answer.body);
        turns::parse(&answer.body)
    }

    fn port<'a>(&'a self, pod: &'a str) -> Port<'a> {
        Port { namespace: &self.namespace, pod, number: APP_PORT }
    }
}

/// Puts an object of the manifest into the namespace. Its pods get the sidecar and the journal.
fn placed(mut object: Value, namespace: &str, sidecar: &str, journal: &str) -> Result<Value> {
    object["metadata"]["namespace"] = namespace.into();
    if object["kind"] == "Deployment" {
        let template = &mut object["spec"]["template"];
        template["metadata"]["annotations"]["dapr.io/sidecar-image"] = sidecar.into();
        let env = template.pointer_mut("/spec/containers/0/env").and_then(Value::as_array_mut);
        env.context("the Deployment has no environment")?.push(json!({ "name": "JOURNAL", "value": journal }));
    }
    Ok(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deployments_of_the_manifest_get_sidecar_and_journal() {
        let all = objects(&e2e_folder().join("samples/actor-host/actors.yaml")).unwrap();
        let placed: Vec<Value> = all.into_iter().map(|o| placed(o, "ns", "image:1", "key").unwrap()).collect();
        assert!(placed.iter().all(|object| object["metadata"]["namespace"] == "ns"));
        let deployments: Vec<_> = placed.iter().filter(|object| object["kind"] == "Deployment").collect();
        assert_eq!(deployments.len(), 2);
        for deployment in deployments {
            let template = &deployment["spec"]["template"];
            assert_eq!(template["metadata"]["annotations"]["dapr.io/sidecar-image"], "image:1");
            let env = template["spec"]["containers"][0]["env"].as_array().unwrap();
            assert!(env.contains(&json!({ "name": "JOURNAL", "value": "key" })));
        }
    }

    #[test]
    fn long_turns_are_shorter_than_the_drain_of_the_hosts() {
        let source = std::fs::read_to_string(e2e_folder().join("samples/actor-host/turns.go")).unwrap();
        let (_, drain) = source.split_once(r#""drainOngoingCallTimeout": ""#).unwrap();
        let seconds: u32 = drain.split_once('s').unwrap().0.parse().unwrap();
        assert!(LONG_TURN_MS < seconds * 1_000);
    }
}

//! A running daprd: its log, metadata and API.

use anyhow::{Context, Result, bail, ensure};
use cluster::access::{Access, Answer, Port};
use cluster::pods::{is_ready_with_sidecar, restarts};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, LogParams};
use serde_json::{Value, json};

/// Port for the metadata outside of the pod.
const PUBLIC_PORT: u16 = 3501;
const API_PORT: u16 = 3500;
/// End of daprd's log line about a reload: `Received <kind> <event> event: <object> - triggering SIGHUP reload`.
const RELOAD: &str = " - triggering SIGHUP reload";

#[derive(Clone)]
pub struct Sidecar {
    access: Access,
    namespace: String,
    pub pod: String,
}

/// Reason why a sidecar restarted its runtime within its process: `HTTPEndpoint CREATED event: region (http://…)`.
pub type Reload = String;

impl Sidecar {
    pub fn new(access: &Access, namespace: &str, pod: &str) -> Self {
        Self { access: access.clone(), namespace: namespace.to_owned(), pod: pod.to_owned() }
    }

    fn port(&self, number: u16) -> Port<'_> {
        Port { namespace: &self.namespace, pod: &self.pod, number }
    }

    /// Returns the log of the current container.
    pub async fn log(&self) -> Result<String> {
        let of_daprd = LogParams { container: Some("daprd".to_owned()), ..LogParams::default() };
        let pods = Api::<Pod>::namespaced(self.access.client(), &self.namespace);
        pods.logs(&self.pod, &of_daprd).await.with_context(|| format!("read the log of the sidecar of {}", self.pod))
    }

    /// Returns the number of lines in the log that contain `text`.
    pub async fn logged(&self, text: &str) -> Result<usize> {
        Ok(self.log().await?.lines().filter(|line| line.contains(text)).count())
    }

    /// Returns all reloads of the runtime. A reload does not restart the container.
    pub async fn reloads(&self) -> Result<Vec<Reload>> {
        Ok(reloads_in(&self.log().await?))
    }

    /// Fails unless the pod is ready, no container was restarted, and the runtime was not reloaded.
    pub async fn is_undisturbed(&self) -> Result<()> {
        self.reloaded_at_most(0).await?;
        ensure!(is_ready_with_sidecar(&self.read_pod().await?), "{} is not ready", self.pod);
        Ok(())
    }

    /// Fails if a container was restarted, or if the runtime was reloaded more than `allowed` times.
    pub async fn reloaded_at_most(&self, allowed: usize) -> Result<()> {
        let restarts = self.restarts().await?;
        if restarts > 0 {
            bail!(
                "{}: {restarts} containers were restarted, the log of the last one ends with: {}",
                self.pod,
                self.previous_log().await?
            );
        }
        let reloads = self.reloads().await?;
        let (count, last) = (reloads.len(), reloads.last());
        ensure!(count <= allowed, "{}: {count} reloads, {allowed} allowed, the last for {last:?}", self.pod);
        Ok(())
    }

    /// Returns the number of restarts of all containers in the pod.
    pub async fn restarts(&self) -> Result<i32> {
        Ok(restarts(&self.read_pod().await?))
    }

    async fn read_pod(&self) -> Result<Pod> {
        let pods = Api::<Pod>::namespaced(self.access.client(), &self.namespace);
        pods.get(&self.pod).await.with_context(|| format!("read pod {}", self.pod))
    }

    /// Returns the end of its log before the last restart.
    pub async fn previous_log(&self) -> Result<String> {
        let previous = LogParams {
            container: Some("daprd".to_owned()),
            previous: true,
            tail_lines: Some(2),
            ..LogParams::default()
        };
        Ok(Api::<Pod>::namespaced(self.access.client(), &self.namespace).logs(&self.pod, &previous).await?)
    }

    pub async fn metadata(&self) -> Result<Value> {
        self.access.ask_json(self.port(PUBLIC_PORT), "GET", "/v1.0/metadata", None).await
    }

    /// Returns the names in a list of the metadata, such as `components`, `httpEndpoints` or `mcpServers`. For
    /// `subscriptions`, which have no names, it returns the topics.
    pub async fn names(&self, list: &str) -> Result<Vec<String>> {
        let metadata = self.metadata().await?;
        let key = if list == "subscriptions" { "topic" } else { "name" };
        let names = metadata[list].as_array().into_iter().flatten();
        Ok(names.filter_map(|entry| entry[key].as_str().map(str::to_owned)).collect())
    }

    /// Fails unless a list of the metadata has this name.
    pub async fn has(&self, list: &str, name: &str) -> Result<()> {
        let names = self.names(list).await?;
        ensure!(names.iter().any(|known| known == name), "{}: {name} is not among its {list}: {names:?}", self.pod);
        Ok(())
    }

    /// Fails if a list of the metadata has this name.
    pub async fn lacks(&self, list: &str, name: &str) -> Result<()> {
        let names = self.names(list).await?;
        ensure!(names.iter().all(|known| known != name), "{}: {name} is among its {list}", self.pod);
        Ok(())
    }

    /// Sends a request to the sidecar's API.
    pub async fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Answer> {
        self.access.ask(self.port(API_PORT), method, path, body).await
    }

    /// Fails unless a state store returns the value that was saved in it.
    pub async fn keeps_state(&self, store: &str) -> Result<()> {
        let entry = json!([{ "key": "kept", "value": self.pod }]);
        let path = format!("/v1.0/state/{store}");
        let saved = self.ask("POST", &path, Some(&entry)).await?;
        ensure!(saved.status == 204, "{}: {store} answered {}: {}", self.pod, saved.status, saved.body.trim());
        let read = self.kept_state(store).await?;
        ensure!(read.as_ref() == Some(&json!(self.pod)), "{}: {store} kept {read:?}", self.pod);
        Ok(())
    }

    /// Returns the value that [`Sidecar::keeps_state`] saved, if there is one.
    pub async fn kept_state(&self, store: &str) -> Result<Option<Value>> {
        let read = self.ask("GET", &format!("/v1.0/state/{store}/kept"), None).await?;
        match read.status {
            200 => serde_json::from_str(&read.body).map(Some).context("the state is no JSON"),
            204 => Ok(None),
            status => bail!("{}: {store} answered {status}: {}", self.pod, read.body.trim()),
        }
    }
}

fn reloads_in(log: &str) -> Vec<Reload> {
    let triggers = log.lines().filter_map(|line| line.split_once(RELOAD)).map(|(before, _)| before);
    triggers.map(|line| line.split_once("Received ").map_or(line, |(_, event)| event).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reloads_are_found_with_their_reasons() {
        let log = "time=\"t\" level=info msg=\"Starting to watch HTTPEndpoint updates for SIGHUP reload\" ver=1.18.3\n\
            time=\"t\" level=info msg=\"Received HTTPEndpoint CREATED event: region (http://x) - triggering SIGHUP reload\" a=b\n";
        assert_eq!(reloads_in(log), ["HTTPEndpoint CREATED event: region (http://x)"]);
    }
}

//! Access to Kubernetes objects, and to the HTTP ports of pods through the API server.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ListParams};
use kube::client::Body;
use serde::Deserialize;
use serde_json::Value;

use crate::Cluster;

/// Time limit for the answer of a pod. The slowest check takes up to 90 s.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(2);

#[derive(Clone)]
pub struct Access {
    client: Client,
    /// Repeats no request. The other client would hide that a pod has answered 429, 503 or 504.
    to_pods: Client,
}

/// The answer of a pod or of the API server.
#[derive(Debug, Clone)]
pub struct Answer {
    pub status: u16,
    /// Warnings of the API server.
    pub warnings: Vec<String>,
    pub body: String,
}

/// The result of a check in the samples.
#[derive(Debug, Clone, Deserialize)]
pub struct Verdict {
    pub ok: bool,
    /// What the check observed.
    pub seen: String,
    /// Where to look after a failure.
    #[serde(default)]
    pub look: String,
}

#[derive(Debug, Clone, Copy)]
pub struct Port<'a> {
    pub namespace: &'a str,
    pub pod: &'a str,
    pub number: u16,
}

impl Port<'_> {
    /// URL of the port in the API server's proxy.
    fn url(&self, path: &str) -> String {
        let Port { namespace, pod, number } = self;
        format!("/api/v1/namespaces/{namespace}/pods/{pod}:{number}/proxy{path}")
    }
}

impl Access {
    /// Connects to the running cluster. Fails if there is none, so that tests do not pass without one.
    pub async fn running() -> Result<Self> {
        let cluster = Cluster::current().context("these tests need the cluster that `make e2e` starts")?;
        Self::to(&cluster).await
    }

    /// Connects to a cluster and queries the version of its API server.
    pub async fn to(cluster: &Cluster) -> Result<Self> {
        let client = cluster.admin().connect().await?;
        client.apiserver_version().await.context("ask the API server for its version")?;
        let mut config = cluster.admin().config().await?;
        config.default_retry = false;
        Ok(Self { client, to_pods: config.try_into()? })
    }

    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the pods with this value of the label `app`, ordered by name. Omits terminating pods.
    pub async fn pods(&self, namespace: &str, app: &str) -> Result<Vec<Pod>> {
        let api = Api::<Pod>::namespaced(self.client.clone(), namespace);
        let list = api.list(&ListParams::default().labels(&format!("app={app}"))).await;
        let mut pods = list.with_context(|| format!("list the pods of {app} in {namespace}"))?.items;
        pods.retain(|pod| pod.metadata.deletion_timestamp.is_none());
        pods.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
        Ok(pods)
    }

    pub async fn pod_names(&self, namespace: &str, app: &str) -> Result<Vec<String>> {
        Ok(self.pods(namespace, app).await?.into_iter().filter_map(|pod| pod.metadata.name).collect())
    }

    /// Sends an HTTP request to a port of a pod, through the API server.
    pub async fn ask(&self, port: Port<'_>, method: &str, path: &str, body: Option<&Value>) -> Result<Answer> {
        send(&self.to_pods, json_request(method, &port.url(path), &[], body)?)
            .await
            .with_context(|| format!("{method} {path} of pod {}", port.pod))
    }

    /// Returns the JSON in an answer with status 200. Any other answer is an error.
    pub async fn ask_json(&self, port: Port<'_>, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        let answer = self.ask(port, method, path, body).await?;
        if answer.status != 200 {
            bail!("{method} {path} of pod {} answered {}: {}", port.pod, answer.status, answer.body.trim());
        }
        serde_json::from_str(&answer.body).with_context(|| format!("{method} {path} answered no JSON"))
    }

    /// Returns the result of a check in the samples, even if it failed.
    pub async fn verdict(&self, port: Port<'_>, path: &str) -> Result<Verdict> {
        let answer = self.ask(port, "GET", path, None).await?;
        serde_json::from_str(&answer.body)
            .with_context(|| format!("{path} of pod {} answered {}: {}", port.pod, answer.status, answer.body.trim()))
    }

    /// Sends a request to the API server, and returns the answer with any status.
    pub async fn raw(&self, method: &str, url: &str, headers: &[(&str, &str)], body: Option<&Value>) -> Result<Answer> {
        send(&self.client, json_request(method, url, headers, body)?).await
    }
}

fn json_request(
    method: &str,
    url: &str,
    headers: &[(&str, &str)],
    body: Option<&Value>,
) -> Result<http::Request<Vec<u8>>> {
    let mut request = http::Request::builder().method(method).uri(url).header("Content-Type", "application/json");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let bytes = body.map(serde_json::to_vec).transpose()?.unwrap_or_default();
    Ok(request.body(bytes)?)
}

async fn send(client: &Client, request: http::Request<Vec<u8>>) -> Result<Answer> {
    let exchange = async {
        let response = client.send(request.map(Body::from)).await?;
        let status = response.status().as_u16();
        let warnings = response.headers().get_all("Warning").iter();
        let warnings = warnings.filter_map(|w| w.to_str().ok().map(str::to_owned)).collect();
        let body = response.into_body().collect_bytes().await?;
        anyhow::Ok(Answer { status, warnings, body: String::from_utf8_lossy(&body).into_owned() })
    };
    tokio::time::timeout(ANSWER_TIMEOUT, exchange).await.context("no answer in time")?
}

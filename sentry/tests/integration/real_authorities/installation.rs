//! An API server without controllers, and sentry with the settings and rights that the chart gives it.

use std::process::Command;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster::api_server::temporary::TemporaryApiServer;
use programs::cache::Cache;
use programs::command::output;
use programs::ours::chart_folder;
use proto::sentry::v1::SignCertificateRequest;
use proto::sentry::v1::ca_client::CaClient;
use serde::Deserialize as _;
use serde_json::{Value, json};
use testkit::free_port;

use super::until;
use crate::support::api::{BUNDLE, CLUSTER_SENTRY, NAMESPACE};
use crate::support::process::{Sentry, Start};
use crate::support::{certificates, request};

pub struct Kubernetes {
    pub api: TemporaryApiServer,
}

impl Kubernetes {
    pub fn start() -> Self {
        let api = TemporaryApiServer::start(free_port).unwrap();
        api.admin.apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})).unwrap();
        Self { api }
    }

    /// In the namespace of the control plane.
    pub fn kubectl(&self, args: &[&str]) -> String {
        output(self.api.admin.kubectl().args(["--namespace", NAMESPACE]).args(args)).unwrap()
    }

    pub fn get(&self, args: &[&str]) -> Value {
        serde_json::from_str(&self.kubectl(&[&["get", "--output=json"], args].concat())).unwrap()
    }

    pub fn token(&self, account: &str, flags: &[&str]) -> String {
        self.kubectl(&[&["create", "token", account], flags].concat()).trim().to_owned()
    }

    pub fn define(&self, definition: &std::path::Path) {
        self.api.admin.apply(&std::fs::read_to_string(definition).unwrap()).unwrap();
        self.kubectl(&["wait", "--for=condition=Established", "--all", "customresourcedefinitions"]);
    }
}

pub struct Installation<'a> {
    kubernetes: &'a Kubernetes,
}

impl<'a> Installation<'a> {
    pub fn new(kubernetes: &'a Kubernetes) -> Self {
        kubernetes.define(&chart_folder().join("crds/configuration.yaml"));
        Self { kubernetes }
    }

    /// Applies the objects that sentry needs, and returns its Deployment.
    pub fn upgrade(&self, values: &Value) -> Value {
        let file = self.kubernetes.api.state.write("values.json", values.to_string()).unwrap();
        let mut helm = Command::new(programs::conda::HELM.install(&Cache::of_user().unwrap()).unwrap().join("helm"));
        helm.args(["template", "--kube-version=1.34.0", "dapr"]).arg(chart_folder()).args(["--namespace", NAMESPACE]);
        helm.args(["--set", "global.hardened=true,global.mtls.workloadCertTTL=30s,global.mtls.allowedClockSkew=10s"]);
        let rendered = output(helm.arg("--values").arg(file)).unwrap();
        let documents = serde_yaml::Deserializer::from_str(&rendered).map(|it| Value::deserialize(it).unwrap());
        let is_needed = |object: &Value| {
            let names = ["dapr-sentry", BUNDLE, "daprsystem"];
            object["kind"] == "ServiceAccount" || names.iter().any(|name| object["metadata"]["name"] == *name)
        };
        let objects: Vec<Value> = documents.filter(is_needed).collect();
        self.kubernetes.api.admin.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects})).unwrap();
        objects.into_iter().find(|object| object["kind"] == "Deployment").unwrap()
    }

    /// A replica, with what a kubelet would give it.
    pub fn sentry(&self, deployment: &Value) -> Start {
        let (pod, TemporaryApiServer { address, state, .. }) =
            (&deployment["spec"]["template"]["spec"], &self.kubernetes.api);
        let mut start = Start::standalone();
        start.flags = serde_json::from_value(pod["containers"][0]["args"].clone()).unwrap();
        for variable in pod["containers"][0]["env"].as_array().unwrap() {
            start = start.variable(variable["name"].as_str().unwrap(), variable["value"].as_str().unwrap_or(NAMESPACE));
        }
        let path = |name: &str| start.dir.path().join("creds").join(name).display().to_string();
        let (kubeconfig, token) = (path("kubeconfig"), path("token"));
        if let Some(audience) = pod["volumes"][1]["projected"]["sources"][0]["serviceAccountToken"]["audience"].as_str()
        {
            start = start.file("token", self.kubernetes.token("dapr-sentry", &["--audience", audience]));
        }
        let config = json!({
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
            "clusters": [{"name": "c", "cluster": {"server": address, "certificate-authority": state.path("pki/ca.crt")}}],
            "users": [{"name": "c", "user": {"token": self.kubernetes.token("dapr-sentry", &[])}}],
        });
        let start = start.file("kubeconfig", config.to_string()).flag(&format!("--kubeconfig={kubeconfig}"));
        let start = start.flag(&format!("--openbao-token-file={token}")).flag("--root-rotation-settle=5s");
        start.flag("--log-level=debug").variable("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK", "true")
    }

    /// Empty if the Secret lacks the key.
    pub fn stored(&self, key: &str) -> Vec<u8> {
        BASE64_STANDARD
            .decode(self.kubernetes.get(&["secret", BUNDLE])["data"][key].as_str().unwrap_or_default())
            .unwrap()
    }

    pub fn store(&self, values: &Value) {
        self.kubernetes.kubectl(&["patch", "secret", BUNDLE, "--patch", &json!({"stringData": values}).to_string()]);
    }

    pub fn command(&self, command: &str) {
        self.kubernetes.kubectl(&["annotate", "secret", BUNDLE, &format!("dapr.io/ca-rotation={command}")]);
    }

    /// Waits for an Event whose message contains `text`, and returns the message.
    pub async fn event(&self, reason: &str, text: &str) -> String {
        let mut found = None;
        until(&format!("the Event {reason} says {text:?}"), async || {
            let events = self.kubernetes.get(&["events", &format!("--field-selector=reason={reason}")]);
            let mut messages = events["items"].as_array().unwrap().iter().filter_map(|event| event["message"].as_str());
            found = messages.find(|message| message.contains(text)).map(str::to_owned);
            found.is_some()
        })
        .await;
        found.unwrap()
    }

    /// Replaces the pod of an application by one whose sidecar has these anchors.
    pub fn run_pod(&self, anchors: &[u8]) {
        let env = json!([{"name": "DAPR_TRUST_ANCHORS", "value": String::from_utf8_lossy(anchors)}]);
        let metadata = json!({"name": "cart", "namespace": NAMESPACE, "annotations": {"dapr.io/app-id": "cart"}});
        let spec = json!({"serviceAccountName": "dapr-placement", "containers": [{"name": "daprd", "image": "d", "env": env}]});
        self.kubernetes.kubectl(&["delete", "pod", "cart", "--ignore-not-found"]);
        self.kubernetes
            .api
            .admin
            .apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
            .unwrap();
    }

    /// The length of the chain that this pod gets; `None` if it does not accept sentry with these anchors.
    pub async fn chain_length(&self, sentry: &Sentry, anchors: &[u8]) -> Option<usize> {
        let bound = ["--bound-object-kind=Pod", "--bound-object-name=cart", "--audience", CLUSTER_SENTRY];
        let asked = SignCertificateRequest {
            token: self.kubernetes.token("dapr-placement", &bound),
            ..request("cart", NAMESPACE)
        };
        let answer = CaClient::new(sentry.channel(anchors.to_vec(), CLUSTER_SENTRY)).sign_certificate(asked).await;
        Some(certificates(&answer.ok()?.into_inner().workload_certificate).len())
    }
}

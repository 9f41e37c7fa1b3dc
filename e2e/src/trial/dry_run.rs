//! Creates pods in a dry run, which stores nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Answer;
use cluster::pods::{container_names, has_sidecar};
use cluster::wait_for;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::Trial;
use quickstart::applications::{create_in_dry_run, created, probe_pod};

/// Time limit for the injector to notice a Component, and for a new namespace to get its service account.
const KNOWN: Duration = Duration::from_secs(20);

/// Annotations that change the same lists of the pod.
const INTERACTING: [(&str, &str); 6] = [
    ("dapr.io/enable-native-sidecar", "true"),
    ("dapr.io/pluggable-components", "app"),
    ("dapr.io/inject-pluggable-components", "true"),
    ("dapr.io/unix-domain-socket-path", "/socks"),
    ("dapr.io/enable-debug", "true"),
    ("dapr.io/env", "SSL_CERT_DIR=/certificates"),
];

impl Trial {
    /// Returns the API server's answer to the creation of a pod in the namespace, which stores nothing.
    pub async fn dry_run(&self, pod: &Value) -> Result<Answer> {
        let mut pod = pod.clone();
        pod["metadata"]["namespace"] = self.namespace.into();
        create_in_dry_run(&self.access, None, &pod).await
    }

    /// Returns the pod as it would be created.
    pub async fn dry_run_pod(&self, pod: &Value) -> Result<Pod> {
        created(&self.dry_run(pod).await?).with_context(|| pod.to_string())
    }

    /// Applies a controller that creates no pods, and returns `ownerReferences` that name it. A pod needs them to get the
    /// containers of Components.
    pub async fn idle_controller(&self, api_version: &str, kind: &str) -> Result<Value> {
        let labels = json!({ "app": "idle" });
        let mut pod = probe_pod("idle")["spec"].take();
        pod["nodeSelector"] = labels.clone();
        let mut spec = match kind {
            "Job" => json!({ "suspend": true }),
            "DaemonSet" => json!({ "selector": { "matchLabels": labels } }),
            "ReplicationController" => json!({ "replicas": 0 }),
            _ => json!({ "replicas": 0, "selector": { "matchLabels": labels } }),
        };
        pod["restartPolicy"] = if kind == "Job" { "Never" } else { "Always" }.into();
        spec["template"] = json!({ "metadata": { "labels": labels }, "spec": pod });
        let metadata = json!({ "name": "idle" });
        self.apply(json!({ "apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec })).await?;
        let uid = self.cluster.kubectl(&["get", kind, "idle", "-n", self.namespace, "-o=jsonpath={.metadata.uid}"])?;
        Ok(json!([{ "apiVersion": api_version, "kind": kind, "name": "idle", "uid": uid.trim(), "controller": true }]))
    }

    /// Applies a Component that declares a container, and waits until the injector adds that to pods.
    pub async fn declare_container(&self, component: &str, container: &Value) -> Result<()> {
        let annotations = json!({ "dapr.io/component-container": container.to_string() });
        self.apply(json!({
            "apiVersion": "dapr.io/v1alpha1", "kind": "Component",
            "metadata": { "name": component, "annotations": annotations },
            // No sidecar supports the type.
            "spec": { "type": format!("state.{component}"), "version": "v1", "ignoreErrors": true, "metadata": [] },
        }))
        .await?;
        let mut pod = probe_pod("declared");
        pod["metadata"]["ownerReferences"] = self.idle_controller("apps/v1", "ReplicaSet").await?;
        pod["metadata"]["annotations"]["dapr.io/inject-pluggable-components"] = "true".into();
        wait_for(&format!("pods get the container of Component {component}"), KNOWN, async || {
            let tried = self.dry_run_pod(&pod).await?;
            Ok(container_names(&tried).any(|name| name == component).then_some(()))
        })
        .await
    }

    /// Whether the API server accepts pods with a sidecar for every combination of annotations that interact.
    pub async fn accepts_every_combination(&self) -> Result<()> {
        // Upstream reads field names in any case.
        let declared =
            json!({ "Image": "example.com/ledger:1", "volumeMounts": [{ "name": "own", "mountPath": "/own" }] });
        self.declare_container("ledger", &declared).await?;
        let owners = self.idle_controller("apps/v1", "ReplicaSet").await?;
        let specs = [
            json!({}),
            json!({ "automountServiceAccountToken": false }),
            json!({ "hostNetwork": true }),
            json!({ "os": { "name": "linux" } }),
        ];
        for (set, spec) in (0..1 << INTERACTING.len()).flat_map(|set: u32| specs.iter().map(move |spec| (set, spec))) {
            let mut pod = probe_pod("combined");
            pod["metadata"]["ownerReferences"] = owners.clone();
            let chosen = INTERACTING.iter().enumerate().filter(|(bit, _)| (set >> bit) & 1 == 1);
            chosen.for_each(|(_, (key, value))| pod["metadata"]["annotations"][*key] = json!(value));
            for (field, value) in spec.as_object().into_iter().flatten() {
                pod["spec"][field] = value.clone();
            }
            let tried = self.dry_run_pod(&pod).await?;
            ensure!(has_sidecar(&tried), "{pod} got no sidecar");
        }
        Ok(())
    }
}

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
        let specs = [
            json!({}),
            json!({ "automountServiceAccountToken": false }),
            json!({ "hostNetwork": true }),
            json!({ "os": { "name": "linux" } }),
        ];
        for (set, spec) in (0..1 << INTERACTING.len()).flat_map(|set: u32| specs.iter().map(move |spec| (set, spec))) {
            let mut pod = probe_pod("combined");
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

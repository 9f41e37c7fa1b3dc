//! Deployments that end-to-end tests create, each with a sidecar.

use std::collections::BTreeMap;

use programs::upstream::{V1_16, V1_16_PATCHED, V1_17};
use serde_json::{Value, json};

/// A small application with a sidecar. It does nothing by default.
#[derive(Debug, Clone)]
pub struct App {
    /// App id, name of the Deployment, and value of the label `app`.
    pub id: String,
    pub replicas: usize,
    program: String,
    /// The request of the program.
    cpu: &'static str,
    annotations: BTreeMap<String, String>,
    /// Environment variables of the program.
    env: BTreeMap<String, String>,
    /// Labels that the node of its pods must have.
    node: BTreeMap<String, String>,
}

impl App {
    /// Has one pod and the sidecar in the chart.
    pub fn new(id: &str) -> Self {
        let annotations = [
            ("dapr.io/enabled", "true"),
            ("dapr.io/app-id", id),
            // Tests call the sidecar's API from outside of the pod.
            ("dapr.io/sidecar-listen-addresses", "0.0.0.0"),
            ("dapr.io/sidecar-cpu-request", "10m"),
            ("dapr.io/sidecar-memory-request", "16Mi"),
        ];
        let annotations = annotations.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let (env, node) = (BTreeMap::new(), BTreeMap::new());
        Self { id: id.to_owned(), replicas: 1, program: "order-service".to_owned(), cpu: "1m", annotations, env, node }
    }

    /// Sets the name of the sidecar's Configuration.
    #[must_use]
    pub fn configured(self, configuration: &str) -> Self {
        self.annotated("dapr.io/config", configuration)
    }

    /// Requests as much CPU as the samples. With less, it would measure its own wait for a processor.
    #[must_use]
    pub fn measuring(self) -> Self {
        Self { cpu: "20m", ..self }.annotated("dapr.io/sidecar-cpu-request", "70m")
    }

    /// Sets an annotation of the pods.
    #[must_use]
    pub fn annotated(mut self, name: &str, value: &str) -> Self {
        self.annotations.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Sets the program to that of another sample.
    #[must_use]
    pub fn running(mut self, sample: &str) -> Self {
        sample.clone_into(&mut self.program);
        self
    }

    /// Sets an environment variable of the program.
    #[must_use]
    pub fn with_env(mut self, name: &str, value: &str) -> Self {
        self.env.insert(name.to_owned(), value.to_owned());
        self
    }

    #[must_use]
    pub fn on_node(mut self, node: &str) -> Self {
        self.node.insert("kubernetes.io/hostname".to_owned(), node.to_owned());
        self
    }

    #[must_use]
    pub fn replicas(mut self, replicas: usize) -> Self {
        self.replicas = replicas;
        self
    }

    /// Returns the Deployment without a namespace.
    pub fn deployment(&self) -> Value {
        let labels = json!({ "app": self.id });
        let env: Vec<_> = self.env.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
        let container = json!({
            "name": "app", "image": format!("localhost/fuse/{}:latest", self.program),
            "imagePullPolicy": "IfNotPresent", "env": env,
            "resources": { "requests": { "cpu": self.cpu, "memory": "8Mi" } },
        });
        json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": self.id },
            "spec": {
                "replicas": self.replicas, "selector": { "matchLabels": labels },
                "template": {
                    "metadata": { "labels": labels, "annotations": self.annotations },
                    "spec": { "terminationGracePeriodSeconds": 5, "nodeSelector": self.node, "containers": [container] },
                },
            },
        })
    }
}

/// Returns an application for each older release of the sidecar, with this Configuration and the release in its name.
pub fn on_older_releases(configuration: &str) -> [App; 3] {
    let releases = [
        (V1_17.version, V1_17.sidecar_image_name()),
        (V1_16.version, V1_16.sidecar_image_name()),
        (V1_16_PATCHED.version, V1_16_PATCHED.sidecar_image_name()),
    ];
    releases.map(|(version, image)| {
        let app = App::new(&format!("on-{}", version.replace('.', "-")));
        app.configured(configuration).annotated("dapr.io/sidecar-image", &image)
    })
}

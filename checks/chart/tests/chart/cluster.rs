//! An API server for Helm's `lookup`. It answers GET requests for one object and for all objects of a kind.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::{Json, Router};
use serde_json::{Value, json};

use crate::render::{NAMESPACE, Objects, refusal, render};

/// Kind, where its group is served, plural, whether it is namespaced.
const KINDS: [(&str, &str, &str, bool); 12] = [
    ("ConfigMap", "/api/v1", "configmaps", true),
    ("RoleBinding", "/apis/rbac.authorization.k8s.io/v1", "rolebindings", true),
    ("CustomResourceDefinition", "/apis/apiextensions.k8s.io/v1", "customresourcedefinitions", false),
    ("Namespace", "/api/v1", "namespaces", false),
    ("Node", "/api/v1", "nodes", false),
    ("Secret", "/api/v1", "secrets", true),
    ("Service", "/api/v1", "services", true),
    ("Deployment", "/apis/apps/v1", "deployments", true),
    ("StatefulSet", "/apis/apps/v1", "statefulsets", true),
    ("ClusterRole", "/apis/rbac.authorization.k8s.io/v1", "clusterroles", false),
    ("Component", "/apis/dapr.io/v1alpha1", "components", true),
    ("Configuration", "/apis/dapr.io/v1alpha1", "configurations", true),
];
const API_VERSIONS: &str = "dapr.io/v1alpha1/Component,dapr.io/v1alpha1/Configuration";

/// A cluster with some objects.
pub struct Cluster {
    kubeconfig: tempfile::NamedTempFile,
    _runtime: tokio::runtime::Runtime,
}

impl Cluster {
    /// Serves the objects of kinds that `lookup` asks for; the others are left out. The field `code` of an object is the
    /// status of its answer.
    pub fn with<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Self {
        let mut answers = discovery();
        for object in objects {
            let Some((_, root, plural, namespaced)) = KINDS.iter().find(|(kind, ..)| object["kind"] == *kind) else {
                continue;
            };
            let metadata = &object["metadata"];
            let namespace = metadata["namespace"].as_str().unwrap_or(NAMESPACE);
            let folder = if *namespaced { format!("/namespaces/{namespace}") } else { String::new() };
            let name = metadata["name"].as_str().unwrap();
            answers.insert(format!("{root}{folder}/{plural}/{name}"), object.clone());
            let all = answers.get_mut(&format!("{root}/{plural}")).unwrap();
            all["items"].as_array_mut().unwrap().push(object.clone());
        }
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let server = format!("http://{}", listener.local_addr().unwrap());
        let application = Router::new().fallback(answer).with_state(answers);
        runtime.spawn(async move { axum::serve(listener, application).await });
        Self { kubeconfig: kubeconfig(&server), _runtime: runtime }
    }

    /// What an upgrade renders here.
    pub fn render(&self, arguments: &[&str]) -> Objects {
        render(&[&self.flags(), arguments].concat())
    }

    /// Why an upgrade is refused here.
    pub fn refusal(&self, arguments: &[&str]) -> String {
        refusal(&[&self.flags(), arguments].concat())
    }

    /// Flags of Helm for this cluster.
    pub fn flags(&self) -> [&str; 5] {
        let kubeconfig = self.kubeconfig.path().to_str().unwrap();
        ["--dry-run=server", "--kubeconfig", kubeconfig, "--api-versions", API_VERSIONS]
    }
}

/// What kinds there are, and an empty list of each.
fn discovery() -> BTreeMap<String, Value> {
    let mut answers = BTreeMap::new();
    for (kind, root, plural, namespaced) in KINDS {
        let version = root.trim_start_matches("/apis/").trim_start_matches("/api/");
        let resources = answers
            .entry(root.to_owned())
            .or_insert_with(|| json!({ "kind": "APIResourceList", "groupVersion": version, "resources": [] }));
        let resource = json!({ "name": plural, "kind": kind, "namespaced": namespaced, "verbs": ["get", "list"] });
        resources["resources"].as_array_mut().unwrap().push(resource);
        let empty = json!({ "kind": format!("{kind}List"), "apiVersion": version, "items": [] });
        answers.insert(format!("{root}/{plural}"), empty);
    }
    answers
}

async fn answer(State(answers): State<BTreeMap<String, Value>>, uri: Uri) -> (StatusCode, Json<Value>) {
    let missing =
        json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404 });
    let answer = answers.get(uri.path()).unwrap_or(&missing);
    let code = answer["code"].as_u64().and_then(|code| u16::try_from(code).ok());
    let status = code.map_or(StatusCode::OK, |code| StatusCode::from_u16(code).unwrap());
    (status, Json(answer.clone()))
}

fn kubeconfig(server: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "it",
        "clusters": [{ "name": "it", "cluster": { "server": server } }],
        "users": [{ "name": "it", "user": {} }],
        "contexts": [{ "name": "it", "context": { "cluster": "it", "user": "it" } }],
    });
    std::fs::write(file.path(), config.to_string()).unwrap();
    file
}

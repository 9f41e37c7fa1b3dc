//! A real API server accepts the patched pods. The patches for the pods in the injector's golden files are recorded.
//! The injector of the cluster patches the others: pods for Windows, and pods with annotations that interact. All pods
//! are created in dry runs.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::pods::has_sidecar;
use e2e::trial::with_namespace;
use programs::ours::workspace;
use quickstart::applications::{NAMESPACE, create_in_dry_run, created, probe_pod};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

e2e::tests! {
    OWN_NAMESPACE.short() => [
        each_golden_pod_with_its_sidecar_is_valid,
        a_pod_for_windows_is_valid_with_its_sidecar,
        an_app_id_that_is_no_valid_label_is_refused_with_the_reason,
        a_pod_is_valid_with_every_combination_of_annotations_that_interact,
    ],
}

/// Cases with invalid pods, and a part of the API server's error. The pod itself is invalid, or an annotation whose
/// value the injector copies.
const REFUSED: [(&str, &str); 6] = [
    ("native sidecar with unix domain socket", ".name: Not found"),
    ("grpc-port: \"0\"", ".containerPort: Required value"),
    ("sidecar-image: \"\"", ".image: Required value"),
    ("socket path is taken in the app", ".name: Not found"),
    ("settings: toleration with seconds", ".effect: Invalid value"),
    ("settings: empty image", ".image: Required value"),
];

#[derive(Deserialize)]
struct Cases {
    cases: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    name: String,
    pod: Option<Value>,
}

#[derive(Deserialize)]
struct Upstream {
    cases: BTreeMap<String, RecordedAnswer>,
}

#[derive(Deserialize)]
struct Difference {
    ours: RecordedAnswer,
}

#[derive(Deserialize)]
struct RecordedAnswer {
    patch: Option<json_patch::Patch>,
}

fn golden<T: DeserializeOwned>(file: &str) -> Result<T> {
    let path = workspace().join("injector/tests/golden").join(file);
    let text = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
    serde_json::from_slice(&text).with_context(|| format!("understand {}", path.display()))
}

/// Returns the patched pods that have a sidecar, each with the name of its case.
fn patched_pods() -> Result<Vec<(String, Value)>> {
    let cases: Cases = golden("cases.json")?;
    let mut answers = golden::<Upstream>("upstream.json")?.cases;
    let differences: BTreeMap<String, Difference> = golden("differences.json")?;
    answers.extend(differences.into_iter().map(|(name, difference)| (name, difference.ours)));
    let mut patched = Vec::new();
    for Case { name, pod } in cases.cases {
        let patch = answers.get(&name).and_then(|answer| answer.patch.as_ref());
        if let (Some(mut pod), Some(patch)) = (pod, patch) {
            json_patch::patch(&mut pod, patch).with_context(|| format!("patch the pod of {name:?}"))?;
            patched.push((name, pod));
        }
    }
    Ok(patched)
}

async fn each_golden_pod_with_its_sidecar_is_valid() -> Result<()> {
    let access = Access::running().await?;
    let (pods, mut wrong) = (patched_pods()?, Vec::new());
    ensure!(pods.len() > 200, "only {} pods of the golden files get a sidecar", pods.len());
    for (name, mut pod) in pods {
        let metadata = &mut pod["metadata"];
        metadata["name"] = json!("golden");
        metadata["namespace"] = json!(NAMESPACE);
        // Without this annotation, the injector of the cluster ignores the pod.
        if let Some(annotations) = metadata["annotations"].as_object_mut() {
            annotations.remove("dapr.io/enabled");
        }
        let answer = create_in_dry_run(&access, None, &pod).await?;
        let refusal = REFUSED.iter().find(|(refused, _)| *refused == name).map(|(_, text)| *text);
        let is_right = match refusal {
            Some(text) => answer.status == 422 && answer.body.contains(text),
            None => answer.status == 201,
        };
        if !is_right {
            wrong.push(format!("{name}: {}, {refusal:?} expected: {}", answer.status, answer.body));
        }
    }
    ensure!(wrong.is_empty(), "{} pods:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

async fn a_pod_for_windows_is_valid_with_its_sidecar() -> Result<()> {
    let access = Access::running().await?;
    let systems =
        [json!({ "os": { "name": "windows" } }), json!({ "nodeSelector": { "kubernetes.io/os": "windows" } })];
    for system in systems {
        for env in ["A=1", "SSL_CERT_DIR=/certificates"] {
            let mut pod = probe_pod("windows");
            pod["metadata"]["annotations"]["dapr.io/env"] = json!(env);
            for (field, value) in system.as_object().into_iter().flatten() {
                pod["spec"][field] = value.clone();
            }
            let answer = create_in_dry_run(&access, None, &pod).await?;
            let created = created(&answer).with_context(|| format!("{system} with {env}"))?;
            ensure!(has_sidecar(&created), "{system} with {env} got no sidecar");
        }
    }
    Ok(())
}

async fn an_app_id_that_is_no_valid_label_is_refused_with_the_reason() -> Result<()> {
    let mut pod = probe_pod("dashed");
    pod["metadata"]["annotations"]["dapr.io/app-id"] = json!("dashed-");
    let answer = create_in_dry_run(&Access::running().await?, None, &pod).await?;
    let is_told = answer.status == 400 && answer.body.contains("invalid app id (input: 'dashed-'");
    ensure!(is_told, "{}: {}", answer.status, answer.body);
    Ok(())
}

async fn a_pod_is_valid_with_every_combination_of_annotations_that_interact() -> Result<()> {
    with_namespace("combined", async |trial| trial.accepts_every_combination().await).await
}

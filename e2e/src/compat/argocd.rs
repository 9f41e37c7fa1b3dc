//! The way of Argo CD: the chart is rendered without the cluster, applied on the server's side in waves, and pruned.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use cluster::Cluster;
use cluster::control_plane::helm::{NAMESPACE, RELEASE};
use cluster::manifests::objects;
use programs::command::{output, output_with_input};
use programs::progress::say;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::control_plane_is_rolled_out;

/// The field that the chart's example for Argo CD lists in `ignoreDifferences`.
const IGNORED: &str = "/spec/conversion/webhook/clientConfig";
const APPLY: &str = "apply --server-side --force-conflicts --field-manager=argocd-controller";

/// Renders a chart with these values files, and these arguments of `--set`.
pub fn render(cluster: &Cluster, chart: &Path, values: &[PathBuf], set: &[&str]) -> Result<NamedTempFile> {
    let (mut helm, file) = (cluster.helm(), NamedTempFile::new()?);
    helm.args(["template", RELEASE]).arg(chart).args(["--include-crds", "--namespace", NAMESPACE]);
    helm.args(values.iter().map(|file| format!("--values={}", file.display())));
    let rendered = output(helm.args(set.iter().map(|value| format!("--set={value}"))))?;
    // Upstream's chart has this octal number of YAML 1.1, which Argo CD reads. The parser here knows only YAML 1.2.
    std::fs::write(&file, rendered.replace("defaultMode: 0440", "defaultMode: 288"))?;
    Ok(file)
}

/// Applies the manifests, prunes what only those of the sync `before` had, and waits for the control plane.
pub fn sync(cluster: &Cluster, manifests: &NamedTempFile, before: Option<&NamedTempFile>) -> Result<()> {
    cluster.admin().apply(&json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } }))?;
    let mut wanted = read(manifests)?;
    for crd in wanted.iter_mut().filter(|object| object.pointer(IGNORED).is_some()) {
        let live = kubectl(cluster, "get --ignore-not-found --output=json", &[crd])?;
        let mut live: Value = serde_json::from_str(&live).unwrap_or_default();
        if let Some((field, live)) = crd.pointer_mut(IGNORED).zip(live.pointer_mut(IGNORED)) {
            *field = live.take();
        }
    }
    let (crds, others): (Vec<_>, Vec<_>) = wanted.iter().partition(|it| it["kind"] == "CustomResourceDefinition");
    kubectl(cluster, APPLY, &crds)?;
    kubectl(cluster, "wait --for=condition=Established", &crds)?;
    let mut waves = BTreeMap::<i32, Vec<_>>::new();
    for object in others {
        let wave = object["metadata"]["annotations"]["argocd.argoproj.io/sync-wave"].as_str();
        waves.entry(wave.unwrap_or("0").parse()?).or_default().push(object);
    }
    waves.values().try_for_each(|wave| kubectl(cluster, APPLY, wave).map(drop))?;
    let key = |it: &Value| json!([it["kind"], it["metadata"]["namespace"], it["metadata"]["name"]]);
    let applied = before.map(read).transpose()?.unwrap_or_default();
    for gone in applied.iter().filter(|old| wanted.iter().all(|new| key(new) != key(old))) {
        if !kubectl(cluster, "get --output=jsonpath={..annotations}", &[gone])?.contains("Prune=false") {
            say(kubectl(cluster, "delete", &[gone])?);
        }
    }
    control_plane_is_rolled_out(cluster)
}

fn read(manifests: &NamedTempFile) -> Result<Vec<Value>> {
    let mut all = objects(manifests.path())?;
    for object in all.iter_mut().filter(|object| object["metadata"]["namespace"].is_null()) {
        object["metadata"]["namespace"] = NAMESPACE.into();
    }
    Ok(all)
}

fn kubectl(cluster: &Cluster, line: &str, objects: &[&Value]) -> Result<String> {
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
    output_with_input(cluster.kubectl_command(line.split(' ')).arg("--filename=-"), &list.to_string())
}

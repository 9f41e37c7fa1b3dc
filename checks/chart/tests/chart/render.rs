//! Running Helm and reading what it renders.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use serde_json::Value;

/// Kind, namespace and name.
pub type Key = (String, String, String);
/// Rendered objects.
pub type Objects = BTreeMap<Key, Value>;

pub const NAMESPACE: &str = "dapr-system";

pub const WORKLOADS: [&str; 5] =
    ["dapr-operator", "dapr-placement-server", "dapr-scheduler-server", "dapr-sentry", "dapr-sidecar-injector"];

pub fn crate_folder() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

pub fn chart_folder() -> PathBuf {
    crate_folder().join("../../charts/dapr")
}

pub fn acceptance_values() -> PathBuf {
    crate_folder().join("../../e2e/acceptance/values.yaml")
}

/// A copy of a chart that a test may change.
pub struct Copy(tempfile::TempDir);

impl Copy {
    pub fn of_the_chart() -> Self {
        Self::of(&chart_folder())
    }

    pub fn of(chart: &Path) -> Self {
        let copy = tempfile::tempdir().unwrap();
        let status =
            Command::new("cp").args(["-r", "--no-preserve=mode"]).arg(chart).arg(copy.path()).status().unwrap();
        assert!(status.success());
        Self(copy)
    }

    pub fn folder(&self) -> PathBuf {
        self.0.path().join("dapr")
    }
}

/// A copy of our chart as `--reuse-values` makes it: the values of the installed release replace its defaults.
pub fn reusing(values: &str) -> Copy {
    let copy = Copy::of_the_chart();
    std::fs::write(copy.folder().join("values.yaml"), values).unwrap();
    copy
}

/// Renders our chart with further arguments. Without any, Helm runs only once, because many tests need that.
pub fn render(arguments: &[&str]) -> Objects {
    static DEFAULTS: OnceLock<Objects> = OnceLock::new();
    let run_helm = || render_chart(&chart_folder(), arguments);
    if arguments.is_empty() { DEFAULTS.get_or_init(run_helm).clone() } else { run_helm() }
}

/// Renders a chart, or panics with Helm's message.
pub fn render_chart(chart: &Path, arguments: &[&str]) -> Objects {
    let output = template(chart, arguments);
    assert!(output.status.success(), "helm template: {}", String::from_utf8_lossy(&output.stderr));
    objects(&String::from_utf8(output.stdout).unwrap())
}

/// Helm's message if our chart refuses these arguments.
pub fn refusal(arguments: &[&str]) -> String {
    let output = template(&chart_folder(), arguments);
    assert!(!output.status.success(), "{arguments:?} rendered, though it must not");
    String::from_utf8(output.stderr).unwrap()
}

fn template(chart: &Path, arguments: &[&str]) -> Output {
    let own = ["dapr", chart.to_str().unwrap(), "--namespace", NAMESPACE];
    helm_template([&own, arguments].concat())
}

/// Output of `helm template`.
pub fn helm_template(arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Output {
    let helm = helm();
    Command::new(&helm)
        // Helm ends within a second, so it need hardly collect garbage.
        .env("GOGC", "800")
        .args(["template", "--kube-version", "1.30.0"])
        .args(arguments)
        .output()
        .unwrap_or_else(|error| panic!("{}: {error}; set HELM to a Helm 3 program", helm.display()))
}

/// The program in the variable `HELM`, or else the version that the local cluster uses.
pub fn helm() -> PathBuf {
    let pinned = || programs::conda::HELM.install(&programs::cache::Cache::of_user().unwrap()).unwrap().join("helm");
    std::env::var_os("HELM").map_or_else(pinned, PathBuf::from)
}

/// The objects of a stream of YAML documents.
pub fn objects(text: &str) -> Objects {
    let mut objects = Objects::new();
    for document in serde_yaml::Deserializer::from_str(text) {
        let value: Value = serde::Deserialize::deserialize(document).unwrap();
        if value.is_null() {
            continue;
        }
        let key = key(&value);
        let earlier = objects.insert(key.clone(), value);
        assert!(earlier.is_none(), "{key:?} is rendered twice");
    }
    objects
}

fn key(object: &Value) -> Key {
    let kind = object["kind"].as_str().unwrap().to_owned();
    let cluster_wide = ["Cluster", "MutatingWebhook", "ValidatingWebhook", "ValidatingAdmission"];
    let cluster_wide = cluster_wide.iter().any(|start| kind.starts_with(start));
    let default = if cluster_wide { "" } else { NAMESPACE };
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or(default).to_owned();
    (kind, namespace, object["metadata"]["name"].as_str().unwrap().to_owned())
}

/// The object of a kind and name; there must be one.
pub fn object<'a>(objects: &'a Objects, kind: &str, name: &str) -> &'a Value {
    let mut found = objects.iter().filter(|((k, _, n), _)| k == kind && n == name);
    let (_, value) = found.next().unwrap_or_else(|| panic!("no {kind} {name}"));
    assert!(found.next().is_none(), "two {kind} {name}");
    value
}

/// The pod template of a workload.
pub fn template_of<'a>(objects: &'a Objects, workload: &str) -> &'a Value {
    let kind = if workload.ends_with("-server") { "StatefulSet" } else { "Deployment" };
    &object(objects, kind, workload)["spec"]["template"]
}

/// The `spec` of a workload's pods.
pub fn pod<'a>(objects: &'a Objects, workload: &str) -> &'a Value {
    &template_of(objects, workload)["spec"]
}

/// The main container of a workload: the one that has its name, which must come first.
pub fn container<'a>(objects: &'a Objects, name: &str) -> &'a Value {
    let container = &pod(objects, name)["containers"][0];
    assert_eq!(container["name"], name, "the CLI reads the version from the first container");
    container
}

pub fn arguments(container: &Value) -> Vec<String> {
    container["args"].as_array().unwrap().iter().map(|text| text.as_str().unwrap().to_owned()).collect()
}

/// The value of an environment variable, if it is there.
pub fn variable<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
    let variables = container["env"].as_array()?;
    variables.iter().find(|variable| variable["name"] == name)?["value"].as_str()
}

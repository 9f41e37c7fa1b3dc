//! Runs kubectl, Helm, kind and the plugin, always for the context that the user has named.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use provision::cache::Cache;
use provision::command::{find, output, succeeds};
use provision::conda::KUBECTL;
use provision::progress::{say, step};
use serde::Deserialize as _;
use serde_json::Value;

use super::findings::{History, Kind, Release, WORKLOADS};
use crate::{chart, workspace};

/// The label of a Helm release that has the commit from which it was built.
const COMMIT_LABEL: &str = "daprcp-commit";

pub struct Cluster {
    context: String,
    kubectl: PathBuf,
    helm: PathBuf,
}

impl Cluster {
    pub fn of(context: &str) -> Result<Self> {
        let kubectl = KUBECTL.install(&Cache::of_user()?)?.join("kubectl");
        let known = output(Command::new(&kubectl).args(["config", "get-contexts", "--output=name"]))?;
        let known: Vec<&str> = known.lines().collect();
        ensure!(
            known.contains(&context),
            "CONTEXT is {context:?}, but the contexts of your kubeconfig are {known:?}: run make install CONTEXT=NAME"
        );
        Ok(Self { context: context.to_owned(), kubectl, helm: chart::helm()? })
    }

    pub fn nodes(&self) -> Result<Vec<Value>> {
        self.list(&["nodes"])
    }

    /// The Deployments and StatefulSets of a control plane in any namespace, be it ours or upstream's.
    pub fn workloads(&self) -> Result<Vec<Value>> {
        let selector = format!("--selector=app in ({})", WORKLOADS.map(|(_, name)| name).join(","));
        self.list(&["deployments,statefulsets", "--all-namespaces", &selector])
    }

    fn list(&self, what: &[&str]) -> Result<Vec<Value>> {
        let mut get = Command::new(&self.kubectl);
        get.arg(format!("--context={}", self.context)).args(["get", "--output=json", "--request-timeout=30s"]);
        let mut list = json(get.args(what)).with_context(|| format!("read the cluster of {}", self.context))?;
        Ok(serde_json::from_value(list["items"].take())?)
    }

    /// Reads what Helm has stored of the release. `None` if Helm has no such release, or has uninstalled it.
    pub fn history(&self, release: &Release) -> Result<Option<History>> {
        let listed = json(self.helm(release).args(["list", "--deployed", "--failed", "--pending", "--output=json"]))?;
        if !listed.as_array().into_iter().flatten().any(|it| it["name"] == *release.name) {
            return Ok(None);
        }
        let ask = |question: &[&str]| json(self.helm(release).args(question).args([&release.name, "--output=json"]));
        let (last, revisions) = (ask(&["get", "metadata"])?, ask(&["history"])?);
        // Helm 3 does not print the labels of a release.
        let selector = format!("--selector=owner=helm,status=deployed,name={}", release.name);
        let stored = self.list(&["secrets", "--namespace", &release.namespace, &selector])?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let has_run = |revision: &Value| revision["status"] == "deployed" || revision["status"] == "superseded";
        Ok(Some(History {
            chart: text(&last["chart"]).unwrap_or_default(),
            version: text(&last["version"]).unwrap_or_default(),
            commit: stored.first().and_then(|secret| text(&secret["metadata"]["labels"][COMMIT_LABEL])),
            was_deployed: revisions.as_array().into_iter().flatten().any(has_run),
            values: ask(&["get", "values"])?,
        }))
    }

    /// The objects that [`Self::upgrade`] would apply.
    pub fn render(&self, release: &Release, chart: &Path, values: &[PathBuf]) -> Result<Vec<Value>> {
        let mut render = self.helm(release);
        render.args(["template", "--dry-run=server"]).args(release.history.is_some().then_some("--is-upgrade"));
        let text = with_values(&mut render, release, chart, values, output).context("nothing was changed")?;
        serde_yaml::Deserializer::from_str(&text).map(|document| Ok(Value::deserialize(document)?)).collect()
    }

    pub fn upgrade(&self, release: &Release, chart: &Path, values: &[PathBuf], commit: Option<String>) -> Result<()> {
        let mut upgrade = self.helm(release);
        upgrade.args(["upgrade", "--install", "--create-namespace", "--reset-values", "--wait", "--timeout=10m"]);
        upgrade.args(commit.map(|commit| format!("--labels={COMMIT_LABEL}={}", commit.trim_end_matches("-dirty"))));
        let doing = format!("installing the release {} in the namespace {}", release.name, release.namespace);
        step(&doing, || with_values(&mut upgrade, release, chart, values, shown))
            .context("run the command again when the cause is gone, or see \"If an upgrade fails\" in docs/upgrade.md")
    }

    pub fn run_plugin(&self, plugin: &Path, release: &Release, arguments: &[&str]) -> Result<()> {
        say(format!("kubectl dapr {}", arguments.join(" ")));
        let place = [format!("--context={}", self.context), format!("--dapr-namespace={}", release.namespace)];
        shown(Command::new(plugin).args(arguments).args(place))
    }

    fn helm(&self, release: &Release) -> Command {
        let mut helm = Command::new(&self.helm);
        // This variable would take precedence over the context.
        helm.env_remove("HELM_KUBEAPISERVER");
        helm.args([format!("--kube-context={}", self.context), format!("--namespace={}", release.namespace)]);
        helm
    }
}

/// Runs Helm for the chart, with the values of the installed release below the user's files.
fn with_values<T>(
    helm: &mut Command,
    release: &Release,
    chart: &Path,
    values: &[PathBuf],
    run: impl FnOnce(&mut Command) -> Result<T>,
) -> Result<T> {
    // Only the user can read it. The values may include the key of the CA.
    let mut kept = tempfile::NamedTempFile::new()?;
    write!(kept, "{}", release.history.as_ref().map_or(&Value::Null, |history| &history.values))?;
    helm.arg(&release.name).arg(chart);
    for file in [kept.path()].into_iter().chain(values.iter().map(PathBuf::as_path)) {
        helm.arg("--values").arg(file);
    }
    run(helm)
}

pub fn kind_program() -> Result<PathBuf> {
    find("kind").context("kind is not in your PATH; add it, or name a REGISTRY")
}

/// Adds the image in an archive to all nodes.
pub fn load(kind: &Kind, archive: &Path) -> Result<()> {
    say(format!("loading {} onto the nodes", archive.file_name().unwrap_or_default().display()));
    let mut load = Command::new(kind_program()?);
    load.args(["load", "image-archive", "--name", &kind.cluster]).arg(archive);
    output(load.env("KIND_EXPERIMENTAL_PROVIDER", &kind.engine)).map(drop)
}

/// Whether the sources are this commit, or follow it.
pub fn is_in_history(commit: &str) -> bool {
    let mut git = Command::new("git");
    succeeds(git.args(["merge-base", "--is-ancestor", "--end-of-options", commit, "HEAD"]).current_dir(workspace()))
}

fn json(command: &mut Command) -> Result<Value> {
    Ok(serde_json::from_str(&output(command)?)?)
}

/// Runs a command whose output is for the user.
fn shown(command: &mut Command) -> Result<()> {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default().display().to_string();
    let status = command.status().with_context(|| format!("start {program}"))?;
    ensure!(status.success(), "{program} has failed ({status}); its messages are above");
    Ok(())
}

//! What the documentation tells a user to type is typed, and prints what the page shows. `make test-compat` runs this
//! test, because it removes the control plane and installs it anew.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::helm::{NAMESPACE as SYSTEM, RELEASE, sidecar_values};
use cluster::loaded_images::IMAGES_FILE;
use cluster::{Cluster, wait_for};
use e2e::compat::bundle::Bundle;
use e2e::compat::pages::{INSTALL, INSTALLED, README, SECURITY, Step, is_as_shown, steps};
use e2e::compat::{change_control_plane, ours};
use e2e::quickstart::applications::{NAMESPACE, create_probe_pod, deploy_applications};
use e2e::trial::{Trial, with_namespace};
use programs::command::output;
use programs::image_archives::{Images, write_images};
use programs::images::Image;
use programs::ours::{CONTROL_PLANE, build_ours, cluster_profile, workspace};
use programs::progress::say;
use serde_json::json;
use tempfile::TempDir;
use tokio::sync::Mutex;

/// What the pages name, and what is here instead.
const HERE: [(&str, &str); 3] = [
    ("registry.example.com/dapr", "localhost/dapr"),
    // The chart's own page is read in its folder.
    ("dapr . --namespace", "dapr charts/dapr --namespace"),
    ("--filename crds\n", "--filename charts/dapr/crds\n"),
];
/// The user's files in the documentation.
const FILES: [(&str, &str); 2] = [
    ("values.yaml", "{global: {logAsJson: true}, dapr_sentry: {jwt: {enabled: true}}}"),
    (
        "web.yaml",
        "apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop, annotations: {dapr.io/enabled: 'true'}}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: 'registry.k8s.io/pause:3.10'}]}
",
    ),
];
/// The scheduler that the documented commands install. The cluster lacks it if the tests use upstream's.
const SCHEDULER: &str = "localhost/dapr/scheduler:1.19.0";
/// Passes the certificate authority to Helm, as `dapr upgrade` does.
const GIVE_CA_TO_HELM: &str = r#"
for name in ca.crt issuer.crt issuer.key; do
  kubectl get secret dapr-trust-bundle --namespace dapr-system \
    --output go-template="{{index .data \"$name\" | base64decode}}" >$name
done
helm upgrade dapr target/chart/dapr-1.19.0.tgz --namespace dapr-system --wait --values values.yaml \
  --set-file dapr_sentry.tls.root.certPEM=ca.crt \
  --set-file dapr_sentry.tls.issuer.certPEM=issuer.crt,dapr_sentry.tls.issuer.keyPEM=issuer.key
"#;
/// Prints all that Helm has stored about the release.
const READ_HELM: &str = r#"
for revision in $(helm history dapr --namespace dapr-system --output json | jq '.[].revision'); do
  helm get all dapr --namespace dapr-system --revision "$revision"
done
"#;
/// Time limit for sentry to restore what Helm deleted.
const RESTORED: Duration = Duration::from_secs(30);
/// Time limit for a block of commands, because one that never ends would hold up all later tests.
const ENDS: &str = "10m";
/// Time limit for the API server to reach a new injector.
const INJECTED: Duration = Duration::from_secs(30);

/// One test removes the control plane whose images the other one compares.
static TURN: Mutex<()> = Mutex::const_new(());

/// A shell in a folder with the chart and the user's files.
struct Terminal<'a> {
    trial: &'a Trial,
    folder: TempDir,
}

impl<'a> Terminal<'a> {
    fn of(trial: &'a Trial) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        for name in ["Makefile", "charts"] {
            symlink(workspace().join(name), folder.path().join(name))?;
        }
        for (name, text) in FILES {
            std::fs::write(folder.path().join(name), text)?;
        }
        Ok(Self { trial, folder })
    }

    fn run(&self, commands: &str) -> Result<String> {
        let (helm, kubectl) = (self.trial.cluster.helm(), self.trial.cluster.admin().kubectl());
        let programs = [&helm, &kubectl].into_iter().filter_map(|program| Path::new(program.get_program()).parent());
        let usual = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(programs.map(Path::to_owned).chain(std::env::split_paths(&usual)))?;
        let cluster = helm.get_envs().filter_map(|(name, value)| Some((name, value?)));
        // The nodes may lack the chart's default sidecar.
        let sidecar = sidecar_values().context("the cluster has no nodes")?;
        let with_sidecar = |text: String, verb| text.replace(verb, &format!("{verb}--values {} ", sidecar.display()));
        let commands = &["helm install ", "helm upgrade "].into_iter().fold(commands.to_owned(), with_sidecar);
        let mut shell = Command::new("timeout");
        shell.args([ENDS, "bash", "-euo", "pipefail", "-c", commands]).current_dir(self.folder.path());
        // `make test-compat` passes its flags on to every other `make`, which prints more below another one.
        shell.envs(cluster).env("PATH", path).env_remove("MAKEFLAGS").env_remove("MAKELEVEL");
        output(&mut shell)
    }

    fn take(&self, page: &str, step: &Step) -> Result<()> {
        let commands = HERE.iter().fold(step.commands.clone(), |text, (page, here)| text.replace(page, here));
        say(format!("{page}: {commands}"));
        let printed = self.run(&commands).with_context(|| format!("{page}, {}", step.heading))?;
        if let Some(shown) = &step.shown {
            ensure!(is_as_shown(shown, &printed), "{page} shows\n{shown}\nbut\n{commands}prints\n{printed}");
        }
        Ok(())
    }

    fn follow(&self, page: &str) -> Result<()> {
        steps(page)?.iter().try_for_each(|step| self.take(page, step))
    }

    async fn install(&self) -> Result<()> {
        let steps = steps(README)?;
        steps.iter().filter(|step| step.heading == "### Install").try_for_each(|step| self.take(README, step))?;
        // `helm --wait` returns a moment before the API server reaches the injector.
        wait_for("new pods get their sidecar", INJECTED, async || {
            create_probe_pod(&self.trial.access, "documented").await.map(Some)
        })
        .await
    }
}

/// Removes the control plane and its certificate authority, which a command on a page keeps.
fn remove(cluster: &Cluster) -> Result<()> {
    output(cluster.helm().args(["uninstall", RELEASE, "--namespace", SYSTEM, "--wait", "--ignore-not-found"]))?;
    let secret = ["delete", "secret", "dapr-trust-bundle", "--ignore-not-found", "--namespace", SYSTEM];
    cluster.kubectl(&secret).map(drop)
}

/// The key leaves Helm, and the certificate authority stays the same.
async fn remove_key_from_helm(terminal: &Terminal<'_>) -> Result<()> {
    let has_key = || anyhow::Ok(terminal.run(READ_HELM)?.contains("issuer.key:"));
    let access = &terminal.trial.access;
    let bundle = Bundle::read(access).await?;
    terminal.run(GIVE_CA_TO_HELM)?;
    ensure!(has_key()?, "Helm did not get the key");
    terminal.follow(SECURITY)?;
    ensure!(!has_key()?, "Helm still has the key");
    wait_for("sentry restores the certificate authority", RESTORED, async || {
        let restored = Bundle::read(access).await?.data;
        let mut other = vec!["ca.crt", "issuer.crt", "issuer.key"];
        other.retain(|key| restored.get(*key) != bundle.data.get(*key));
        ensure!(other.is_empty(), "{other:?} differ");
        Ok(Some(()))
    })
    .await
}

async fn follow_the_documentation(trial: &Trial) -> Result<()> {
    let terminal = Terminal::of(trial)?;
    remove(&trial.cluster)?;
    terminal.follow(README)?;
    terminal.install().await?;
    remove_key_from_helm(&terminal).await?;
    // One of the commands rewrites the short forms of Subscriptions.
    let short = json!({ "pubsubname": "bus", "topic": "orders", "route": "/orders" });
    trial.apply_dapr("Subscription", "orders", json!({ "spec": short })).await?;
    INSTALLED.iter().try_for_each(|page| terminal.follow(page))?;
    remove(&trial.cluster)?;
    terminal.install().await?;
    let bundle = Bundle::read(&trial.access).await?;
    terminal.follow(INSTALL)?;
    terminal.install().await?;
    ensure!(Bundle::read(&trial.access).await?.ca() == bundle.ca(), "the saved certificate authority is not used");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "installs the control plane five times: run `make test-compat`"]
async fn documented_commands_print_what_the_documentation_shows() -> Result<()> {
    let _turn = TURN.lock().await;
    with_namespace("shop", async |trial| {
        let cluster = &trial.cluster;
        let scheduler = build_ours(&CONTROL_PLANE, &cluster_profile())?.join("scheduler");
        cluster.load_image(&Image::of_program(SCHEDULER, "scheduler", &scheduler)?)?;
        // The sidecars of the samples trust only the certificate authority that is removed.
        cluster.kubectl(&["delete", "deployments", "--all", "--namespace", NAMESPACE])?;
        // The first application of the documentation, if an earlier run ended before it was deleted.
        cluster.kubectl(&["delete", "deployment", "hello", "--ignore-not-found"])?;
        let outcome = follow_the_documentation(trial).await;
        // A fresh installation gives placement the volume claims that later tests expect.
        remove(cluster)?;
        change_control_plane(ours()).await?;
        deploy_applications(&trial.access, None).await?;
        outcome
    })
    .await
}

/// `make test-compat` builds the services as for a release.
#[test]
#[ignore = "needs services as released: run `make test-compat`"]
fn the_cluster_has_the_images_that_users_build() -> Result<()> {
    let _turn = TURN.blocking_lock();
    let folder = tempfile::tempdir()?;
    let built = write_images(&Images { registry: "localhost/dapr".into(), folder: folder.path().to_owned() })?;
    let cluster = Cluster::current()?;
    let imported: BTreeMap<String, String> =
        cluster.state().load(IMAGES_FILE)?.context("the cluster has no images of its own")?;
    // An image that no pod runs may be of an earlier build.
    let images = "jsonpath={.items[*].spec.containers[*].image}";
    let running = cluster.kubectl(&["get", "pods", "--namespace", SYSTEM, "--output", images])?;
    let ours: BTreeSet<&str> = running.split_whitespace().filter(|name| built.contains_key(*name)).collect();
    ensure!(!ours.is_empty(), "the pods run none of {built:?}, but {running}");
    for name in ours {
        let (digest, here) = (&built[name], imported.get(name));
        ensure!(here == Some(digest), "{name} is {digest}, but the cluster has {here:?}");
    }
    Ok(())
}

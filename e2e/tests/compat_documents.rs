//! What the documentation tells a user to type is typed, and prints what the page shows. `make test-compat` runs this
//! test, because it removes the control plane and installs it anew.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::access::Access;
use cluster::helm::NAMESPACE as SYSTEM;
use cluster::loaded_images::IMAGES_FILE;
use cluster::{Cluster, wait_for};
use e2e::compat::bundle::Bundle;
use e2e::compat::pages::{INSTALL, INSTALLED, README, RELEASE, SECURITY};
use e2e::compat::terminal::{Terminal, remove_control_plane};
use e2e::compat::{change_control_plane, ours};
use e2e::quickstart::applications::{NAMESPACE, create_probe_pod, deploy_applications};
use e2e::trial::{Trial, with_namespace};
use programs::ours::workspace;
use release::image_archives::{Images, write_images};
use serde_json::json;
use tokio::sync::Mutex;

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
/// Passes the certificate authority to Helm, as `dapr upgrade` does.
const GIVE_CA_TO_HELM: &str = r#"
for name in ca.crt issuer.crt issuer.key; do
  kubectl get secret dapr-trust-bundle --namespace dapr-system \
    --output go-template="{{index .data \"$name\" | base64decode}}" >$name
done
helm upgrade dapr dapr-1.19.0.tgz --namespace dapr-system --wait --values values.yaml \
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
/// Time limit for the API server to reach a new injector.
const INJECTED: Duration = Duration::from_secs(30);

/// One test removes the control plane whose images the other one compares.
static TURN: Mutex<()> = Mutex::const_new(());

/// Opens a shell in the folder of a release, which also has the user's files and the sources of the chart.
fn open(cluster: &Cluster) -> Result<Terminal> {
    let terminal = Terminal::in_release(cluster)?;
    for name in ["Makefile", "charts"] {
        symlink(workspace().join(name), terminal.folder().join(name))?;
    }
    for (name, text) in FILES {
        std::fs::write(terminal.folder().join(name), text)?;
    }
    Ok(terminal)
}

async fn install(terminal: &Terminal, access: &Access) -> Result<()> {
    terminal.follow_section(README, "Install")?;
    // `helm --wait` returns a moment before the API server reaches the injector.
    wait_for("new pods get their sidecar", INJECTED, async || create_probe_pod(access, "documented").await.map(Some))
        .await
}

/// The key leaves Helm, and the certificate authority stays the same.
async fn remove_key_from_helm(terminal: &Terminal, access: &Access) -> Result<()> {
    let has_key = || anyhow::Ok(terminal.run(READ_HELM)?.contains("issuer.key:"));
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
    let (terminal, access) = (open(&trial.cluster)?, &trial.access);
    remove_control_plane(&trial.cluster)?;
    install(&terminal, access).await?;
    remove_key_from_helm(&terminal, access).await?;
    // One of the commands rewrites the short forms of Subscriptions.
    let short = json!({ "pubsubname": "bus", "topic": "orders", "route": "/orders" });
    trial.apply_dapr("Subscription", "orders", json!({ "spec": short })).await?;
    INSTALLED.iter().try_for_each(|page| terminal.follow(page))?;
    remove_control_plane(&trial.cluster)?;
    terminal.follow(RELEASE)?;
    let bundle = Bundle::read(access).await?;
    terminal.follow(INSTALL)?;
    install(&terminal, access).await?;
    ensure!(Bundle::read(access).await?.ca() == bundle.ca(), "the saved certificate authority is not used");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "installs the control plane three times: run `make test-compat`"]
async fn documented_commands_print_what_the_documentation_shows() -> Result<()> {
    let _turn = TURN.lock().await;
    with_namespace("shop", async |trial| {
        let cluster = &trial.cluster;
        // The sidecars of the samples trust only the certificate authority that is removed.
        cluster.kubectl(&["delete", "deployments", "--all", "--namespace", NAMESPACE])?;
        let outcome = follow_the_documentation(trial).await;
        // A fresh installation gives placement the volume claims that later tests expect.
        remove_control_plane(cluster)?;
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
    let built =
        write_images(&Images { registry: "localhost/dapr".parse().unwrap(), folder: folder.path().to_owned() })?;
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

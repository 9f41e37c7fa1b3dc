//! What the documentation tells a user to type is typed, and prints what the page shows.

use std::os::unix::fs::symlink;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::{Cluster, wait_for};
use e2e::compat::bundle::Bundle;
use e2e::compat::pages::{INSTALL, INSTALLED, RELEASE, RELEASE_FILES, SECURITY, WITH_COMMANDS, steps};
use e2e::compat::terminal::{Terminal, remove_control_plane};
use e2e::trial::objects::component;
use e2e::trial::{Trial, with_namespace};
use programs::ours::{programs, workspace};
use quickstart::applications::create_probe_pod;
use serde_json::json;

e2e::tests! {
    EMPTY_CLUSTER.with(&[ShellTools]).reading(WITH_COMMANDS) => [
        documented_commands_print_what_the_documentation_shows,
    ],
}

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
helm upgrade dapr dapr-1.19.3.tgz --namespace dapr-system --wait --values values.yaml \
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
    terminal.follow_section(RELEASE_FILES, "Install")?;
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
    install(&terminal, access).await?;
    remove_key_from_helm(&terminal, access).await?;
    // One of the commands rewrites the short forms of Subscriptions.
    trial.apply_dapr("Component", "bus", component("pubsub.in-memory", json!([]))).await?;
    let short = json!({ "pubsubname": "bus", "topic": "orders", "route": "/orders" });
    trial.apply_dapr("Subscription", "orders", json!({ "spec": short })).await?;
    terminal.install(&programs()?.join("kubectl-dapr"))?;
    INSTALLED.iter().try_for_each(|page| terminal.follow(page))?;
    remove_control_plane(&trial.cluster)?;
    terminal.follow(RELEASE)?;
    let bundle = Bundle::read(access).await?;
    terminal.follow(INSTALL)?;
    install(&terminal, access).await?;
    ensure!(Bundle::read(access).await?.ca() != bundle.ca(), "the commands have left the certificate authority");
    Ok(())
}

async fn documented_commands_print_what_the_documentation_shows() -> Result<()> {
    let all = INSTALLED.iter().map(|page| steps(page)).collect::<Result<Vec<_>>>()?;
    ensure!(all.iter().flatten().any(|step| step.shown.is_some()), "no page shows an output");
    with_namespace("shop", follow_the_documentation).await
}

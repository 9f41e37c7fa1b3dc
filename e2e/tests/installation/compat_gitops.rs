//! Several writers change the objects of the chart: a GitOps controller, which applies the rendered chart repeatedly,
//! Helm 4, which uses server-side apply, and the services.

mod examples;
mod rendered;
mod umbrella;

use anyhow::{Result, ensure};
use cluster::Cluster;
use cluster::control_plane::helm::{NAMESPACE, RELEASE, WAIT, acceptance_values};
use e2e::compat::applying_again_changes_nothing;
use programs::command::output;
use programs::ours::chart_folder;
use serde_json::json;

use self::examples::examples_and_ciliums_policies_pass_their_schemas;
use self::rendered::rendered_manifests_take_over_upgrade_and_install;
use self::umbrella::umbrella_chart_with_the_strict_values_passes_the_policies_and_is_rolled_back;

e2e::tests! {
    NEW_INSTALLATION.with(&[Helm4]).in_series("first revision").about(&[Operator, Sentry, Injector]) => [
        the_chart_and_its_crds_are_applied_by_anybody_without_harm,
    ],
    OWN_NAMESPACE.with(&[PlatformCrds]).about(&[]) => [examples_and_ciliums_policies_pass_their_schemas],
    EMPTY_CLUSTER.with(&[Upstream118]).about(SIDECARS_PEERS) => [
        rendered_manifests_take_over_upgrade_and_install,
    ],
    EMPTY_CLUSTER.about(SIDECARS_PEERS) => [
        umbrella_chart_with_the_strict_values_passes_the_policies_and_is_rolled_back,
    ],
}

/// Applies a Resiliency with a target that has neither `inbound` nor `outbound`. The API server drops policies beside
/// them.
fn apply_aimless(cluster: &Cluster, name: &str, timeout: &str) -> Result<()> {
    let policies = json!({ "timeouts": { "short": timeout } });
    let resiliency = json!({
        "apiVersion": "dapr.io/v1alpha1", "kind": "Resiliency", "metadata": { "name": name, "namespace": "default" },
        "spec": { "policies": policies, "targets": { "components": { "store": {} } } },
    });
    cluster.admin().apply(&resiliency)
}

/// Such a target is refused where it is new, but not in a Resiliency that has been stored with upstream's CRD.
fn only_new_aimless_targets_are_refused(cluster: &Cluster) -> Result<()> {
    apply_aimless(cluster, "stored", "6s")?;
    let refusal = apply_aimless(cluster, "new", "5s").err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(refusal.contains("inbound or outbound is required"), "the new Resiliency was not refused: {refusal}");
    cluster.kubectl(&["delete", "resiliency", "stored", "--namespace", "default"]).map(drop)
}

/// The documented command updates the CRDs regardless of who applied upstream's, and interrupts no reads.
fn take_over_crds(cluster: &Cluster) -> Result<()> {
    let folders = [programs::upstream::V1_19.crds()?, chart_folder().join("crds")];
    let [upstreams, ours] = folders.map(|folder| folder.display().to_string());
    let by_kubectl = ["apply"].as_slice();
    let by_controller = ["apply", "--server-side", "--force-conflicts", "--field-manager=argocd-controller"].as_slice();
    for apply in [by_kubectl, by_controller] {
        cluster.kubectl(&[apply, &["--filename", &upstreams]].concat())?;
        apply_aimless(cluster, "stored", "5s")?;
        cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "--filename", &ours])?;
        cluster.kubectl(&["get", "subscriptions.v1alpha1.dapr.io", "--all-namespaces"])?;
        only_new_aimless_targets_are_refused(cluster)?;
        applying_again_changes_nothing(cluster)?;
    }
    Ok(())
}

/// As docs/install.md says, Helm 4 needs a flag to leave the CRDs of upstream's chart to the hook.
fn helm_4_installs_over_left_crds(cluster: &Cluster) -> Result<()> {
    output(cluster.helm().args(["uninstall", RELEASE, "--namespace", NAMESPACE]))?;
    cluster.kubectl(&["apply", "--filename", &programs::upstream::V1_19.crds()?.to_string_lossy()])?;
    let install = |flags: &[&str]| {
        let mut install = cluster.helm_4()?;
        install.args(["install", RELEASE]).arg(chart_folder()).args(["--namespace", NAMESPACE]).args(flags);
        output(install.args(acceptance_values().iter().map(|file| format!("--values={}", file.display()))))
    };
    let refusal = install(&[]).err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(refusal.contains("conflict"), "the manual names a flag that is not needed: {refusal}");
    install(&["--skip-crds"])?;
    let columns = "--output=jsonpath={.spec.versions[*].additionalPrinterColumns[*].name}";
    let columns = cluster.kubectl(&["get", "crd", "components.dapr.io", columns])?;
    ensure!(columns.contains("Valid"), "the CRD is still upstream's, with the columns {columns:?}");
    Ok(())
}

/// One test, because Helm 4 must find what Helm 3 installed.
fn the_chart_and_its_crds_are_applied_by_anybody_without_harm() -> Result<()> {
    let cluster = Cluster::current()?;
    applying_again_changes_nothing(&cluster)?;
    take_over_crds(&cluster)?;
    for _first_and_again in 0..2 {
        let mut upgrade = cluster.helm_4()?;
        upgrade.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", NAMESPACE]);
        for file in acceptance_values() {
            upgrade.arg("--values").arg(file);
        }
        output(upgrade.arg("--server-side=true").args(WAIT))?;
    }
    applying_again_changes_nothing(&cluster)?;
    for (object, manager) in [
        ("secret/dapr-trust-bundle", "dapr-sentry"),
        ("mutatingwebhookconfiguration/dapr-sidecar-injector", "dapr-injector"),
        ("customresourcedefinition/subscriptions.dapr.io", "dapr-operator"),
    ] {
        let managers = "jsonpath={.metadata.managedFields[*].manager}";
        let found =
            cluster.kubectl(&["get", object, "--namespace", NAMESPACE, "--show-managed-fields", "-o", managers])?;
        ensure!(found.split(' ').any(|name| name == manager), "{object} is written by {found}, not by {manager}");
    }
    helm_4_installs_over_left_crds(&cluster)
}

//! Installs or upgrades a control plane in the running cluster.

use std::collections::BTreeSet;

use anyhow::Result;
use programs::cache::Cache;
use programs::command::output;
use programs::progress::say;
use programs::registry::Registries;
use programs::sidecar::stand_in;
use serde_json::json;

use crate::api_server::Admin;
use crate::control_plane::helm::{Chart, NAMESPACE, RELEASE, SIDECAR_VALUES, chart};
use crate::control_plane::images::{Binaries, Imported};
use crate::lock::ClusterLock;
use crate::mode::Mode;
use crate::options::Up;
use crate::{Cluster, stuck};

/// File in the state folder with the programs whose pods still run a replaced image.
const OUTDATED: &str = "outdated.json";
/// File in the state folder with the [`revisions`] after the last installation.
const INSTALLED: &str = "installed.json";

/// Upgrades the chart in the running cluster. Builds nothing, so the node must already have all images.
pub fn upgrade(options: &Up) -> Result<()> {
    let lock = ClusterLock::acquire()?;
    let cluster = Cluster::in_state(lock.state().clone())?;
    let mut chart = chart(options, cluster.mode(), cluster.record().helm.clone(), &cluster.admin())?;
    install(&mut chart, options, &Imported::default(), &cluster)
}

/// Installs or upgrades a control plane in the running cluster, with its images.
pub fn install_control_plane(options: &Up, cluster: &Cluster) -> Result<()> {
    let (mut chart, imported) = import(options, cluster)?;
    install(&mut chart, options, &imported, cluster)
}

/// Only adds its images to the nodes.
pub fn load_control_plane(options: &Up, cluster: &Cluster) -> Result<()> {
    import(options, cluster).map(drop)
}

/// Returns the image of the sidecars, if that is not the chart's default.
pub(crate) fn write_sidecar_values(options: &Up, cluster: &Cluster) -> Result<Option<String>> {
    let image = stand_in(options.runtime(), &Registries::of_user()?)?;
    let values = image
        .as_ref()
        .map_or_else(|| json!({}), |name| json!({ "dapr_sidecar_injector": { "image": { "name": name } } }));
    cluster.state().write(SIDECAR_VALUES, values.to_string()).map(|_| image)
}

fn import(options: &Up, cluster: &Cluster) -> Result<(Chart, Imported)> {
    let registries = Registries::of_user()?;
    write_sidecar_values(options, cluster)?;
    let chart = chart(options, Mode::Kind, cluster.record().helm.clone(), &cluster.admin())?;
    let imported = Binaries::build(options, &Cache::of_user()?)?.import(&chart.render()?, cluster, &registries)?;
    Ok((chart, imported))
}

/// Installs the chart, and restarts the services whose image was replaced under its name.
fn install(chart: &mut Chart, options: &Up, imported: &Imported, cluster: &Cluster) -> Result<()> {
    let (admin, state) = (&cluster.admin(), cluster.state());
    // The next attempt finds the images loaded, and must still restart their pods.
    let replaced = &state.load::<BTreeSet<String>>(OUTDATED)?.unwrap_or_default() | &imported.replaced;
    state.save(OUTDATED, &replaced)?;
    if imported.any && options.control_plane.release().is_none() && chart_looks_for_images(admin)? {
        // The node reports new images up to a minute late, and until then the chart considers them missing.
        chart.values.push(state.write("images.yaml", "global: { allowDisruptiveUpgrade: true }\n")?);
    }
    let workloads = output(admin.kubectl().args(["get", "deploy,statefulset", "-n", NAMESPACE, "-o", "name"]))?;
    say("installing the chart");
    delete_interrupted_operation(admin)?;
    stuck::delete(cluster, NAMESPACE)?;
    if let Err(error) = stuck::run_unless_stuck(&mut chart.install(), cluster, NAMESPACE) {
        let pods = output(admin.kubectl().args(["get", "pods", "-n", NAMESPACE])).unwrap_or_default();
        say(format!("the pods of the control plane:\n{pods}"));
        return Err(error.context("the control plane did not become ready"));
    }
    let outdated: Vec<&str> =
        workloads.lines().filter(|workload| replaced.iter().any(|name| workload.contains(name))).collect();
    if !outdated.is_empty() {
        say("restarting services whose image changed");
        output(admin.kubectl().args(["rollout", "restart", "-n", NAMESPACE]).args(&outdated))?;
        for workload in outdated {
            let status = ["rollout", "status", "--timeout=180s", "-n", NAMESPACE, workload];
            stuck::run_unless_stuck(admin.kubectl().args(status), cluster, NAMESPACE)?;
        }
    }
    say("the control plane is ready");
    state.save(INSTALLED, &revisions(cluster)?)?;
    state.save(OUTDATED, &json!([]))
}

/// Identifies the deployed revisions of the Helm releases in the control plane's namespace.
pub fn revisions(cluster: &Cluster) -> Result<String> {
    let ids = "--output=jsonpath={.items[*].metadata.uid}";
    cluster.kubectl(&["get", "secrets", "--namespace", NAMESPACE, "--selector=owner=helm,status=deployed", ids])
}

/// Whether somebody else has upgraded, installed or removed the chart since the last [`install_control_plane`].
pub fn is_changed(cluster: &Cluster) -> Result<bool> {
    Ok(cluster.state().load::<String>(INSTALLED)?.unwrap_or_default() != revisions(cluster)?)
}

/// Notes that the chart is removed on purpose.
pub fn forget(cluster: &Cluster) -> Result<()> {
    cluster.state().save(INSTALLED, &String::new())
}

/// The chart does so only before it replaces a control plane from a registry. In all other cases its refusals must stay
/// on, also for a later upgrade with `--reuse-values`.
fn chart_looks_for_images(admin: &Admin) -> Result<bool> {
    let mut get = admin.kubectl();
    get.args(["get", "deploy/dapr-operator", "-n", NAMESPACE, "--ignore-not-found"]);
    let image = output(get.arg("--output=jsonpath={.spec.template.spec.containers[0].image}"))?;
    Ok(!image.is_empty() && !image.starts_with("localhost/"))
}

/// If an operation of Helm was interrupted, Helm refuses to change the release. After deleting the record of that
/// operation, the next one takes over its objects.
fn delete_interrupted_operation(admin: &Admin) -> Result<()> {
    let interrupted = format!("owner=helm,name={RELEASE},status in (pending-install,pending-upgrade,pending-rollback)");
    output(admin.kubectl().args(["delete", "secret", "-n", NAMESPACE, "--selector", &interrupted])).map(drop)
}

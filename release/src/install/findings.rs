//! Decides from the objects of a cluster what `make install` builds, and what it refuses.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::VERSION;
use crate::architecture::Architecture;
use crate::registry::Registry;

/// Each service with the name of its workload, which is also the label `app`.
pub const WORKLOADS: [(&str, &str); 5] = [
    ("operator", "dapr-operator"),
    ("sentry", "dapr-sentry"),
    ("injector", "dapr-sidecar-injector"),
    ("placement", "dapr-placement-server"),
    ("scheduler", "dapr-scheduler-server"),
];
/// Labels and annotations by which a tool marks the objects that it would change back.
const OWNERS: [(&str, &str); 4] = [
    ("helm.toolkit.fluxcd.io/name", "Flux"),
    ("kustomize.toolkit.fluxcd.io/name", "Flux"),
    ("argocd.argoproj.io/instance", "Argo CD"),
    ("argocd.argoproj.io/tracking-id", "Argo CD"),
];

pub struct Nodes {
    /// The architectures of the Linux nodes, without those for which the control plane cannot be built.
    pub architectures: BTreeSet<Architecture>,
    pub kind: Option<Kind>,
}

/// A cluster of kind.
#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    /// `docker` or `podman`.
    pub engine: String,
    pub cluster: String,
}

/// The Helm release to install or upgrade.
#[derive(Debug)]
pub struct Release {
    pub name: String,
    pub namespace: String,
    /// `None` for a new installation.
    pub history: Option<History>,
}

/// What Helm has stored of a release.
#[derive(Debug)]
pub struct History {
    pub chart: String,
    pub version: String,
    /// The commit from which `make install` last built the release.
    pub commit: Option<String>,
    /// False if every attempt to install the release has failed.
    pub was_deployed: bool,
    /// The values that the user has set.
    pub values: Value,
}

impl Nodes {
    pub fn of(nodes: &[Value]) -> Result<Self> {
        let infos = nodes.iter().map(|node| &node["status"]["nodeInfo"]);
        let found: BTreeSet<_> =
            infos.map(|info| format!("{}/{}", text(&info["operatingSystem"]), text(&info["architecture"]))).collect();
        let is_found = |it: &Architecture| found.contains(&format!("linux/{}", it.name()));
        let architectures: BTreeSet<_> = Architecture::ALL.into_iter().filter(is_found).collect();
        ensure!(!architectures.is_empty(), "the nodes are {found:?}, but the images need linux/amd64 or linux/arm64");
        let kind = nodes.first().and_then(|node| {
            let mut parts = text(&node["spec"]["providerID"]).strip_prefix("kind://")?.split('/').map(str::to_owned);
            Some(Kind { engine: parts.next()?, cluster: parts.next()? })
        });
        Ok(Self { architectures, kind })
    }
}

impl Release {
    /// The release to which the `running` workloads belong, or a new one in `namespace` if there are none.
    pub fn of(running: &[Value], namespace: &str) -> Result<Self> {
        let places: BTreeSet<_> = running.iter().map(|it| text(&it["metadata"]["namespace"])).collect();
        ensure!(places.len() < 2, "the namespaces {places:?} each have a control plane, so upgrade yours with Helm");
        let Some((workload, namespace)) = running.first().zip(places.first()) else {
            return Ok(Self { name: "dapr".into(), namespace: namespace.into(), history: None });
        };
        let is_ours = |it: &Value| it["spec"]["template"]["metadata"]["labels"]["dapr.io/implementation"] == "rust";
        ensure!(
            running.iter().any(is_ours),
            "upstream's control plane runs in {namespace}, and was left as it is: follow the checklist in docs/migrate.md"
        );
        let mark = |key: &str| ["labels", "annotations"].iter().find_map(|all| workload["metadata"][all][key].as_str());
        if let Some((_, tool)) = OWNERS.iter().find(|(key, _)| mark(key).is_some()) {
            bail!("{tool} owns the control plane in {namespace}, and would undo an upgrade: see docs/gitops.md");
        }
        let name = mark("meta.helm.sh/release-name").with_context(|| {
            format!("Helm has not installed the control plane in {namespace}, so upgrade it as it was installed")
        })?;
        Ok(Self { name: name.into(), namespace: (*namespace).into(), history: None })
    }

    /// `version` is the monotonic version of the new chart. `is_in_history` tells whether the sources include a commit.
    pub fn ensure_upgradable(&self, version: &str, is_in_history: impl Fn(&str) -> bool) -> Result<()> {
        let (name, Some(history)) = (&self.name, &self.history) else { return Ok(()) };
        let History { chart, version: installed, commit, .. } = history;
        ensure!(chart == "dapr", "the release {name} is of the parent chart {chart}, so upgrade that chart");
        ensure!(
            monotonic(installed) <= monotonic(version),
            "the release {name} has the chart {installed}, which is newer than these sources: update them, or add the \
             REVISION that they are; to downgrade, use helm rollback"
        );
        if let Some(commit) = commit.as_ref().filter(|commit| !is_in_history(commit)) {
            bail!(
                "the release {name} was built from the commit {commit}, which these sources do not include: update \
                 them; to downgrade, use helm rollback"
            );
        }
        Ok(())
    }

    pub fn was_deployed(&self) -> bool {
        self.history.as_ref().is_some_and(|history| history.was_deployed)
    }
}

/// The numbers of a chart's version in the monotonic form: both 1.19.2+1 and 1.19.10201 give `[1, 19, 10201]`.
fn monotonic(version: &str) -> [u32; 3] {
    let mut numbers = version.split(['.', '+']).map(|number| number.parse().unwrap_or(0));
    let [major, minor, patch, revision] = [(); 4].map(|()| numbers.next().unwrap_or(0));
    [major, minor, if patch < 100 { 10_000 + 100 * patch + revision } else { patch }]
}

/// Refuses values with which a `rendered` workload would not get the image that was built. Upstream's scheduler, which
/// has none of our variables, keeps its own.
pub fn ensure_own_images(rendered: &[Value], registry: &Registry, digests: &BTreeMap<&str, String>) -> Result<()> {
    for (service, name) in WORKLOADS {
        let Some(container) = workload(rendered, name).map(container) else { continue };
        let mut variables = container["env"].as_array().into_iter().flatten();
        let is_upstreams = service == "scheduler" && !variables.any(|it| text(&it["name"]).starts_with("DAPRCP_"));
        let image = text(&container["image"]);
        ensure!(
            is_upstreams || image == format!("{registry}/{service}:{VERSION}@{}", digests[service]),
            "with the values of the release and of VALUES, {name} gets the image {} instead of the one that is built \
             for {registry}: in VALUES, set global.controlPlane.registry, .tag and .pinDigests and the name of the \
             service's image to null",
            image.split('@').next().unwrap_or_default()
        );
    }
    Ok(())
}

/// Refuses to replace the image of a Raft cluster while it is scaled, because its old replicas could lose their quorum.
pub fn ensure_same_replicas(running: &[Value], rendered: &[Value]) -> Result<()> {
    for old in running.iter().filter(|it| it["kind"] == "StatefulSet") {
        let name = text(&old["metadata"]["name"]);
        let Some(new) = workload(rendered, name) else { continue };
        let (had, gets) = (&old["spec"]["replicas"], &new["spec"]["replicas"]);
        ensure!(
            had == gets || *had == 0 || container(old)["image"] == container(new)["image"],
            "{name} would get a new image and go from {had} to {gets} replicas at once, and could lose its quorum: \
             run the command first with {had}, and then again with {gets}"
        );
    }
    Ok(())
}

fn workload<'a>(objects: &'a [Value], name: &str) -> Option<&'a Value> {
    let is_workload = |object: &Value| object["kind"] == "Deployment" || object["kind"] == "StatefulSet";
    objects.iter().find(|object| is_workload(object) && object["metadata"]["name"] == name)
}

/// The chart puts the service first, and the user's containers after it.
fn container(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["containers"][0]
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests;

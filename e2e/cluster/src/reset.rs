//! Removes what tests have left in the cluster, which is faster than creating another one.

use std::fs;

use anyhow::Result;
use programs::ours::chart_folder;
use programs::progress::{side_by_side, step};
use serde_json::{Value, json};

use crate::control_plane::helm::NAMESPACE;
use crate::control_plane::installation;
use crate::kind::backends::APPLICATION_NAMESPACE;
use crate::kind::{addons, backends, network_policies};
use crate::mode::Mode;
use crate::state::State;
use crate::{Cluster, all_at_once, nodes};

/// Key of a label on the namespaces and cluster-wide objects that tests create.
pub const OF_A_TEST: &str = "e2e.dapr.io/test";
/// Exists in the state folder while the control plane cannot be used again.
const DEMANDED: &str = "needs-reset";
/// Kinds that the charts have outside of their namespace.
const ELSEWHERE: &str =
    "mutatingwebhookconfigurations,validatingwebhookconfigurations,clusterroles,clusterrolebindings,roles,rolebindings";
/// Further ones. In Kubernetes 1.30 their empty lists lack `items`, which `kubectl delete` takes for an object.
const POLICIES: [&str; 2] = ["validatingadmissionpolicybindings", "validatingadmissionpolicies"];
const OF_DAPR: &str = "app.kubernetes.io/part-of=dapr";

pub fn namespace_of_a_test(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name, "labels": { OF_A_TEST: "" } } })
}

/// Sets whether [`tidy`] removes Dapr, also in a later command.
pub fn demand(state: &State, is_demanded: bool) -> Result<()> {
    match (is_demanded && state.record()?.is_some(), state.path(DEMANDED).exists()) {
        (true, false) => state.write(DEMANDED, "").map(drop),
        (false, true) => Ok(fs::remove_file(state.path(DEMANDED))?),
        _ => Ok(()),
    }
}

/// Removes the objects of tests, and Dapr if that was demanded.
pub fn tidy(cluster: &Cluster) -> Result<()> {
    let namespaces =
        kubectl(cluster, &format!("get namespaces -l {OF_A_TEST} -o jsonpath={{.items[*].metadata.name}}"))?;
    side_by_side(namespaces.split_whitespace(), |namespace| discard(cluster, namespace, &["pods"]))?;
    kubectl(cluster, &format!("delete mutatingwebhookconfigurations -l {OF_A_TEST}"))?;
    if cluster.mode() == Mode::Kind && cluster.state().path(DEMANDED).exists() {
        step("removing Dapr and the samples, for a new installation", || {
            cluster.nodes()?.recover()?;
            cluster.nodes()?.favour_over_machine(false)?;
            kubectl(cluster, &format!("uncordon {}", nodes::ALL.join(" ")))?;
            kubectl(cluster, "wait nodes --all --for=condition=Ready --timeout=2m")?;
            network_policies::stop_enforcing(cluster)?;
            all_at_once(&[&|| remove_dapr(cluster), &|| backends::wait_until_ready(cluster)])?;
            kubectl(cluster, "rollout status deploy/coredns -n kube-system --timeout=2m")
        })?;
    }
    demand(cluster.state(), false)
}

/// Removes any control plane with its CRDs and volumes, and the samples, which trust only its certificate authority.
pub fn remove_dapr(cluster: &Cluster) -> Result<()> {
    let delete = |what: String| kubectl(cluster, &format!("delete --wait=false {what}")).map(drop);
    installation::forget(cluster)?;
    let crds = chart_folder().join("crds").display().to_string();
    all_at_once(&[
        &|| discard(cluster, NAMESPACE, &["pods", "persistentvolumeclaims", "services"]),
        &|| delete(format!("{ELSEWHERE} --all-namespaces -l {OF_DAPR}")),
        &|| {
            POLICIES.iter().try_for_each(|kind| {
                delete(format!("--raw /apis/admissionregistration.k8s.io/v1/{kind}?labelSelector={OF_DAPR}"))
            })
        },
        &|| delete(format!("deployments,replicasets,services,pods --all --force -n {APPLICATION_NAMESPACE}")),
        &|| cluster.kubectl(&["delete", "--ignore-not-found", "--timeout=2m", "--filename", &crds]).map(drop),
    ])?;
    // Otherwise the next control plane would get the addresses of this one's Services for 30 s.
    addons::flush_dns(&cluster.nodes()?)?;
    kubectl(cluster, &format!("wait --for=delete namespace/{NAMESPACE} --timeout=2m"))?;
    addons::recycle_volumes(&cluster.admin(), &cluster.nodes()?)
}

/// Deletes a namespace, and gives its objects of these kinds no time to stop.
fn discard(cluster: &Cluster, namespace: &str, kinds: &[&str]) -> Result<()> {
    kubectl(cluster, &format!("delete namespace {namespace} --ignore-not-found --wait=false"))?;
    // Kubernetes begins 5 s later. If a pod or a claim still exists then, it waits for many more.
    let delete =
        |kind| kubectl(cluster, &format!("delete --raw /api/v1/namespaces/{namespace}/{kind}?gracePeriodSeconds=0"));
    kinds.iter().try_for_each(|kind| delete(kind).map(drop))
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
}

//! Makes DNS, kube-proxy and volumes of a kind cluster like those of other clusters.

use anyhow::{Context, Result};
use programs::command::output;
use programs::modules::e2e_folder;
use programs::progress::{side_by_side, step};
use programs::retry::retried;
use serde_json::{Value, json};

use crate::all_at_once;
use crate::api_server::Admin;
use crate::nodes::{self, Nodes};

/// For each node. The control plane takes two. The rest is for tests that scale it or install it again.
const VOLUMES: usize = 20;
/// Nominal capacity of a volume. The chart requests up to 16Gi.
const VOLUME_SIZE: &str = "20Gi";
const STORAGE_CLASS: &str = "standard";

/// Can be repeated after an interruption.
pub fn configure(admin: &Admin, nodes: &Nodes) -> Result<()> {
    retried(|| nodes.share_processors())?;
    retried(|| spread_dns(admin))?;
    all_at_once(&[&|| retried(|| replace_storage(admin, nodes)), &|| {
        step("waiting for the nodes and DNS", || retried(|| configure_dns(admin)))
    }])
}

/// Replaces the configuration of CoreDNS, and waits until the nodes and DNS are ready.
fn configure_dns(admin: &Admin) -> Result<()> {
    let file = e2e_folder().join("kind/coredns.yaml");
    admin.apply(&std::fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?)?;
    let kubectl = |line: &str| output(admin.kubectl().arg("--namespace=kube-system").args(line.split(' ')));
    kubectl("delete pods --selector=k8s-app=kube-dns --force")?;
    kubectl("wait nodes --all --for=condition=Ready --timeout=5m")?;
    kubectl("rollout status deploy/coredns --timeout=5m").map(drop)
}

/// Empties the caches of CoreDNS, which reloads at this signal. `pkill` ends with 1 on a node without it.
pub fn flush_dns(nodes: &Nodes) -> Result<()> {
    nodes.run_on_all(&["sh", "-c", "pkill -USR1 --exact coredns || [ $? = 1 ]"])
}

/// Puts one DNS server on the control-plane node and one on the second worker. A drain could otherwise leave both on
/// the node that fails next.
fn spread_dns(admin: &Admin) -> Result<()> {
    let (required, name) = ("requiredDuringSchedulingIgnoredDuringExecution", "kubernetes.io/hostname");
    let elsewhere =
        json!({ "matchExpressions": [{ "key": name, "operator": "NotIn", "values": [nodes::WORKERS[0]] }] });
    let apart = json!({ "topologyKey": name, "labelSelector": { "matchLabels": { "k8s-app": "kube-dns" } } });
    let affinity = json!({
        "nodeAffinity": { required: { "nodeSelectorTerms": [elsewhere] } },
        "podAntiAffinity": { required: [apart] },
    });
    let strategy = json!({ "type": "Recreate", "rollingUpdate": null });
    let patch = json!({ "spec": { "strategy": strategy, "template": { "spec": { "affinity": affinity } } } });
    let line = "patch --namespace=kube-system deploy/coredns --type=merge --patch";
    output(admin.kubectl().args(line.split(' ')).arg(patch.to_string())).map(drop)
}

/// Gives kube-proxy the CPU request that it has in managed clusters.
///
/// When a Service gets its first pod, kube-proxy removes the rule that refuses connections before it adds the one that
/// forwards them. A connection that begins in between hangs. Without a request, that takes seconds on a busy node.
pub fn configure_proxy(admin: &Admin) -> Result<()> {
    let line = "set resources --namespace=kube-system daemonset/kube-proxy --requests=cpu=100m";
    output(admin.kubectl().args(line.split(' '))).map(drop)
}

/// Replaces kind's default StorageClass by one whose volumes are folders that belong to root.
///
/// The volumes are `local`, because the kubelet applies a pod's `fsGroup` only to those. kind's own are `hostPath`
/// volumes, in which every user may write.
fn replace_storage(admin: &Admin, nodes: &Nodes) -> Result<()> {
    output(admin.kubectl().args(["delete", "storageclass", STORAGE_CLASS, "--ignore-not-found"]))?;
    let folders: Vec<String> = (0..VOLUMES).map(|number| format!("/var/volumes/{number}")).collect();
    let mkdir: Vec<&str> = ["mkdir", "--parents"].into_iter().chain(folders.iter().map(String::as_str)).collect();
    nodes.run_on_all(&mkdir)?;
    let mut items = vec![json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {
            "name": STORAGE_CLASS,
            "annotations": { "storageclass.kubernetes.io/is-default-class": "true" },
        },
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    })];
    for node in nodes::ALL {
        items.extend(folders.iter().enumerate().map(|(number, folder)| local_volume(node, number, folder)));
    }
    admin.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }))
}

/// Empties the volumes whose claims were deleted, and offers them again.
pub fn recycle_volumes(admin: &Admin, nodes: &Nodes) -> Result<()> {
    let released = "--output=jsonpath={.items[?(@.status.phase=='Released')].metadata.name}";
    let released = output(admin.kubectl().args(["get", "persistentvolumes", released]))?;
    let recycle = |node: &str| {
        let own =
            released.split_whitespace().filter_map(|name| Some((name, name.strip_prefix(node)?.strip_prefix('-')?)));
        let (names, numbers): (Vec<_>, Vec<_>) = own.unzip();
        if names.is_empty() {
            return Ok(());
        }
        let empty = r#"cd /var/volumes; rm -rf "$@"; mkdir "$@""#;
        nodes.run(node, &[&["sh", "-ec", empty, "sh"], &numbers[..]].concat())?;
        output(
            admin.kubectl().args(["patch", "persistentvolumes", r#"--patch={"spec":{"claimRef":null}}"#]).args(names),
        )
        .map(drop)
    };
    side_by_side(nodes::ALL, recycle).map(drop)
}

/// A PersistentVolume for this folder of a node.
pub fn local_volume(node: &str, number: usize, folder: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": { "name": format!("{node}-{number}") },
        "spec": {
            "capacity": { "storage": VOLUME_SIZE },
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": STORAGE_CLASS,
            "persistentVolumeReclaimPolicy": "Retain",
            "local": { "path": folder },
            "nodeAffinity": { "required": { "nodeSelectorTerms": [{ "matchExpressions": [
                { "key": "kubernetes.io/hostname", "operator": "In", "values": [node] },
            ]}]}},
        },
    })
}

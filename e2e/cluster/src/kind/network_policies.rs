//! Enforces NetworkPolicies on assembled nodes, with kube-router. A published node has kindnet, which always does,
//! and so does Cilium.
//!
//! kube-router rewrites all its rules for each new pod, so it only runs for the tests that have policies.

use std::fs::File;

use anyhow::{Result, ensure};
use programs::cache::Cache;
use programs::command::output_with_input;
use programs::modules::kube_router;
use programs::progress::side_by_side;

use crate::Cluster;
use crate::nodes::{self, CONTROL_PLANE};

const START: &str = "
cat >/etc/kube-router.conf
systemd-run --collect --unit kube-router /usr/local/bin/kube-router --kubeconfig /etc/kube-router.conf \\
  --run-router=false --run-service-proxy=false --enable-cni=false --service-cluster-ip-range 10.96.0.0/16
timeout 60 sh -c 'until iptables-save | grep -q KUBE-ROUTER-FORWARD; do sleep 0.5; done' ||
  { journalctl --unit kube-router --lines 20 >&2; exit 1; }";
const STOP: &str = "
systemctl stop kube-router 2>/dev/null || exit 0
iptables-save --table filter | grep -vE 'KUBE-(ROUTER|POD-FW|NWPLCY)' | iptables-restore --wait";

pub fn enforce(cluster: &Cluster) -> Result<()> {
    if !cluster
        .kubectl(&["get", "daemonsets", "kindnet", "cilium", "--namespace=kube-system", "--ignore-not-found"])?
        .is_empty()
    {
        return Ok(());
    }
    stop_enforcing(cluster)?;
    let (nodes, program) = (cluster.nodes()?, kube_router(&Cache::of_user()?)?);
    let kubeconfig = nodes.run(CONTROL_PLANE, &["cat", "/etc/kubernetes/admin.conf"])?;
    let start = |node| {
        let mut install = nodes.exec(node);
        install.args(["install", "/dev/stdin", "/usr/local/bin/kube-router"]).stdin(File::open(&program)?);
        ensure!(install.status()?.success(), "kube-router could not be copied to {node}");
        output_with_input(nodes.exec(node).args(["sh", "-ec", START]), &kubeconfig)
    };
    side_by_side(nodes::ALL, start).map(drop)
}

pub fn stop_enforcing(cluster: &Cluster) -> Result<()> {
    cluster.nodes()?.run_on_all(&["sh", "-ec", STOP])
}

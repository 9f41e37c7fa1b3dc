//! Installs Cilium in place of kind's network and of kube-proxy, so that it changes nothing outside of the nodes.
//!
//! The nodes share the machine's kernel. Cilium's agent would set `kernel.unprivileged_bpf_disabled`, which only a reboot
//! undoes. And it replaces the socket programs at the root of the control groups that it sees.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use programs::command::output;
use programs::modules::e2e_folder;
use programs::node_image::NodeImage;
use programs::progress::{side_by_side, step};
use programs::registry::Loadable;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::Cluster;
use crate::nodes::{self, CONTROL_PLANE};

/// Prints the inode of the cgroup2 root that the agent would mount, and the device of its BPF file system. The kernel's
/// first cgroup namespace has a fixed number, and a mount there would already change options of the machine.
const ROOTS: &str = r#"
[ "$(readlink /proc/1/ns/cgroup)" = 'cgroup:[4026531835]' ] && echo 1 ||
  nsenter --target 1 --cgroup unshare --mount sh -ec 'mount -t cgroup2 none /mnt; stat --format=%i /mnt'
stat --format=%d /sys/fs/bpf"#;
/// The inode of the machine's own cgroup2 root.
const OF_THE_MACHINE: &str = "1";

/// Can be repeated after an interruption.
pub fn install(cluster: &Cluster, node: &NodeImage, [agent, operator]: &[Loadable; 2]) -> Result<()> {
    let on_nodes = cluster.nodes()?;
    are_separate(&side_by_side(nodes::ALL, |node| on_nodes.run(node, &["sh", "-ec", ROOTS]))?)?;
    let mut objects = render(cluster, node)?;
    confine(objects.iter_mut().find(|it| it["kind"] == "DaemonSet").context("Cilium's chart has no DaemonSet")?)?;
    cluster.load(agent, &nodes::ALL)?;
    cluster.load(operator, &[CONTROL_PLANE])?;
    cluster.admin().apply(&json!({ "apiVersion": "v1", "kind": "List", "items": objects }))?;
    let status = ["rollout", "status", "daemonset/cilium", "--namespace=kube-system", "--timeout=10m"];
    step("waiting for Cilium's agents", || cluster.kubectl(&status)).map(drop)
}

/// `roots`: what [`ROOTS`] has printed on each node.
fn are_separate(roots: &[String]) -> Result<()> {
    for (line, what) in ["cgroup2 root", "BPF file system"].into_iter().enumerate() {
        let own = roots.iter().filter_map(|printed| printed.lines().nth(line)).filter(|root| *root != OF_THE_MACHINE);
        ensure!(
            own.collect::<BTreeSet<_>>().len() == roots.len(),
            "Cilium is not started, because it would change the whole machine: not every node has its own {what}. \
             Use an engine that gives each container its own cgroup2 subtree, as Docker does with cgroup v2"
        );
    }
    Ok(())
}

fn render(cluster: &Cluster, node: &NodeImage) -> Result<Vec<Value>> {
    let mut helm = cluster.helm();
    helm.args(["template", "cilium", "--namespace=kube-system"]).arg(programs::cilium::chart()?);
    helm.arg("--values").arg(e2e_folder().join("kind/cilium.yaml"));
    helm.arg(format!("--set=k8sServiceHost={CONTROL_PLANE}"));
    // Where Debian's containerd looks for plugins.
    helm.args(matches!(node, NodeImage::Assembled(_)).then_some("--set=cni.binPath=/usr/lib/cni"));
    // Kubernetes reads YAML 1.1, where a leading zero means octal.
    let text = output(&mut helm)?.replace("defaultMode: 0", "defaultMode: 0o");
    let documents = serde_yaml::Deserializer::from_str(&text).map(Value::deserialize);
    Ok(documents.filter(|it| !matches!(it, Ok(Value::Null))).collect::<Result<_, _>>()?)
}

/// Makes the kernel's settings read-only for the agent. Those below `net` belong to its node.
fn confine(daemon_set: &mut Value) -> Result<()> {
    let agent = &mut daemon_set["spec"]["template"]["spec"]["containers"][0];
    ensure!(agent.pointer("/securityContext/privileged").is_none(), "Cilium's agent must not be privileged");
    let mut mounts = agent["volumeMounts"].as_array_mut().into_iter().flatten();
    let kernel = mounts.find(|mount| mount["mountPath"] == "/host/proc/sys/kernel");
    kernel.context("Cilium's agent reaches the kernel's settings in an unknown way")?["readOnly"] = true.into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_share_a_root_with_each_other_or_with_the_machine_are_refused() {
        let is_accepted = |second: &str| are_separate(&["70\n40\n".into(), second.into()]).is_ok();
        assert!(is_accepted("80\n50\n"));
        assert_eq!(["70\n50\n", "1\n50\n", "80\n40\n", "80\n", ""].map(is_accepted), [false; 5]);
    }

    #[test]
    fn an_agent_that_could_write_the_kernels_settings_is_confined_or_refused() {
        let confined = |agent: Value| {
            let mut all = json!({ "spec": { "template": { "spec": { "containers": [agent] } } } });
            confine(&mut all).ok().map(|()| all.to_string().contains(r#""readOnly":true"#))
        };
        let mounts = json!([{ "mountPath": "/host/proc/sys/kernel" }]);
        assert_eq!(confined(json!({ "volumeMounts": mounts })), Some(true));
        assert_eq!(confined(json!({ "volumeMounts": mounts, "securityContext": { "privileged": true } })), None);
        assert_eq!(confined(json!({ "volumeMounts": [{ "mountPath": "/host/proc" }] })), None);
    }
}

//! The nodes of the cluster: commands and images in them, and their failures.

use std::fs::File;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use programs::command::output;
use programs::progress::{say, side_by_side};

use crate::kind::engine::Engine;
use crate::kind::netns;
use crate::mode::Provider;

/// Also runs the backends.
pub const CONTROL_PLANE: &str = "dapr-e2e-control-plane";
pub const WORKERS: [&str; 2] = ["dapr-e2e-worker", "dapr-e2e-worker2"];
pub const ALL: [&str; 3] = [CONTROL_PLANE, WORKERS[0], WORKERS[1]];
/// File on the control-plane node with the requests of Dapr's control plane to the API server.
pub const AUDIT_LOG: &str = "/var/log/kubernetes/audit.log";

/// The weight of Podman's containers and its default, in both versions of control groups.
const PODMAN_WEIGHTS: [(&str, u32); 2] =
    [("/sys/fs/cgroup/cpu/libpod_parent/cpu.shares", 1024), ("/sys/fs/cgroup/libpod_parent/cpu.weight", 100)];
/// `ctr` does not read which snapshotter the node uses. On ZFS and some rootless hosts, it is not the default.
const IMPORT: &str = r#"snapshotter=$(sed -n 's/^ *snapshotter = "\(.*\)"/\1/p' /etc/containerd/config.toml | head -n 1)
exec ctr --namespace=k8s.io images import --snapshotter="${snapshotter:-overlayfs}" -"#;
/// kind's default.
const POD_RANGE: &str = "10.244.0.0/16";
/// Also in a cluster for IPv4, the kubelet may reach the API server by IPv6.
const CUT_OFF: [&str; 4] = [
    "iptables raw PREROUTING --in-interface eth0",
    "iptables mangle POSTROUTING --out-interface eth0",
    "ip6tables raw PREROUTING --in-interface eth0",
    "ip6tables mangle POSTROUTING --out-interface eth0",
];

/// The packets to drop. Each rule has a program, a table, a chain, and conditions.
type Rules = Vec<String>;

#[derive(Debug, Clone)]
pub struct Nodes {
    pub engine: Engine,
}

impl Nodes {
    /// Runs a command as root on a node, and returns its output.
    pub fn run(&self, node: &str, command: &[&str]) -> Result<String> {
        output(self.exec(node).args(command))
    }

    /// Runs a command on all nodes.
    pub fn run_on_all(&self, command: &[&str]) -> Result<()> {
        side_by_side(ALL, |node| self.run(node, command)).map(drop)
    }

    /// Adds the image in an archive to these nodes, or replaces the one with the same name.
    pub fn import(&self, nodes: &[&str], archive: &Path) -> Result<()> {
        let import = |node: &&str| {
            let file = File::open(archive).with_context(|| format!("open {}", archive.display()))?;
            let mut ctr = self.exec(node);
            let done = ctr.args(["sh", "-ec", IMPORT]).stdin(file).output()?;
            let errors = String::from_utf8_lossy(&done.stderr);
            anyhow::ensure!(done.status.success(), "import {} into {node}: {errors}", archive.display());
            Ok(())
        };
        side_by_side(nodes, import).map(drop)
    }

    /// Lets the nodes pull the images of `registry` from this address, without TLS.
    pub fn mirror(&self, registry: &str, address: SocketAddr) -> Result<()> {
        let script = r#"mkdir -p "$1" && echo "[host.\"http://$2\"]" >"$1/hosts.toml""#;
        self.run_on_all(&[
            "sh",
            "-c",
            script,
            "sh",
            &format!("/etc/containerd/certs.d/{registry}"),
            &address.to_string(),
        ])
    }

    /// Whether all nodes run, and none is paused.
    pub fn are_running(&self) -> bool {
        let states = output(self.engine.command().args(["inspect", "--format={{.State.Status}}"]).args(ALL));
        states.is_ok_and(|states| states.split_whitespace().eq(ALL.map(|_| "running")))
    }

    /// Ends all processes of these nodes at once, as a power failure does.
    pub fn power_off(&self, nodes: &[&str]) -> Result<()> {
        // Otherwise the kernel would tell each peer that its connection has ended. The rules end with the node.
        side_by_side(nodes, |node| self.change_rules(node, "--insert", &CUT_OFF.map(Into::into)))?;
        output(self.engine.command().arg("kill").args(nodes))?;
        output(self.engine.command().arg("wait").args(nodes)).map(drop)
    }

    /// Starts these nodes, unless they run.
    pub fn power_on(&self, nodes: &[&str]) -> Result<()> {
        output(self.engine.command().arg("start").args(nodes))?;
        // Podman forgets it when a container stops.
        self.favour_control_plane();
        Ok(())
    }

    /// Divides the processors by need. With kind's equal shares, all pods of the control-plane node together get a fifth
    /// of a core on a busy machine with two, and stand still for seconds whenever pods start.
    pub fn share_processors(&self) -> Result<()> {
        self.favour_control_plane();
        // As on a real node with four cores, pods weigh four times as much as the container runtime.
        self.run_on_all(&["systemctl", "set-property", "kubelet.slice", "CPUWeight=400"])
    }

    /// Sets whether the nodes weigh more than the other programs of this machine. Helm alone would take one of two cores
    /// from them. Does nothing with other engines than our own Podman, whose nodes have no control group in common.
    pub fn favour_over_machine(&self, is_favoured: bool) -> Result<()> {
        let factor = if is_favoured { 4 } else { 1 };
        for (file, usual) in PODMAN_WEIGHTS {
            if self.engine.provider == Provider::Podman && Path::new(file).exists() {
                std::fs::write(file, (factor * usual).to_string()).with_context(|| format!("write {file}"))?;
            }
        }
        Ok(())
    }

    /// That node also has the API server, the backends and the applications that measure.
    fn favour_control_plane(&self) {
        if let Err(error) = self.engine.run(&["update", "--cpu-shares=2048", CONTROL_PLANE]) {
            say(format!("the nodes keep equal shares of the processors: {error:#}"));
        }
    }

    /// Ends the power failures and partitions that an interrupted test has left.
    pub fn recover(&self) -> Result<()> {
        self.power_on(&ALL)?;
        let chains = ["raw --flush PREROUTING", "mangle --flush POSTROUTING", "mangle --flush FORWARD"];
        let commands = chains.map(|chain| format!("iptables --wait --table {chain}\nip6tables --wait --table {chain}"));
        self.run_on_all(&["sh", "-ec", &commands.join("\n")])
    }

    /// The IPv4 address at which pods reach this machine.
    pub fn host_address(&self) -> Result<String> {
        if self.engine.provider == Provider::Podman {
            return Ok(netns::HOST_ADDRESS.to_owned());
        }
        let route = self.run(CONTROL_PLANE, &["ip", "-4", "route", "show", "default"])?;
        route.split_whitespace().nth(2).map(str::to_owned).context("a node has no gateway")
    }

    /// Drops all packets between a node and the network. Its pods still reach each other.
    pub fn cut_off(&self, node: &str) -> Result<Partition> {
        self.partition(node, CUT_OFF.map(Into::into).into())
    }

    /// Drops all packets between a pod and other pods. Its node and the API server still reach it.
    pub fn isolate(&self, node: &str, pod: &str) -> Result<Partition> {
        let rule = |from: &str, to: &str| format!("iptables mangle FORWARD --source {from} --destination {to}");
        self.partition(node, vec![rule(pod, POD_RANGE), rule(POD_RANGE, pod)])
    }

    /// Drops the packets that these pods of the node send to a port.
    pub fn block(&self, node: &str, pods: &[String], port: u16) -> Result<Partition> {
        let rule = |pod| format!("iptables mangle FORWARD --source {pod} --protocol tcp --dport {port}");
        self.partition(node, pods.iter().map(rule).collect())
    }

    fn partition(&self, node: &str, rules: Rules) -> Result<Partition> {
        self.change_rules(node, "--insert", &rules)?;
        Ok(Partition { nodes: self.clone(), node: node.to_owned(), rules })
    }

    fn change_rules(&self, node: &str, change: &str, rules: &[String]) -> Result<()> {
        let commands = rules.iter().filter_map(|rule| {
            let (program, rest) = rule.split_once(' ')?;
            let (table, rule) = rest.split_once(' ')?;
            Some(format!("{program} --wait --table {table} {change} {rule} --jump DROP"))
        });
        self.run(node, &["sh", "-ec", &commands.collect::<Vec<_>>().join("\n")]).map(drop)
    }

    pub(crate) fn exec(&self, node: &str) -> Command {
        let mut exec = self.engine.command();
        exec.args(["exec", "--interactive", node]);
        exec
    }
}

/// Packets get through again when this is dropped.
#[derive(Debug)]
pub struct Partition {
    nodes: Nodes,
    node: String,
    rules: Rules,
}

impl Drop for Partition {
    fn drop(&mut self) {
        if let Err(error) = self.nodes.change_rules(&self.node, "--delete", &self.rules) {
            say(format!("{} still drops packets: {error:#}", self.node));
        }
    }
}

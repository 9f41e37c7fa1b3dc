//! The network namespace of a local node.
//!
//! It has no default route, so its processes cannot reach other machines, and its ports conflict with no others. A pair
//! of virtual interfaces connects it to this machine, for `kubectl` and the tests.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use programs::command::{output, succeeds};
use programs::progress::say;

pub const NAME: &str = "dapr-e2e";
/// Address of the node, the API server and the backends.
pub const NODE_ADDRESS: &str = "172.31.0.1";
pub const SERVICE_RANGE: &str = "10.96.0.0/16";
/// Address of the Service `kubernetes`.
pub const API_SERVICE_ADDRESS: &str = "10.96.0.1";
/// Address of the DNS server's Service.
pub const DNS_SERVICE_ADDRESS: &str = "10.96.0.10";
pub const POD_RANGE: &str = "10.244.0.0/16";

const HOST_INTERFACE: &str = "dapr-e2e";
/// Address of this machine for pods.
pub const HOST_ADDRESS: &str = "172.31.0.5";
const INNER_ADDRESS: &str = "172.31.0.6";

/// The file that represents the namespace.
pub fn file() -> PathBuf {
    PathBuf::from("/var/run/netns").join(NAME)
}

pub fn exists() -> bool {
    file().exists()
}

/// Returns a command that runs in the namespace.
pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    // `ip netns exec` would also create a mount namespace, and containerd would not see the mounts of the kubelet.
    let mut inside = Command::new("nsenter");
    inside.arg(format!("--net={}", file().display())).arg(program);
    inside
}

/// Creates the namespace with its interfaces, addresses and routes.
pub fn create() -> Result<()> {
    ip(&["netns", "add", NAME])?;
    ip_inside("link set lo up")?;
    // A bridge without ports is always up. It has the address of the node, and the route to the Services points to it.
    // Without that route, a call to a Service fails with "network is unreachable" before the rules of kube-proxy apply.
    ip_inside("link add node0 type bridge")?;
    ip_inside(&format!("addr add {NODE_ADDRESS}/32 dev node0"))?;
    ip_inside("link set node0 up")?;
    ip_inside(&format!("route add {SERVICE_RANGE} dev node0 src {NODE_ADDRESS}"))?;
    ip(&["link", "add", HOST_INTERFACE, "type", "veth", "peer", "name", "host0", "netns", NAME])?;
    ip(&["addr", "add", &format!("{HOST_ADDRESS}/30"), "dev", HOST_INTERFACE])?;
    ip(&["link", "set", HOST_INTERFACE, "up"])?;
    ip_inside(&format!("addr add {INNER_ADDRESS}/30 dev host0"))?;
    ip_inside("link set host0 up")?;
    for range in [&format!("{NODE_ADDRESS}/32"), SERVICE_RANGE, POD_RANGE] {
        ip(&["route", "add", range, "via", INNER_ADDRESS, "dev", HOST_INTERFACE])
            .with_context(|| format!("this machine already has a route to {range}"))?;
    }
    output(command("sysctl").args(["-q", "-w", "net.ipv4.ip_forward=1"]))?;
    refuse_connections_to_deleted_pods()
}

/// Answers with a TCP reset if a pod connects to the address of a deleted one. The kernel would answer by ICMP, but
/// drops most of these answers while the pod retries several addresses, and daprd then waits for up to 20 s.
fn refuse_connections_to_deleted_pods() -> Result<()> {
    // Only packets with a route reach the chain FORWARD. This one applies after those of existing pods.
    ip_inside(&format!("route add {POD_RANGE} dev node0 table 100"))?;
    ip_inside("rule add not iif lo table 100 priority 40000")?;
    let connects = ["--out-interface", "node0", "--destination", POD_RANGE, "--protocol", "tcp", "--syn"];
    let reset = ["--jump", "REJECT", "--reject-with", "tcp-reset"];
    output(command("iptables").args(["--wait", "--append", "FORWARD"]).args(connects).args(reset)).map(drop)
}

/// Removes the namespace, its interfaces, and the routes to it.
pub fn delete() -> Result<()> {
    if succeeds(Command::new("ip").args(["link", "show", HOST_INTERFACE])) {
        ip(&["link", "delete", HOST_INTERFACE])?;
    }
    if exists() {
        ip(&["netns", "delete", NAME])?;
    }
    Ok(())
}

pub fn contains(pid: i32) -> bool {
    let inode = |path: PathBuf| fs::metadata(path).ok().map(|m| (m.dev(), m.ino()));
    let own = inode(file());
    own.is_some() && inode(PathBuf::from(format!("/proc/{pid}/ns/net"))) == own
}

/// A pod without connections to other pods. They work again when this is dropped. The node still reaches the pod, so
/// its probes succeed.
#[derive(Debug)]
pub struct Isolated {
    address: String,
}

impl Isolated {
    /// Isolates the pod with this address.
    pub fn isolate(address: &str) -> Result<Self> {
        let isolated = Self { address: address.to_owned() };
        isolated.change_rules("--insert")?;
        Ok(isolated)
    }

    /// The chain `FORWARD` has the packets between pods, not those from or to the node itself.
    fn change_rules(&self, change: &str) -> Result<()> {
        for side in ["--source", "--destination"] {
            let rule = ["--wait", change, "FORWARD", side, &self.address, "--jump", "DROP"];
            output(command("iptables").args(rule))?;
        }
        Ok(())
    }
}

impl Drop for Isolated {
    fn drop(&mut self) {
        if let Err(error) = self.change_rules("--delete") {
            say(format!("{} stays isolated: {error:#}", self.address));
        }
    }
}

fn ip(args: &[&str]) -> Result<()> {
    output(Command::new("ip").args(args)).map(drop)
}

fn ip_inside(line: &str) -> Result<()> {
    output(Command::new("ip").args(["-n", NAME]).args(line.split(' '))).map(drop)
}

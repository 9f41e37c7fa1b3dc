//! The network namespace in which Podman runs as root.
//!
//! It has no default route, so nodes cannot reach other machines, and Podman changes neither the firewall nor the
//! routes of this one. A pair of virtual interfaces connects it to this machine, for `kubectl` and the tests.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use programs::command::{output, succeeds};

/// Also the name of the interface on this machine.
pub const NAME: &str = "dapr-e2e";
/// Address of this machine for pods.
pub const HOST_ADDRESS: &str = "172.31.0.5";
/// Address of the namespace for this machine, with the port of the API server.
pub const INNER_ADDRESS: &str = "172.31.0.6";

/// The file that represents the namespace.
fn file() -> PathBuf {
    PathBuf::from("/var/run/netns").join(NAME)
}

pub fn exists() -> bool {
    file().exists()
}

/// Returns a command that runs in the namespace.
pub fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    // `ip netns exec` would also create a mount namespace, and a later command would not see the mounts of this one.
    let mut inside = Command::new("nsenter");
    inside.arg(format!("--net={}", file().display())).arg(program);
    inside
}

/// Creates the namespace with its interfaces and addresses.
pub fn create() -> Result<()> {
    [
        format!("netns add {NAME}"),
        format!("link add {NAME} type veth peer name host0 netns {NAME}"),
        format!("addr add {HOST_ADDRESS}/30 dev {NAME}"),
        format!("link set {NAME} up"),
        format!("-n {NAME} addr add {INNER_ADDRESS}/30 dev host0"),
        format!("-n {NAME} link set host0 up"),
        format!("-n {NAME} link set lo up"),
    ]
    .iter()
    .try_for_each(|line| ip(line))
}

/// Removes the namespace and its interfaces.
pub fn delete() -> Result<()> {
    if succeeds(Command::new("ip").args(["link", "show", NAME])) {
        ip(&format!("link delete {NAME}"))?;
    }
    if exists() {
        ip(&format!("netns delete {NAME}"))?;
    }
    Ok(())
}

pub fn contains(pid: i32) -> bool {
    let inode = |path: PathBuf| fs::metadata(path).ok().map(|m| (m.dev(), m.ino()));
    let own = inode(file());
    own.is_some() && inode(PathBuf::from(format!("/proc/{pid}/ns/net"))) == own
}

fn ip(line: &str) -> Result<()> {
    output(Command::new("ip").args(line.split(' '))).map(drop)
}

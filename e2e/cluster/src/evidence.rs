//! What explains a failed test: pods, Events, and the logs of all containers, also of those that it has deleted.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use programs::command::output;
use programs::progress::side_by_side;

use crate::{Cluster, nodes};

/// The kubelet deletes a log with its pod, so each node makes a second link to it.
const KEEP: &str = "
mkdir -p /var/log/kept
find /var/log/kept -mindepth 1 '(' -type f -links 1 -o -type d -empty ')' -delete 2>/dev/null
systemctl --quiet is-active keep-logs ||
  systemd-run --collect --unit keep-logs sh -c 'while sleep 3; do cp -alf /var/log/pods/. /var/log/kept; done'";
/// OpenBao prints its secrets in development mode, and CI publishes the saved logs. `sed` leaves the original as it is.
/// `tar` ends with 1 if a file has grown meanwhile.
const PACK: &str = r#"
packed=$(mktemp -d -p /var/log) && trap 'rm -r "$packed"' EXIT && cd "$packed" && chmod 755 . || exit
cp -alf /var/log/kept/. .; cp -alf /var/log/pods/. .
find . -type f -path '*/openbao/*' -exec sed -i '/Root Token:\|Unseal Key:/d' {} + || exit
tar --create . || [ $? = 1 ]"#;

/// Forgets the logs of pods that are already gone.
pub fn keep_logs_from_now(cluster: &Cluster) -> Result<()> {
    cluster.nodes()?.run_on_all(&["sh", "-c", KEEP])
}

pub fn save(cluster: &Cluster, folder: &Path) -> Result<()> {
    for (file, what) in [
        ("pods.txt", ["nodes,pods,services,endpointslices", "--sort-by=.kind"]),
        ("events.txt", ["events", "--sort-by=.metadata.creationTimestamp"]),
    ] {
        let mut get = cluster.kubectl_command(["get", "--all-namespaces", "--output=wide", "--request-timeout=20s"]);
        fs::write(folder.join(file), output(get.args(what)).unwrap_or_else(|error| format!("{error:#}")))?;
    }
    let (nodes, logs) = (cluster.nodes()?, folder.join("logs"));
    fs::create_dir_all(&logs)?;
    let copy = |node| {
        let archive = logs.join(node);
        let packed = nodes.exec(node).args(["sh", "-c", PACK]).stdout(fs::File::create(&archive)?).output()?;
        anyhow::ensure!(packed.status.success(), "{node}: {}", String::from_utf8_lossy(&packed.stderr));
        output(Command::new("tar").args(["--extract", "--file", node]).current_dir(&logs))?;
        Ok(fs::remove_file(archive)?)
    };
    side_by_side(nodes::ALL, copy).map(drop)
}

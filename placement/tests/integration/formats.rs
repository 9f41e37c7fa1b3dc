//! Raft logs that earlier releases wrote open whole.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::Server;

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/logs").join(name)
}

/// Lists each host of the replicated tables, in the form that `README.md` beside the log describes.
fn hosts(server: &Server) -> String {
    let mut lines = Vec::new();
    for (namespace, ledger) in server.placement.replica.consensus().ledgers() {
        lines.extend(ledger.hosts.iter().map(|(name, host)| {
            let (version, types) = (ledger.version, host.entities.join(","));
            format!("{namespace}\t{version}\t{name}\t{}\t{}\t{}\t{types}\n", host.id, host.port, host.api_level)
        }));
    }
    lines.concat()
}

/// A replica sets a log aside that it cannot read, and starts without one, so only the tables show a success.
#[tokio::test]
async fn a_log_of_an_earlier_release_has_all_hosts_and_the_versions_of_their_tables() {
    for commit in ["f76a02a5", "d72941c6"] {
        let folder = tempfile::tempdir().expect("a folder");
        let log = File::create(folder.path().join("raft.redb")).expect("a file");
        let unpacked = Command::new("gzip").arg("-dc").arg(golden(commit).join("killed.redb.gz")).stdout(log).status();
        assert!(unpacked.expect("gzip runs").success());
        let expected = fs::read_to_string(golden(commit).join("killed.txt")).expect("a list");
        let path = format!("--raft-logstore-path={}", folder.path().display());
        for start in ["upgraded", "restarted"] {
            // The hosts do not connect again, and must not expire during the test.
            let server = Server::alone(&[&path, "--disseminate-hold=1h"]).await;
            assert_eq!(hosts(&server), expected, "{commit}, {start}");
            server.kill().await;
        }
    }
}

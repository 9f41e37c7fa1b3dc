//! Stores that earlier releases wrote open whole.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use scheduler::core::Selection;
use scheduler::kv::stored;
use tempfile::TempDir;
use testkit::http::get;
use testkit::wait_until;

use crate::server::Server;
use crate::sidecar::{DEADLINE, Sidecar};

const FLAGS: [&str; 2] = ["--id=0", "--etcd-initial-cluster=0=http://127.0.0.1:0"];

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/stores").join(name)
}

/// A data folder with a store of format 1.
fn written_by_f76a02a5(name: &str) -> TempDir {
    let data = tempfile::tempdir().expect("a folder");
    fs::create_dir(data.path().join("default-0")).expect("a folder");
    let store = File::create(data.path().join("default-0/jobs.redb")).expect("a file");
    let unpacked =
        Command::new("gzip").arg("-dc").arg(golden(&format!("f76a02a5/{name}.redb.gz"))).stdout(store).status();
    assert!(unpacked.expect("gzip runs").success());
    data
}

/// Waits for format 2. Lists key, finished ticks and bytes of data of each job.
async fn jobs(server: &Server) -> String {
    let is_converted = || async {
        let (status, _, body) = get(server.scheduler.health_address.port(), "/readyz", &[]).await.ok()?;
        (status == 200 && body.contains("\"format\":2")).then_some(())
    };
    wait_until("the store has format 2", DEADLINE, is_converted).await;
    let list = || async { server.scheduler.jobs.list(Selection::default(), |job| job).await.ok() };
    let lines = wait_until("it leads", DEADLINE, list).await.into_iter().map(|job| {
        let data = stored::write_job(&job).job.and_then(|job| job.payload).unwrap_or_default();
        format!("{}\t{}\t{}\n", job.spec.key, job.progress.counter.count, data.len())
    });
    lines.collect()
}

#[tokio::test]
async fn a_store_of_format_1_is_migrated_with_all_jobs_and_their_progress() {
    for name in ["stopped", "killed"] {
        let expected = fs::read_to_string(golden(&format!("f76a02a5/{name}.txt"))).expect("a list");
        let mut data = written_by_f76a02a5(name);
        for start in ["migrated", "restarted"] {
            let server = Box::pin(Server::member(data, &FLAGS)).await;
            assert_eq!(jobs(&server).await, expected, "{name}, {start}");
            data = server.stop().await;
        }
        let server = Box::pin(Server::member(data, &FLAGS)).await;
        let mut clock = Sidecar { namespace: "default".into(), ..server.sidecar("clock").await };
        assert_eq!(clock.watch(&[]).await.next().await.name, "recurring");
    }
}

#[tokio::test]
async fn a_store_of_format_2_and_its_backup_have_all_jobs_and_their_progress() {
    let stores = |commit| ["stopped", "killed"].map(|end| format!("{commit}/{end}"));
    for name in ["15f06633", "e7fe1923", "76402e02", "d72941c6"].into_iter().flat_map(stores) {
        let data = tempfile::tempdir().expect("a folder");
        let (folder, archive) = (data.path().join("default-0"), golden(&format!("{name}.tar.gz")));
        fs::create_dir(&folder).expect("a folder");
        assert!(Command::new("tar").arg("-xzf").arg(archive).current_dir(folder).status().expect("tar runs").success());
        let expected = fs::read_to_string(golden(&format!("{name}.txt"))).expect("a list");
        assert_eq!(jobs(&Box::pin(Server::member(data, &FLAGS)).await).await, expected, "{name}");
    }
    for commit in ["15f06633", "d72941c6"] {
        let port = testkit::free_port();
        let (flag, address) = (format!("--etcd-client-port={port}"), format!("--address=localhost:{port}"));
        let server = Box::pin(Server::start_in(tempfile::tempdir().expect("a folder"), &[&flag])).await;
        let backup = fs::read(golden(&format!("{commit}/stopped.backup"))).expect("a backup");
        crate::backup::run(&["restore", &address], &backup).await.expect("it is restored");
        let expected = fs::read_to_string(golden(&format!("{commit}/stopped.txt"))).expect("a list");
        assert_eq!(jobs(&server).await, expected, "the backup of {commit}");
    }
}

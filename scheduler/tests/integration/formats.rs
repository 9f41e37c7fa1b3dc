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
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/stores/f76a02a5").join(name)
}

/// A data folder with a store of format 1.
fn written_by_f76a02a5(name: &str) -> TempDir {
    let data = tempfile::tempdir().expect("a folder");
    fs::create_dir(data.path().join("default-0")).expect("a folder");
    let store = File::create(data.path().join("default-0/jobs.redb")).expect("a file");
    let unpacked = Command::new("gzip").arg("-dc").arg(golden(&format!("{name}.redb.gz"))).stdout(store).status();
    assert!(unpacked.expect("gzip runs").success());
    data
}

/// Waits for format 2. Lists key, finished ticks and bytes of data of each job.
async fn jobs(server: &Server) -> String {
    let is_raised = || async {
        let (status, _, body) = get(server.scheduler.health_address.port(), "/readyz", &[]).await.ok()?;
        (status == 200 && body.contains("\"format\":2")).then_some(())
    };
    wait_until("the format is raised", DEADLINE, is_raised).await;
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
        let expected = fs::read_to_string(golden(&format!("{name}.txt"))).expect("a list");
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
async fn the_jobs_of_a_store_whose_file_was_removed_are_not_overwritten() {
    let server = Box::pin(Server::member(written_by_f76a02a5("stopped"), &FLAGS)).await;
    let before = jobs(&server).await;
    let data = server.stop().await;
    let [store, removed] = ["jobs.redb", "removed"].map(|name| data.path().join("default-0").join(name));
    fs::rename(&store, &removed).expect("it is there");
    let server = Box::pin(Server::member(data, &FLAGS)).await;
    assert_eq!(jobs(&server).await, "");

    let data = server.stop().await;
    fs::rename(store.with_added_extension("d"), removed.with_added_extension("d")).expect("it is there");
    fs::rename(store.with_added_extension("former.d"), store.with_added_extension("d")).expect("it was set aside");
    fs::rename(removed, store).expect("it is there");
    assert_eq!(jobs(&Box::pin(Server::member(data, &FLAGS)).await).await, before);
}

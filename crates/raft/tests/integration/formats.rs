//! The conversion of a store of format 1, and stores that cannot be read.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::RaftLogReader as _;
use raft::{LogLimits, Machine, Node, Options, StartError, Store};
use tempfile::TempDir;

use crate::journal::{Journal, Volume, reopened};
use crate::support::{Net, Records, Running, blank, leader, options, until, whole};

/// Purges nothing.
const LONG: LogLimits = LogLimits { keep: u64::MAX, max: u64::MAX };

fn file() -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("jobs.redb");
    (folder, file)
}

async fn start(file: &Path, volume: &Arc<Volume>) -> Result<Running<Journal>, StartError> {
    Running::start_durable(&Net::default(), options("a", &["a"]), reopened(file).await, volume, LONG).await
}

/// Starts the only member of a cluster, and waits until it leads.
async fn alone(file: &Path, volume: &Arc<Volume>) -> Running<Journal> {
    let member = start(file, volume).await.expect("it starts");
    until("it leads", || member.leads()).await;
    member
}

/// Writes a store of format 1, as an in-memory state has it. Returns its records.
async fn write_format_1(file: &Path, snapshot_after: u64) -> Vec<String> {
    let options = Options { snapshot_after: Some(snapshot_after), ..options("a", &["a"]) };
    let member = Running::start(&Net::default(), options, &reopened(file).await).await;
    until("it leads", || member.leads()).await;
    let records: Vec<_> = (0..10).map(|number| number.to_string()).collect();
    for record in &records {
        member.write(record).await;
    }
    member.kill().await;
    assert_eq!(reopened(file).await.format(), 1);
    records
}

#[tokio::test]
async fn entries_before_and_after_the_conversion_survive_restarts_and_are_read_from_a_stopped_member() {
    for snapshot_after in [4, 100] {
        let ((_folder, file), volume) = (file(), Arc::default());
        let mut expected = write_format_1(&file, snapshot_after).await;
        for record in ["a", "b", "c"] {
            let member = alone(&file, &volume).await;
            assert_eq!((member.node.format(), &member.journal()), (2, &expected));
            member.write(record).await;
            expected.push(record.into());
            member.kill().await;
        }
        let mut store = reopened(&file).await;
        let entries = store.try_get_log_entries(..).await.expect("a log");
        assert!(entries.len() > 5 && entries.windows(2).all(|pair| pair[0].log_id.index + 1 == pair[1].log_id.index));
        volume.is_broken.store(true, Ordering::Relaxed);
        assert_eq!(Machine::<Journal>::read_stopped(store, volume).expect("readable").records, expected);
    }
}

#[tokio::test]
async fn a_conversion_that_ends_before_or_after_its_checkpoint_is_repeated_at_the_next_start() {
    for has_checkpoint in [false, true] {
        let ((folder, file), volume) = (file(), Arc::<Volume>::default());
        let (obstacle, records) = (folder.path().join("jobs.redb.d"), write_format_1(&file, 4).await);
        std::fs::write(&obstacle, "").expect("a file instead of the folder");
        volume.is_broken.store(!has_checkpoint, Ordering::Relaxed);
        assert!(start(&file, &volume).await.is_err());
        assert_eq!(reopened(&file).await.format(), 1);

        volume.is_broken.store(false, Ordering::Relaxed);
        std::fs::remove_file(&obstacle).expect("it exists");
        std::fs::create_dir_all(obstacle.join("log")).expect("a folder");
        std::fs::write(obstacle.join("log/r-00_000_000_000_000_000_000.wal"), [7; 99]).expect("left by a crash");
        alone(&file, &volume).await.kill().await;
        assert_eq!(reopened(&file).await.format(), 2);
        assert_eq!(alone(&file, &volume).await.journal(), records);
    }
}

#[tokio::test]
async fn a_store_in_a_later_format_or_without_its_log_is_refused() {
    let ((folder, file), volume) = (file(), Arc::default());
    alone(&file, &volume).await.kill().await;
    let refused = Node::start::<Records>(options("a", &["a"]), reopened(&file).await, Arc::new(Net::default())).await;
    let error = runtime::error_chain(&refused.err().expect("refused"));
    assert!(error.contains("the store has format 2, and this release reads only up to format 1"), "{error}");

    std::fs::remove_dir_all(folder.path().join("jobs.redb.d/log")).expect("it exists");
    let error = Store::open(Some(&file)).expect_err("entries are missing").to_string();
    assert!(error.contains("jobs.redb.d/log is missing"), "{error}");
}

#[tokio::test]
async fn a_new_cluster_is_forced_and_a_new_member_gets_its_checkpoint() {
    let (net, names, volume) = (Net::default(), ["a", "b"], Arc::default());
    let [(_a, file), (_b, other_file)] = [file(), file()];
    let start = async |options, store, volume: &Arc<Volume>| {
        Running::start_durable(&net, options, store, volume, LONG).await.expect("it starts")
    };
    let old = [
        start(options("a", &names), reopened(&file).await, &volume).await,
        start(options("b", &names), blank(), &Arc::default()).await,
    ];
    whole(&old, 2).await;
    leader(&old).await.write("1").await;
    let lost = old[0].node.status().cluster;
    for member in old {
        member.kill().await;
    }

    let other_volume = Arc::default();
    let other = start(options("b", &names), reopened(&other_file).await, &other_volume).await;
    let forced = Options { force_new_cluster: true, ..options("a", &names) };
    let new = [start(forced, reopened(&file).await, &volume).await, other];
    whole(&new, 2).await;
    assert_ne!(new[0].node.status().cluster, lost);
    leader(&new).await.write("2").await;
    for member in new {
        member.kill().await;
    }
    for (file, volume) in [(&file, volume), (&other_file, other_volume)] {
        let state = Machine::<Journal>::read_stopped(reopened(file).await, volume).expect("readable");
        assert_eq!(state.records, ["1", "2"]);
    }
}

//! Runs openraft's test suite on the log store, on disk and in memory, and tests what survives a restart.

use std::collections::BTreeSet;
use std::path::Path;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, Snapshot, StorageError};
use raft::{ClusterId, Entry, Machine, Record, StateMachine, Store, Types, Vote};
use testkit::disk::{Disk, Harm};

use crate::support::{Records, blank, log_id, stored};

/// Where a store is. This is one type for all, because the whole suite is compiled for each type.
enum Medium {
    Disk,
    WriteAheadLog,
    Memory,
}

impl StoreBuilder<Types, Store, StateMachine, Option<tempfile::TempDir>> for Medium {
    async fn build(&self) -> Result<(Option<tempfile::TempDir>, Store, StateMachine), StorageError<Types>> {
        let folder = match self {
            Self::Disk | Self::WriteAheadLog => Some(tempfile::tempdir().expect("a folder")),
            Self::Memory => None,
        };
        let file = folder.as_ref().map(|folder| folder.path().join("raft.redb"));
        let store = Store::open(file.as_deref()).expect("it opens");
        let machine = Machine::<Records>::open(store.clone()).expect("it opens").for_raft();
        if matches!(self, Self::WriteAheadLog) {
            store.raise_format(2).expect("raised");
            // The suite's state is in memory, and needs a store in format 1 for its snapshots.
            return Ok((folder, store, Machine::<Records>::open(blank()).expect("it opens").for_raft()));
        }
        Ok((folder, store, machine))
    }
}

#[tokio::test]
async fn the_store_on_disk_passes_openrafts_suite() {
    Box::pin(Suite::test_all(Medium::Disk)).await.expect("the suite passes");
}

#[tokio::test]
async fn the_write_ahead_log_passes_openrafts_suite() {
    Box::pin(Suite::test_all(Medium::WriteAheadLog)).await.expect("the suite passes");
}

#[tokio::test]
async fn the_store_in_memory_passes_openrafts_suite() {
    Box::pin(Suite::test_all(Medium::Memory)).await.expect("the suite passes");
}

#[tokio::test]
async fn vote_node_id_and_cluster_survive_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("below").join("raft.redb");
    let vote = Vote::new(raft::Term(7), 3);
    let mut store = Store::open(Some(&file)).expect("it opens");
    let first = store.identify().expect("readable");
    assert_eq!(first.cluster, None);
    let cluster = ClusterId::mint();
    store.join(cluster).await.expect("written");
    store.save_vote(&vote).await.expect("written");
    drop(store);
    let mut again = Store::open(Some(&file)).expect("it opens again");
    assert_eq!(again.read_vote().await.expect("readable"), Some(vote));
    let identity = again.identify().expect("readable");
    assert_eq!((identity.node, identity.cluster), (first.node, Some(cluster)));
}

#[tokio::test]
async fn acknowledged_votes_and_entries_survive_a_power_loss() {
    for written in 0..20 {
        let disk = Disk::default();
        let mut store = stored(&disk);
        let identity = store.identify().expect("readable");
        let vote = Vote::new(raft::Term(7), 3);
        store.save_vote(&vote).await.expect("written");
        let entry = |index| Entry { log_id: log_id(7, 3, index), payload: EntryPayload::Blank };
        for index in 0..written {
            store.blocking_append([entry(index)]).await.expect("written");
        }
        // Another part of the unsynced writes is lost each time.
        disk.lose_power(|offset| written.wrapping_mul(31) ^ offset >> 12);
        let mut again = stored(&disk);
        assert_eq!(again.read_vote().await.expect("readable"), Some(vote));
        assert_eq!(again.identify().expect("readable"), identity);
        let entries = again.try_get_log_entries(..).await.expect("readable");
        assert_eq!(entries.len() as u64, written);
    }
}

/// An entry whose record is its index.
fn entry(index: u64) -> Entry {
    let log_id = log_id(7, 3, index);
    Entry { log_id, payload: EntryPayload::Normal(Record(index.to_string().into())) }
}

/// Closes the store and opens it again. Returns it with the indexes of its entries.
async fn reopen(store: Store, file: &Path) -> (Store, Vec<u64>) {
    drop(store);
    let mut store = Store::open(Some(file)).expect("it opens");
    let entries = store.try_get_log_entries(..).await.expect("readable");
    (store, entries.iter().map(|entry| entry.log_id.index).collect())
}

#[tokio::test]
async fn entries_before_and_after_a_raise_are_one_log() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("raft.redb");
    let mut store = Store::open(Some(&file)).expect("it opens");
    store.identify().expect("readable");
    store.blocking_append((0..5).map(entry)).await.expect("written");
    store.raise_format(2).expect("raised");
    store.blocking_append((5..8).map(entry)).await.expect("written");
    store.purge(entry(1).log_id).await.expect("removed");
    let (mut store, indexes) = reopen(store, &file).await;
    assert_eq!(indexes, [2, 3, 4, 5, 6, 7]);

    store.truncate_after(Some(entry(3).log_id)).await.expect("removed");
    store.save_committed(Some(entry(3).log_id)).await.expect("noted");
    store.blocking_append((4..7).map(entry)).await.expect("written");
    let (mut store, indexes) = reopen(store, &file).await;
    assert_eq!(indexes, [2, 3, 4, 5, 6]);
    store.identify().expect("readable");
    assert_eq!(store.read_committed().await.expect("readable"), Some(entry(3).log_id));

    store.purge(entry(20).log_id).await.expect("removed");
    store.blocking_append([entry(21)]).await.expect("written");
    assert_eq!(reopen(store, &file).await.1, [21]);
}

#[tokio::test]
async fn files_of_the_write_ahead_log_are_truncated_purged_and_cut_after_a_torn_write() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("raft.redb");
    let files = || {
        let all = std::fs::read_dir(folder.path().join("raft.redb.d/log")).expect("a folder").flatten();
        all.map(|file| file.path()).filter(|path| path.extension().is_some()).collect::<BTreeSet<_>>()
    };
    let mut store = Store::open(Some(&file)).expect("it opens");
    store.raise_format(2).expect("raised");
    for index in 0..4 {
        let payload = EntryPayload::Normal(Record(vec![7; 3 << 20].into()));
        store.blocking_append([Entry { payload, ..entry(index) }]).await.expect("written");
    }
    assert_eq!(files().len(), 2);
    // The new entries have ids that the first file has too.
    store.truncate_after(Some(entry(0).log_id)).await.expect("removed");
    store.blocking_append((1..6).map(entry)).await.expect("written");
    assert_eq!(store.try_get_log_entries(1..).await.expect("readable"), (1..6).map(entry).collect::<Vec<_>>());
    store.purge(entry(2).log_id).await.expect("removed");
    store.blocking_append([entry(6)]).await.expect("written");
    assert_eq!(files().len(), 1);

    drop(store);
    let last = std::fs::File::options().write(true).open(files().last().expect("a file")).expect("it opens");
    last.set_len(last.metadata().expect("a size").len() - 3).expect("shorter");
    assert_eq!(reopen(blank(), &file).await.1, [3, 4, 5]);
}

#[tokio::test]
async fn a_file_of_the_log_that_is_emptied_or_removed_is_noticed() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("raft.redb");
    let mut store = Store::open(Some(&file)).expect("it opens");
    store.raise_format(2).expect("raised");
    for index in 0..4 {
        let payload = EntryPayload::Normal(Record(vec![7; 3 << 20].into()));
        store.blocking_append([Entry { payload, ..entry(index) }]).await.expect("written");
    }
    drop(store);
    let all = std::fs::read_dir(Store::log_folder(&file)).expect("a folder").flatten().map(|file| file.path());
    let files = Vec::from_iter(all.filter(|path| path.extension().is_some()).collect::<BTreeSet<_>>());
    let [older, newest] = &files[..] else { panic!("{files:?}") };
    let torn_bytes = || Store::open_to_read(&file).expect("it opens").torn_bytes();
    assert_eq!(torn_bytes(), None);

    let content = std::fs::read(older).expect("a file");
    std::fs::write(older, "").expect("a file");
    let error = Store::open(Some(&file)).expect_err("it is damaged").to_string();
    assert!(error.contains("is corrupt: r-") && error.contains(".wal is empty"), "{error}");
    std::fs::write(older, content).expect("a file");

    std::fs::write(newest, "").expect("a file");
    assert_eq!(torn_bytes(), Some(0));
    std::fs::remove_file(newest).expect("a file");
    assert_eq!(torn_bytes(), Some(0));
    let (mut store, indexes) = reopen(blank(), &file).await;
    assert_eq!(indexes, [0, 1, 2]);
    store.blocking_append([entry(3)]).await.expect("written");
    drop(store);
    assert_eq!(torn_bytes(), None);
}

/// The records in the snapshot of a store.
fn restored(store: &Store) -> Vec<String> {
    Machine::<Records>::open(store.clone()).expect("it opens").read().0
}

#[tokio::test]
async fn a_power_loss_costs_no_entry_that_a_snapshot_replaces() {
    for (is_purged, chance) in [(false, 0), (false, 1), (false, 2), (true, 0), (true, 1), (true, 2)] {
        let disk = Disk::default();
        let mut store = stored(&disk);
        let mut machine = Machine::<Records>::open(store.clone()).expect("it opens").for_raft();
        store.blocking_append((0..3).map(entry)).await.expect("written");
        machine.apply(futures::stream::iter((0..3).map(|index| Ok((entry(index), None))))).await.expect("applied");
        machine.get_snapshot_builder().await.build_snapshot().await.expect("written");
        if is_purged {
            store.purge(entry(2).log_id).await.expect("removed");
        }
        disk.lose_power(|_| chance);
        let mut again = stored(&disk);
        let entries = again.try_get_log_entries(..).await.expect("readable");
        assert_eq!(entries.len(), if is_purged { 0 } else { 3 });
        assert!(!is_purged || restored(&again) == ["0", "1", "2"], "the snapshot is lost");
    }
}

/// The member never had the entries before.
#[tokio::test]
async fn a_snapshot_from_the_leader_is_on_the_disk_when_it_is_installed() {
    let mut leader = Machine::<Records>::open(Store::open(None).expect("memory")).expect("it opens").for_raft();
    leader.apply(futures::stream::iter((0..3).map(|index| Ok((entry(index), None))))).await.expect("applied");
    let Snapshot { meta, snapshot } = leader.build_snapshot().await.expect("a snapshot");
    let disk = Disk::default();
    let mut machine = Machine::<Records>::open(stored(&disk)).expect("it opens").for_raft();
    machine.install_snapshot(&meta, snapshot).await.expect("installed");
    disk.lose_power(|_| 0);
    assert_eq!(restored(&stored(&disk)), ["0", "1", "2"]);
}

#[tokio::test]
async fn a_full_disk_refuses_entries_and_votes_and_keeps_the_earlier_ones() {
    let (disk, vote) = (Disk::default(), Vote::new(raft::Term(7), 3));
    let mut store = stored(&disk);
    store.save_vote(&vote).await.expect("written");
    store.blocking_append((0..3).map(entry)).await.expect("written");
    disk.harm(Some(Harm::Full));
    store.blocking_append([entry(3)]).await.expect_err("there is no space");
    store.save_vote(&Vote::new(raft::Term(8), 4)).await.expect_err("there is no space");
    drop(store);
    disk.harm(None);
    let mut again = stored(&disk);
    assert_eq!(again.read_vote().await.expect("readable"), Some(vote));
    again.blocking_append([entry(3)]).await.expect("there is space again");
    assert_eq!(again.try_get_log_entries(..).await.expect("readable"), (0..4).map(entry).collect::<Vec<_>>());
}

/// The cluster that it was about to join may not exist any more.
#[tokio::test]
async fn an_empty_log_belongs_to_a_new_member_at_each_start() {
    let store = Store::open(None).expect("it opens");
    let first = store.identify().expect("readable");
    store.join(ClusterId::mint()).await.expect("written");
    let second = store.identify().expect("readable");
    assert_ne!(first.node, second.node);
    assert_eq!(second.cluster, None);
}

/// The commit index is a hint, and needs no write of its own.
#[tokio::test]
async fn the_commit_index_is_known_at_once() {
    let mut store = Store::open(None).expect("it opens");
    let committed = Some(log_id(1, 2, 3));
    store.save_committed(committed).await.expect("noted");
    assert_eq!(store.read_committed().await.expect("readable"), committed);
}

#[test]
fn a_damaged_file_is_an_error_that_names_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("raft.redb");
    std::fs::write(&file, vec![7; 8192]).expect("a file");
    let error = Store::open(Some(&file)).expect_err("damaged");
    assert!(error.to_string().contains("raft.redb"), "{error}");
}

/// The page cache would hide a bit that has flipped on the disk.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_verification_reads_the_disk() {
    // The usual temporary folder may be in memory.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let mut store = Store::open(Some(&folder.path().join("raft.redb"))).expect("it opens");
    store.raise_format(2).expect("raised");
    let payload = EntryPayload::Normal(Record(vec![7; 2 << 20].into()));
    store.blocking_append([Entry { payload, ..entry(0) }]).await.expect("written");
    let from_disk = || -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").expect("Linux counts that");
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok()).expect("a number")
    };
    let before = from_disk();
    store.verify_log(&mut |_| true);
    assert!(from_disk() - before > 1 << 20);
}

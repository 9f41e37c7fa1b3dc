//! Whatever a disk does to a file of the log, its readers return no wrong entry, and no fewer without saying so.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use openraft::storage::RaftLogStorageExt as _;
use openraft::{EntryPayload, RaftLogReader as _};
use proptest::prelude::*;
use raft::{Entry, Record, Remains, Salvaged, Store};
use testkit::mutation::Mutation;

use crate::support::log_id;

const ENTRIES: u64 = 30;

fn record(index: u64) -> bytes::Bytes {
    vec![b'a' + u8::try_from(index).expect("small"); usize::try_from(index * index * 3).expect("small") + 1].into()
}

fn wal_of(file: &Path) -> PathBuf {
    Store::log_folder(file).join("r-00_000_000_000_000_000_000.wal")
}

/// The file of a store, its log, and the length of the log after each entry.
static WRITTEN: LazyLock<(Vec<u8>, Vec<u8>, Vec<u64>)> = LazyLock::new(|| {
    let folder = tempfile::tempdir().expect("a folder");
    let (file, mut ends) = (folder.path().join("raft.redb"), Vec::new());
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let mut store = Store::open(Some(&file)).expect("it opens");
        store.raise_format(2).expect("raised");
        for index in 0..ENTRIES {
            ends.push(wal_of(&file).metadata().expect("a file").len());
            let entry = Entry { log_id: log_id(1, 1, index), payload: EntryPayload::Normal(Record(record(index))) };
            store.blocking_append([entry]).await.expect("written");
        }
    });
    (fs::read(&file).expect("a file"), fs::read(wal_of(&file)).expect("a file"), ends)
});

proptest! {
    #[test]
    fn a_changed_log_is_refused_or_called_torn_and_its_remains_are_right(mutation in any::<Mutation>()) {
        let (folder, (redb, log, ends)) = (tempfile::tempdir().expect("a folder"), &*WRITTEN);
        let (file, changed) = (folder.path().join("raft.redb"), mutation.of(log));
        // No reader can tell that from a log that was never longer.
        let looks_whole = log.starts_with(&changed) && (changed == *log || ends.contains(&(changed.len() as u64)));
        fs::create_dir_all(Store::log_folder(&file)).expect("a folder");
        fs::write(&file, redb).and_then(|()| fs::write(wal_of(&file), &changed)).expect("files");

        let remains = Remains::read(&file);
        let mut accounted = 0;
        for piece in remains.log() {
            accounted += match piece {
                Salvaged::Record(index, found) => u64::from(found == record(index)),
                Salvaged::Lost(indexes) => indexes.count() as u64,
            };
        }
        prop_assert!(accounted == ENTRIES || looks_whole || !remains.faults.is_empty(), "{accounted} entries");

        let Ok(mut store) = Store::open_to_read(&file) else { return Ok(()) };
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let entries = runtime.block_on(store.try_get_log_entries(..)).expect("it was verified");
        for (index, entry) in (0..).zip(&entries) {
            prop_assert_eq!(&entry.payload, &EntryPayload::Normal(Record(record(index))));
        }
        prop_assert!(entries.len() as u64 == ENTRIES || looks_whole || store.torn_bytes().is_some());
    }
}

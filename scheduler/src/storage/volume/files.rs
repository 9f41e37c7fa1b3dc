//! Reads from a snapshot of an LSM tree's files.
//!
//! The normal reads of `lsm-tree` take the lock on its version history, which checkpoints and merges hold for several
//! fsyncs. Reads from this snapshot take no lock.

use std::fmt;
use std::ops::Range;

use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{AbstractTree as _, AnyTree, InternalValue, SeqNo, Slice};

pub type Rows = Box<dyn Iterator<Item = lsm_tree::Result<InternalValue>> + Send>;
type Find = Box<dyn Fn(&[u8]) -> lsm_tree::Result<Option<InternalValue>> + Send + Sync>;
type Scan = Box<dyn Fn(Range<&[u8]>) -> Rows + Send + Sync>;

/// The files of a tree at one moment. None of them is deleted while this value exists. The closures hold values whose
/// types `lsm-tree` does not export.
pub struct Files {
    /// Reads see only the rows with a sequence number below this one.
    pub seqno: SeqNo,
    /// Bytes on the disk.
    pub size: u64,
    find: Find,
    scan: Scan,
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "files before {}", self.seqno)
    }
}

impl Files {
    /// Captures the current files of `tree`. The caller must ensure that no rows are added meanwhile. Blocks while a
    /// merge is being committed.
    pub fn of(tree: &AnyTree, seqno: SeqNo) -> Self {
        // A merge between these two calls is harmless, because both versions then have the same rows. The memtable need
        // not be read: all rows are ingested directly as files.
        let files = tree.current_version();
        let all = tree.get_version_history_lock().latest_version();
        let size = tree.disk_space();
        let find = move |key: &[u8]| {
            let (hash, runs) = (Bloom::get_hash(key), files.iter_levels().flat_map(|level| level.iter()));
            let mut newest_first = runs.filter_map(|run| run.get_for_key(key));
            newest_first.find_map(|file| file.get(key, seqno, hash).transpose()).transpose()
        };
        let scan = move |keys: Range<&[u8]>| -> Rows {
            Box::new(lsm_tree::Tree::create_internal_range(all.clone(), &keys, seqno, None))
        };
        Self { seqno, size, find: Box::new(find), scan: Box::new(scan) }
    }

    pub fn get(&self, key: &[u8]) -> lsm_tree::Result<Option<Slice>> {
        Ok((self.find)(key)?.filter(|row| !row.is_tombstone()).map(|row| row.value))
    }

    pub fn range(&self, keys: Range<&[u8]>) -> Rows {
        (self.scan)(keys)
    }
}

//! Stores the key-value rows of the jobs in a log-structured merge tree (`lsm-tree`). Raft's log serves as its
//! write-ahead log, and each checkpoint adds one sorted file. A *table* here is a read-only view of the tree after one
//! checkpoint.
//!
//! A tree and its [`Folder`] refer to each other. A checkpoint makes its tree the folder's current one, and the
//! previous tree is deleted once nobody reads it.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use lsm_tree::config::{CompressionPolicy, PinningPolicy};
use lsm_tree::{AbstractTree as _, AnyTree, Cache, CompressionType, Config, SeqNo, SequenceNumberCounter};
use parking_lot::Mutex;
use raft::Faults;

use super::failure::{damaged, failure};
use super::files::Files;
use crate::core::state::layout;
use crate::core::{Bytes, DiskError, RowChange, RowTable, TableRows};
use crate::storage::paths::folder_of;

/// Size of the block cache, in bytes. The Bloom filters of ten million jobs take 25 MiB of it.
const CACHE: u64 = 48 << 20;
/// Maximum number of unmerged checkpoint files in level 0. At this number, a checkpoint first waits for a merge,
/// because `lsm-tree` cannot open a tree with more than 255.
const MAX_UNMERGED: usize = 64;
/// The file with the number of the tree that has the last checkpoint.
pub(super) const CURRENT: &str = "current";

pub struct Tree {
    pub number: u64,
    pub rows: AnyTree,
    /// The sequence number at which a reader sees all writes so far.
    visible: SequenceNumberCounter,
    /// The tables that readers may still hold, the newest last. The lock is held while a checkpoint adds one.
    tables: Mutex<Vec<Weak<Version>>>,
    pub merging: Mutex<Merging>,
    /// Held during a merge, so that only one runs at a time.
    pub merge_lock: Mutex<()>,
    /// Locked while a checkpoint is written.
    pub writing: Mutex<()>,
    place: Place,
}

/// Owns the subfolder of a tree, and deletes it when dropped unless the tree has the last checkpoint.
struct Place {
    path: PathBuf,
    is_kept: AtomicBool,
    folder: Folder,
}

impl Drop for Place {
    fn drop(&mut self) {
        if !*self.is_kept.get_mut() {
            let (path, folder) = (self.path.clone(), self.folder.clone());
            // Delete on a separate thread, because the folder may hold gigabytes. Whatever remains is removed at the
            // next start.
            let remove = move || drop((std::fs::remove_dir_all(path), folder));
            drop(std::thread::Builder::new().name("remove".into()).spawn(remove));
        }
    }
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.path.fmt(f)
    }
}

impl Tree {
    /// Opens or creates the tree with this number. Unless `is_kept` is set, its files are deleted when it is dropped.
    pub fn open(folder: Folder, number: u64, is_kept: bool) -> Result<Arc<Self>, DiskError> {
        let place = Place { path: folder.path_of(number), is_kept: is_kept.into(), folder };
        let [next, visible] = [(); 2].map(|()| SequenceNumberCounter::default());
        let rows = Config::new(&place.path, next.clone(), visible.clone())
            .use_cache(Arc::new(Cache::with_capacity_bytes(CACHE)))
            .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
            // Partition the filters and indexes, so that they are not loaded whole and the cache bounds their memory.
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .open()
            .map_err(|error| place.folder.failure(&place.path, error))?;
        let first = rows.get_highest_persisted_seqno().unwrap_or_default() + 1;
        next.set(first);
        visible.set(first);
        let (tables, merging, merge_lock, writing) = Default::default();
        Ok(Arc::new(Self { number, rows, visible, tables, merging, merge_lock, writing, place }))
    }

    pub fn keep(&self, is_kept: bool) {
        self.place.is_kept.store(is_kept, Ordering::Relaxed);
    }

    /// Returns a table with the rows that the tree had when it was opened.
    pub fn first_table(self: &Arc<Self>) -> Arc<dyn RowTable> {
        self.add_table(&mut self.tables.lock())
    }

    fn add_table(self: &Arc<Self>, tables: &mut Vec<Weak<Version>>) -> Arc<dyn RowTable> {
        let table = Arc::new(Version { files: Mutex::new(self.files()), tree: self.clone() });
        tables.retain(|table| table.strong_count() > 0);
        tables.push(Arc::downgrade(&table));
        table
    }

    /// Captures the tree's current files. The caller must hold the lock on `tables`.
    fn files(&self) -> Arc<Files> {
        Arc::new(Files::of(&self.rows, self.visible.get()))
    }

    pub fn path(&self) -> &Path {
        &self.place.path
    }

    pub fn failure(&self, error: impl Into<lsm_tree::Error>) -> DiskError {
        self.place.folder.failure(&self.place.path, error)
    }

    /// Returns the oldest sequence number at which any table still reads, below which merges may discard data. It first
    /// moves the newest table to the current files, so that it no longer pins files that were merged.
    pub fn watermark(&self) -> SeqNo {
        let tables = self.tables.lock();
        if let Some(newest) = tables.last().and_then(Weak::upgrade) {
            let files = self.files();
            let former = std::mem::replace(&mut *newest.files.lock(), files);
            drop(former);
        }
        tables.iter().filter_map(Weak::upgrade).map(|table| table.files().seqno).fold(self.visible.get(), SeqNo::min)
    }
}

/// The rows of a tree after one of its checkpoints.
#[derive(Debug)]
struct Version {
    files: Mutex<Arc<Files>>,
    tree: Arc<Tree>,
}

impl Version {
    fn files(&self) -> Arc<Files> {
        self.files.lock().clone()
    }
}

/// Truncates a search key to the longest length that `lsm-tree` accepts without panicking. All stored keys are much
/// shorter, so they compare to the truncated key as they do to the whole one.
fn shortened(key: &[u8]) -> &[u8] {
    &key[..key.len().min(u16::MAX.into())]
}

impl RowTable for Version {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        let value = self.files().get(shortened(key)).map_err(|error| self.tree.failure(error))?;
        Ok(value.map(|value| Bytes::from(&*value)))
    }

    fn range(&self, from: &[u8], until: &[u8]) -> TableRows {
        let (tree, is_snapshot, began) = (self.tree.clone(), from.is_empty(), self.tree.visible.get());
        Box::new(self.files().range(shortened(from)..shortened(until)).map(move |row| {
            if is_snapshot && tree.place.folder.0.is_full.load(Ordering::Relaxed) && tree.visible.get() > began {
                return Err(DiskError("snapshot aborted: it pins obsolete files on a full volume".into()));
            }
            let row = row.map_err(|error| tree.failure(error))?;
            Ok((Bytes::from(&*row.key.user_key), Bytes::from(&*row.value)))
        }))
    }

    fn with(&self, changes: &mut dyn Iterator<Item = RowChange>, live: usize) -> Result<Arc<dyn RowTable>, DiskError> {
        let (tree, mut is_checkpoint) = (&self.tree, false);
        let write = || -> lsm_tree::Result<_> {
            if tree.rows.l0_run_count() >= MAX_UNMERGED {
                tree.merge(true)?;
            }
            let _writing = tree.writing.lock();
            let mut file = tree.rows.ingestion()?;
            for (key, value) in changes {
                is_checkpoint |= *key == *layout::META;
                match value {
                    Some(value) => file.write(&*key, &*value)?,
                    None => file.write_tombstone(&*key)?,
                }
            }
            let mut tables = tree.tables.lock();
            file.finish()?;
            Ok(tree.add_table(&mut tables))
        };
        let table = write().map_err(|error| tree.failure(error))?;
        if is_checkpoint {
            tree.place.folder.make_current(tree).map_err(|error| tree.failure(error))?;
        }
        tree.request_merge(Some(live as u64));
        Ok(table)
    }

    fn size(&self) -> u64 {
        self.files().size
    }
}

/// The folder that holds a replica's numbered trees. Clones refer to the same folder.
#[derive(Clone, Debug)]
pub struct Folder(pub(super) Arc<Shared>);

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) path: PathBuf,
    /// Number of the tree with the last checkpoint, and that tree while it is open.
    pub(super) current: Mutex<(Option<u64>, Weak<Tree>)>,
    pub(super) last_number: AtomicU64,
    faults: Faults,
    /// Whether the volume is full. A snapshot that is being sent then fails once the tree has changed since it began.
    pub(super) is_full: AtomicBool,
    /// A file lock that keeps other processes from opening the folder.
    _lock: File,
}

/// The numbers of the trees in a folder.
pub(super) fn numbers(path: &Path) -> io::Result<Vec<u64>> {
    let entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect())
}

impl Folder {
    /// Opens or creates the folder of trees that belongs to the main file `store`. If one tree has a checkpoint, the
    /// other trees are deleted.
    pub fn open(store: &Path) -> Result<Self, DiskError> {
        Self::open_watched(store, &Faults::default())
    }

    /// Like [`Folder::open`]. Notes damage and a full volume in `faults`.
    pub fn open_watched(store: &Path, faults: &Faults) -> Result<Self, DiskError> {
        let path = folder_of(store).join("state");
        Self::open_at(&path, faults.clone()).map_err(|error| failure(faults, &path, error))
    }

    pub(super) fn failure(&self, path: &Path, error: impl Into<lsm_tree::Error>) -> DiskError {
        failure(&self.0.faults, path, error)
    }

    pub(super) fn current_tree(&self) -> Option<Arc<Tree>> {
        self.0.current.lock().1.upgrade()
    }

    fn open_at(path: &Path, faults: Faults) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        let lock = File::open(path)?;
        // Other errors are ignored, because not all file systems support locks.
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            return Err(io::Error::other("another scheduler uses it"));
        }
        let current = match fs::read_to_string(path.join(CURRENT)) {
            Ok(text) => Some(text.trim().parse().map_err(|_| damaged("its file `current` does not contain a number"))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let last_number = numbers(path)?.into_iter().chain(current).max().unwrap_or_default().into();
        let (path, has_checkpoint, number) = (path.to_owned(), current.is_some(), current.unwrap_or_default());
        let (current, is_full) = (Mutex::new((current, Weak::new())), AtomicBool::default());
        let folder = Self(Arc::new(Shared { path, current, last_number, faults, is_full, _lock: lock }));
        // Clean up only if `current` names an existing tree. If that file was lost, another tree may be the only copy
        // of the jobs.
        if has_checkpoint && folder.path_of(number).is_dir() {
            folder.remove_unfinished()?;
        }
        Ok(folder)
    }

    /// Deletes all trees but the current one. They are leftovers of an earlier process.
    pub fn remove_unfinished(&self) -> io::Result<()> {
        let current = self.0.current.lock().0;
        let mut others = numbers(&self.0.path)?.into_iter().filter(|number| Some(*number) != current);
        others.try_for_each(|number| fs::remove_dir_all(self.path_of(number)))
    }

    pub(super) fn path_of(&self, number: u64) -> PathBuf {
        self.0.path.join(number.to_string())
    }

    /// Durably records that `tree` has the last checkpoint, and releases the previous tree for deletion.
    fn make_current(&self, tree: &Arc<Tree>) -> io::Result<()> {
        let mut current = self.0.current.lock();
        if current.0 == Some(tree.number) {
            return Ok(());
        }
        tree.keep(true);
        let draft = self.0.path.join(CURRENT).with_added_extension("draft");
        let mut file = File::create(&draft)?;
        writeln!(file, "{}", tree.number)?;
        file.sync_all()?;
        fs::rename(draft, self.0.path.join(CURRENT))?;
        // Sync the parent folders too, because they may have just been created.
        for folder in self.0.path.ancestors().take(3).filter(|folder| folder.is_dir()) {
            File::open(folder)?.sync_all()?;
        }
        let (number, former) = std::mem::replace(&mut *current, (Some(tree.number), Arc::downgrade(tree)));
        match (former.upgrade(), number) {
            (Some(former), _) => former.keep(false),
            // If this fails, the tree is removed at the next start.
            (None, Some(number)) => drop(fs::remove_dir_all(self.path_of(number))),
            (None, None) => {}
        }
        Ok(())
    }
}

/// The state of a tree's background merges.
#[derive(Clone, Copy, Debug, Default)]
pub struct Merging {
    pub is_running: bool,
    pub(super) is_requested: bool,
    /// Whether a merge of all files is running.
    pub(super) is_rewriting: bool,
    /// Size in bytes of the live rows, as the last write to this tree gave it. `None` until this process has written to
    /// the tree.
    pub(super) live: Option<u64>,
    /// Bytes by which the files exceeded `live` right after the last merge of all files, capped at four times `live`.
    /// This overhead is not garbage.
    pub(super) excess: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(folder: &tempfile::TempDir) -> Arc<Tree> {
        Tree::open(Folder::open(&folder.path().join("jobs.redb")).expect("a folder"), 1, true).expect("it opens")
    }

    fn write(table: &dyn RowTable, value: u16) -> Arc<dyn RowTable> {
        let row = (b"key".as_slice().into(), Some(value.to_be_bytes().into()));
        table.with(&mut [row].into_iter(), 0).expect("the disk works")
    }

    #[test]
    fn checkpoints_that_come_faster_than_merges_can_be_opened() {
        let folder = tempfile::tempdir().expect("a folder");
        let first = tree(&folder);
        first.merging.lock().is_running = true;
        drop((0..300).fold(first.first_table(), |table, value| write(&*table, value)));
        let again = Tree::open(first.place.folder.clone(), first.number, true).expect("it opens");
        assert_eq!(again.first_table().get(b"key"), Ok(Some(299_u16.to_be_bytes().into())));
    }

    #[test]
    fn no_read_waits_for_a_checkpoint_or_merge_that_is_syncing() {
        let folder = tempfile::tempdir().expect("a folder");
        let (tree, (tell, read)) = (tree(&folder), std::sync::mpsc::channel());
        let table = write(&*tree.first_table(), 7);
        let _syncing = tree.rows.get_version_history_lock();
        std::thread::spawn(move || tell.send((table.get(b"key"), table.range(b"a", b"z").count(), table.size() > 0)));
        let read = read.recv_timeout(std::time::Duration::from_secs(30));
        assert_eq!(read, Ok((Ok(Some(7_u16.to_be_bytes().into())), 1, true)));
    }

    #[test]
    fn each_table_keeps_its_rows_through_later_checkpoints_and_merges() {
        let folder = tempfile::tempdir().expect("a folder");
        let tree = tree(&folder);
        let first = write(&*tree.first_table(), 1);
        let removed = first.with(&mut [(b"key".as_slice().into(), None)].into_iter(), 0).expect("the disk works");
        let last = (2..20).fold(removed.clone(), |table, value| write(&*table, value));
        tree.merge(true).expect("the disk works");
        for (table, value) in [(first, Some(1_u16)), (removed, None), (last, Some(19))] {
            let value = value.map(|value| Bytes::from(value.to_be_bytes()));
            assert_eq!(table.get(b"key"), Ok(value.clone()));
            assert!(table.range(b"a", b"z").map(|row| row.expect("readable").1).eq(value));
        }
    }

    #[test]
    fn keys_of_any_length_can_be_looked_up() {
        let folder = tempfile::tempdir().expect("a folder");
        let table = write(&*tree(&folder).first_table(), 0);
        let [a, z, zz] = [(b'a', 70_000), (b'z', 70_000), (b'z', 70_001)].map(|(byte, length)| vec![byte; length]);
        assert_eq!(table.get(&a), Ok(None));
        assert_eq!([table.range(&a, &z).count(), table.range(&z, &zz).count()], [1, 0]);
    }
}

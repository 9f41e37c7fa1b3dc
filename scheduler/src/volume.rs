//! The folder with this replica's jobs.
//!
//! Each subfolder is a tree with a number. The file `current` names the one with the last checkpoint. Another
//! one is written while a snapshot arrives, and earlier ones stay while they are read.

mod checksums;
mod files;
mod merging;
mod tree;

use std::fmt::{Debug, Display};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft::Faults;

use crate::core::{Bytes, DiskError, Room, RowChange, Table, TableRows};
use tree::Tree;

const CURRENT: &str = "current";

/// Where a replica keeps its tables: a folder, or a simulated disk.
pub trait Volume: Debug + Send + Sync {
    /// The last table that was written with the row [`META`](crate::core::layout::META).
    fn last(&self) -> Result<Option<Arc<dyn Table>>, DiskError>;
    /// A table without rows.
    fn empty(&self) -> Result<Arc<dyn Table>, DiskError>;

    /// See [`Space::rewrite`](crate::core::Space::rewrite).
    fn rewrite_size(&self) -> u64 {
        0
    }

    /// Frees space unless there is enough.
    fn adapt_to(&self, _room: Room) {}

    /// Reads the files of the last checkpoint, and notes damage. `read` gets the size of each piece, and returns whether
    /// to go on.
    fn verify(&self, _read: &mut dyn FnMut(usize) -> bool) {}
}

/// The volume of a replica that cannot use its own. It has no rows, and takes none.
#[derive(Debug)]
pub struct Unusable;

impl Volume for Unusable {
    fn last(&self) -> Result<Option<Arc<dyn Table>>, DiskError> {
        Ok(None)
    }

    fn empty(&self) -> Result<Arc<dyn Table>, DiskError> {
        Ok(Arc::new(Self))
    }
}

impl Table for Unusable {
    fn get(&self, _key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(None)
    }

    fn range(&self, _from: &[u8], _until: &[u8]) -> TableRows {
        Box::new(std::iter::empty())
    }

    fn with(&self, _changes: &mut dyn Iterator<Item = RowChange>, _live: usize) -> Result<Arc<dyn Table>, DiskError> {
        Err(DiskError("the store is not open".into()))
    }

    fn size(&self) -> u64 {
        0
    }
}

/// Clones share the folder.
#[derive(Clone, Debug)]
pub struct Folder(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    path: PathBuf,
    /// Number of the tree with the last checkpoint, and that tree while it is open.
    current: Mutex<(Option<u64>, Weak<Tree>)>,
    last_number: AtomicU64,
    faults: Faults,
    is_full: AtomicBool,
    /// Keeps other processes out.
    _lock: File,
}

/// Notes in `faults` what the error means.
fn failure(faults: &Faults, path: &Path, error: impl Into<lsm_tree::Error>) -> DiskError {
    let error = match error.into() {
        // That comes from seeking the end of a table that is too short to have one.
        lsm_tree::Error::Io(error) if error.kind() == io::ErrorKind::InvalidInput => damaged("a table is too short"),
        lsm_tree::Error::Io(error) => error,
        lsm_tree::Error::Unrecoverable => damaged("a table is missing, or its end cannot be read"),
        lsm_tree::Error::ChecksumMismatch { .. } => damaged("a block has a wrong checksum"),
        other => damaged(format!("{other:?}")),
    };
    let what = format!("{}: {error}", path.display());
    faults.note_at(path, &error);
    DiskError(what)
}

fn damaged(what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

/// The folder that belongs to the file of a store. The log of format 2 is in it, too.
pub fn folder_of(store: &Path) -> PathBuf {
    store.with_added_extension("d")
}

/// Whether the file of a store is empty or missing, while its folder has a checkpoint.
pub fn has_only_a_checkpoint(store: &Path) -> bool {
    store.metadata().map_or(true, |file| file.len() == 0) && folder_of(store).join("state").join(CURRENT).exists()
}

/// The numbers of the trees in a folder.
fn numbers(path: &Path) -> io::Result<Vec<u64>> {
    let entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect())
}

impl Folder {
    /// Opens or creates the folder for the file of a store. If it has a checkpoint, removes the other trees.
    pub fn open(store: &Path) -> Result<Self, DiskError> {
        Self::open_watched(store, &Faults::default())
    }

    /// Like [`Folder::open`]. Notes damage and a full volume in `faults`.
    pub fn open_watched(store: &Path, faults: &Faults) -> Result<Self, DiskError> {
        let path = folder_of(store).join("state");
        Self::open_at(&path, faults.clone()).map_err(|error| failure(faults, &path, error))
    }

    /// The last checkpoint in a folder of links to a damaged one. If the small files that lead to it are wrong, takes
    /// the oldest tree and its newest list.
    pub fn guess_checkpoint(store: &Path) -> Result<Option<Arc<dyn Table>>, DiskError> {
        let path = folder_of(store).join("state");
        let trees = numbers(&path).unwrap_or_default();
        let named = fs::read_to_string(path.join(CURRENT)).ok().and_then(|text| text.trim().parse().ok());
        // A later one is a snapshot that has not arrived whole.
        if let Some(tree) = named.filter(|named| trees.contains(named)).or(trees.into_iter().min()) {
            let folder = path.join(tree.to_string());
            // If that fails, opening tells why.
            drop(checksums::replace(&path.join(CURRENT), tree.to_string().as_bytes()));
            if checksums::verify_list(&folder).is_err() {
                drop(checksums::trust_newest_list(&folder));
            }
        }
        Self::open(store)?.last()
    }

    fn failure(&self, path: &Path, error: impl Into<lsm_tree::Error>) -> DiskError {
        failure(&self.0.faults, path, error)
    }

    fn current_tree(&self) -> Option<Arc<Tree>> {
        self.0.current.lock().1.upgrade()
    }

    fn open_at(path: &Path, faults: Faults) -> io::Result<Self> {
        fs::create_dir_all(path)?;
        let lock = File::open(path)?;
        // Not all file systems have locks.
        if let Err(fs::TryLockError::WouldBlock) = lock.try_lock() {
            return Err(io::Error::other("another scheduler uses it"));
        }
        let current = match fs::read_to_string(path.join(CURRENT)) {
            Ok(text) => Some(text.trim().parse().map_err(|_| damaged("its file `current` is no number"))?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let last_number = numbers(path)?.into_iter().chain(current).max().unwrap_or_default().into();
        let (path, has_checkpoint, number) = (path.to_owned(), current.is_some(), current.unwrap_or_default());
        let (current, is_full) = (Mutex::new((current, Weak::new())), AtomicBool::default());
        let folder = Self(Arc::new(Shared { path, current, last_number, faults, is_full, _lock: lock }));
        // If that file was lost, a tree may be the only copy of the jobs.
        if has_checkpoint && folder.path_of(number).is_dir() {
            folder.remove_unfinished()?;
        }
        Ok(folder)
    }

    /// Removes the trees that an earlier process left without a checkpoint.
    pub fn remove_unfinished(&self) -> io::Result<()> {
        let current = self.0.current.lock().0;
        let mut others = numbers(&self.0.path)?.into_iter().filter(|number| Some(*number) != current);
        others.try_for_each(|number| fs::remove_dir_all(self.path_of(number)))
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.0.path.join(number.to_string())
    }

    /// This tree has the last checkpoint from now on, also after a crash.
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
        // The folders above may be new as well.
        for folder in self.0.path.ancestors().take(3).filter(|folder| folder.is_dir()) {
            File::open(folder)?.sync_all()?;
        }
        let (number, former) = std::mem::replace(&mut *current, (Some(tree.number), Arc::downgrade(tree)));
        match (former.upgrade(), number) {
            (Some(former), _) => former.keep(false),
            // What remains is removed at the next start.
            (None, Some(number)) => drop(fs::remove_dir_all(self.path_of(number))),
            (None, None) => {}
        }
        Ok(())
    }
}

impl Volume for Folder {
    fn last(&self) -> Result<Option<Arc<dyn Table>>, DiskError> {
        let mut current = self.0.current.lock();
        let Some(number) = current.0 else {
            return Err(self.failure(&self.0.path.join(CURRENT), damaged("it is missing")));
        };
        if !self.path_of(number).is_dir() {
            return Err(self.failure(&self.path_of(number), damaged("it is missing")));
        }
        checksums::verify_list(&self.path_of(number)).map_err(|(file, error)| self.failure(&file, error))?;
        let tree = Tree::open(self.clone(), number, true)?;
        current.1 = Arc::downgrade(&tree);
        Ok(Some(tree.first_table()))
    }

    fn empty(&self) -> Result<Arc<dyn Table>, DiskError> {
        let number = self.0.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        Ok(Tree::open(self.clone(), number, false)?.first_table())
    }

    fn rewrite_size(&self) -> u64 {
        self.current_tree().map_or(0, |tree| tree.rewrite_size())
    }

    fn adapt_to(&self, room: Room) {
        self.0.is_full.store(room == Room::Full, Ordering::Relaxed);
        if let Some(tree) = self.current_tree().filter(|_| room != Room::Enough) {
            tree.request_merge(None);
        }
    }

    fn verify(&self, read: &mut dyn FnMut(usize) -> bool) {
        if let Some(Err((file, error))) = self.current_tree().map(|tree| checksums::verify_tables(&tree, read)) {
            self.failure(&file, error);
        }
    }
}

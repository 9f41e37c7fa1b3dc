//! The folder in which a replica keeps its jobs on disk.
//!
//! Each numbered subfolder is an LSM tree. The file `current` names the tree with the last checkpoint. A further tree
//! is written while a snapshot arrives from the leader, and replaced trees stay as long as they are being read.

mod checksums;
mod failure;
mod files;
mod merging;
mod tree;

use std::fmt::Debug;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::core::{Bytes, DiskError, Room, RowChange, RowTable, TableRows};
use crate::storage::paths::folder_of;
use failure::damaged;
pub use tree::Folder;
use tree::{CURRENT, Tree, numbers};

/// The storage for a replica's tables of key-value rows: a real folder, or a simulated disk.
pub trait Volume: Debug + Send + Sync {
    /// Opens the last checkpoint, which is the last table that was written with the row
    /// [`META`](crate::core::state::layout::META).
    fn last(&self) -> Result<Option<Arc<dyn RowTable>>, DiskError>;
    /// Creates a new, empty table.
    fn empty(&self) -> Result<Arc<dyn RowTable>, DiskError>;

    /// Estimates the bytes that a merge of all files would still write; see
    /// [`Space::rewrite`](crate::core::Space::rewrite).
    fn rewrite_size(&self) -> u64 {
        0
    }

    /// Tells the volume how much room is left, so that it can free space if that is short.
    fn adapt_to(&self, _room: Room) {}

    /// Verifies the checksums of the last checkpoint's files, and records any damage in the replica's faults. `read` is
    /// called with the size of each chunk that was read, and returns whether to continue.
    fn verify(&self, _read: &mut dyn FnMut(usize) -> bool) {}
}

/// A placeholder volume for a replica that cannot use its own. It is empty, and refuses all writes.
#[derive(Debug)]
pub struct Unusable;

impl Volume for Unusable {
    fn last(&self) -> Result<Option<Arc<dyn RowTable>>, DiskError> {
        Ok(None)
    }

    fn empty(&self) -> Result<Arc<dyn RowTable>, DiskError> {
        Ok(Arc::new(Self))
    }
}

impl RowTable for Unusable {
    fn get(&self, _key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(None)
    }

    fn range(&self, _from: &[u8], _until: &[u8]) -> TableRows {
        Box::new(std::iter::empty())
    }

    fn with(
        &self,
        _changes: &mut dyn Iterator<Item = RowChange>,
        _live: usize,
    ) -> Result<Arc<dyn RowTable>, DiskError> {
        Err(DiskError("the store is not open".into()))
    }

    fn size(&self) -> u64 {
        0
    }
}

/// Whether the store's main file is empty or missing although its folder has a checkpoint, which means that the file
/// was lost.
pub fn has_only_a_checkpoint(store: &Path) -> bool {
    store.metadata().map_or(true, |file| file.len() == 0) && folder_of(store).join("state").join(CURRENT).exists()
}

impl Folder {
    /// Opens the last checkpoint of a corrupt store, as far as it can be found. It rewrites files, so `store` must be
    /// in a temporary folder of links.
    ///
    /// If the pointer files named `current` are damaged, it falls back to the oldest tree, and to the newest list of
    /// files in that tree.
    pub fn guess_checkpoint(store: &Path) -> Result<Option<Arc<dyn RowTable>>, DiskError> {
        let path = folder_of(store).join("state");
        let trees = numbers(&path).unwrap_or_default();
        let named = fs::read_to_string(path.join(CURRENT)).ok().and_then(|text| text.trim().parse().ok());
        // Fall back to the oldest tree, because a newer one would be a snapshot that has not arrived completely.
        if let Some(tree) = named.filter(|named| trees.contains(named)).or(trees.into_iter().min()) {
            let folder = path.join(tree.to_string());
            // Errors are ignored here. Opening the folder below reports what is wrong.
            drop(checksums::replace(&path.join(CURRENT), tree.to_string().as_bytes()));
            if checksums::verify_list(&folder).is_err() {
                drop(checksums::trust_newest_list(&folder));
            }
        }
        Self::open(store)?.last()
    }
}

impl Volume for Folder {
    fn last(&self) -> Result<Option<Arc<dyn RowTable>>, DiskError> {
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

    fn empty(&self) -> Result<Arc<dyn RowTable>, DiskError> {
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

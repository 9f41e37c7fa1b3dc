//! The folder with this replica's jobs.
//!
//! Each subfolder is a tree with a number. The file `current` names the one with the last checkpoint. Another
//! one is written while a snapshot arrives, and earlier ones stay while they are read.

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

/// Where a replica keeps its tables: a folder, or a simulated disk.
pub trait Volume: Debug + Send + Sync {
    /// The last table that was written with the row [`META`](crate::core::state::layout::META).
    fn last(&self) -> Result<Option<Arc<dyn RowTable>>, DiskError>;
    /// A table without rows.
    fn empty(&self) -> Result<Arc<dyn RowTable>, DiskError>;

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

/// Whether the file of a store is empty or missing, while its folder has a checkpoint.
pub fn has_only_a_checkpoint(store: &Path) -> bool {
    store.metadata().map_or(true, |file| file.len() == 0) && folder_of(store).join("state").join(CURRENT).exists()
}

impl Folder {
    /// The last checkpoint in a folder of links to a damaged one. If the small files that lead to it are wrong, takes
    /// the oldest tree and its newest list.
    pub fn guess_checkpoint(store: &Path) -> Result<Option<Arc<dyn RowTable>>, DiskError> {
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

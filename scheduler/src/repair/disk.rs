//! Distinguishes two causes of I/O errors: a disk that fails as a whole, which may be temporary, and an unreadable spot
//! on a working disk, which is damage.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use raft::log::uncached;
use raft::{Faults, StoreHealth};

use crate::storage::paths::folder_of;

/// Tests whether the disk of the store works, by writing a probe file and reading all files of the store. Blocks.
///
/// If the probe succeeds while the same file repeatedly cannot be read or synced, that is recorded in `faults` as
/// damage, and the disk counts as working.
pub fn works(store: &Path, faults: &Faults) -> bool {
    let unreadable = || first_unreadable(store).or_else(|| first_unreadable(&folder_of(store)));
    if !takes_a_file(store) {
        return false;
    }
    let Some(what) = unreadable() else { return true };
    let is_damage = takes_a_file(store) && unreadable().as_ref() == Some(&what) && takes_a_file(store);
    if is_damage {
        faults.damaged(what);
    }
    is_damage
}

fn is_of_the_disk(error: &io::Error) -> bool {
    Faults::kind_of(error) == Some(StoreHealth::Unavailable)
}

/// Writes, syncs, reads and deletes a probe file beside the store. Returns false only for an I/O error of the disk.
/// Other errors, such as a full volume, are left to the code that opens the store.
fn takes_a_file(store: &Path) -> bool {
    let path = store.with_added_extension("probe");
    let written = File::create(&path).and_then(|mut file| file.write_all(b"probe").and_then(|()| file.sync_all()));
    let read = written.and_then(|()| uncached::read(&path));
    !read.and(fs::remove_file(&path)).is_err_and(|error| is_of_the_disk(&error))
}

/// Reads and syncs every file under `path`, and describes the first one that gives an I/O error of the disk.
fn first_unreadable(path: &Path) -> Option<String> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().find_map(|entry| first_unreadable(&entry.path()));
    }
    let read =
        uncached::open(path).and_then(|mut file| io::copy(&mut file, &mut io::sink()).and_then(|_| file.sync_data()));
    read.err().filter(is_of_the_disk).map(|error| format!("{}: {error}", path.display()))
}

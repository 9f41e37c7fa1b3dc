//! Tells a disk that fails as a whole, which may pass, from an unreadable place on one that works.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use raft::log::uncached;
use raft::{Faults, Health};

use crate::storage::paths::folder_of;

/// Whether the disk of the store works. If it does, notes a file that can still not be read or synced as damage. Blocks.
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
    Faults::kind_of(error) == Some(Health::Unavailable)
}

/// Other errors are left to whoever opens the store.
fn takes_a_file(store: &Path) -> bool {
    let path = store.with_added_extension("probe");
    let written = File::create(&path).and_then(|mut file| file.write_all(b"probe").and_then(|()| file.sync_all()));
    let read = written.and_then(|()| uncached::read(&path));
    !read.and(fs::remove_file(&path)).is_err_and(|error| is_of_the_disk(&error))
}

fn first_unreadable(path: &Path) -> Option<String> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().find_map(|entry| first_unreadable(&entry.path()));
    }
    let read =
        uncached::open(path).and_then(|mut file| io::copy(&mut file, &mut io::sink()).and_then(|_| file.sync_data()));
    read.err().filter(is_of_the_disk).map(|error| format!("{}: {error}", path.display()))
}

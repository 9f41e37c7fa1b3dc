//! The files and folders of a replica on its volume.

use std::io;
use std::path::{Path, PathBuf};

/// The name of the store's main file in the data folder. From format 2 on, the jobs and the Raft log are in a folder
/// beside it.
pub const STORE_FILE: &str = "jobs.redb";
/// The folder in which upstream's scheduler left its jobs, beside `STORE_FILE`.
pub(crate) const UPSTREAM_FOLDER: &str = "dapr-0.1";

/// The folder beside the store's main file, such as `jobs.redb.d`. In format 2 it holds the jobs and the Raft log.
pub fn folder_of(store: &Path) -> PathBuf {
    store.with_added_extension("d")
}

/// Returns an unused name under which to set `store` aside: `STORE.former`, then `STORE.former.2`, and so on. Earlier
/// copies are never overwritten, because they may hold the only copy of their jobs.
pub(crate) fn former_name(store: &Path) -> io::Result<PathBuf> {
    let (mut name, mut number) = (store.with_added_extension("former"), 1);
    while name.try_exists()? || folder_of(&name).try_exists()? {
        number += 1;
        name = store.with_added_extension(format!("former.{number}"));
    }
    Ok(name)
}

//! The files and folders of a replica on its volume.

use std::io;
use std::path::{Path, PathBuf};

/// The file of the store, in the data folder. From format 2 on, jobs and log are in a folder beside it.
pub const STORE_FILE: &str = "jobs.redb";
/// The folder in which upstream's scheduler left its jobs, beside that file.
pub(crate) const UPSTREAM_FOLDER: &str = "dapr-0.1";

/// The folder that belongs to the file of a store. The log of format 2 is in it, too.
pub fn folder_of(store: &Path) -> PathBuf {
    store.with_added_extension("d")
}

/// A name for `store` that no earlier one has: they may hold the only copy of their jobs.
pub(crate) fn former_name(store: &Path) -> io::Result<PathBuf> {
    let (mut name, mut number) = (store.with_added_extension("former"), 1);
    while name.try_exists()? || folder_of(&name).try_exists()? {
        number += 1;
        name = store.with_added_extension(format!("former.{number}"));
    }
    Ok(name)
}

//! The files and folders of a replica on its volume.

use std::path::{Path, PathBuf};

/// The file of the store, in the data folder. From format 2 on, jobs and log are in a folder beside it.
pub const STORE_FILE: &str = "jobs.redb";
/// The folder in which upstream's scheduler left its jobs, beside that file.
pub(crate) const UPSTREAM_FOLDER: &str = "dapr-0.1";

/// The folder that belongs to the file of a store. The log of format 2 is in it, too.
pub fn folder_of(store: &Path) -> PathBuf {
    store.with_added_extension("d")
}

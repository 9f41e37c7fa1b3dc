//! Mirrors a store in a temporary folder of symbolic links, so that it can be read without changing its files.

use std::path::{Path, absolute};
use std::{fs, io};

use tempfile::TempDir;

use crate::storage::paths::{STORE_FILE, folder_of};

/// Creates a temporary folder. If the system's temporary directory is not writable, as in a pod that can write only to
/// its volume, the folder is created beside `store`.
pub fn temporary_folder(store: &Path) -> io::Result<TempDir> {
    tempfile::tempdir().or_else(|error| absolute(store)?.parent().map_or(Err(error), tempfile::tempdir_in))
}

/// Returns a temporary folder that mirrors the folder of `store` with symbolic links. Opening an LSM tree deletes the
/// files that it does not need, and in the mirror that deletes only links.
pub fn links_to_folder(store: &Path) -> io::Result<TempDir> {
    let store = absolute(store)?;
    let links = temporary_folder(&store)?;
    if folder_of(&store).try_exists()? {
        link_all(&folder_of(&store), &folder_of(&links.path().join(STORE_FILE)))?;
    }
    Ok(links)
}

fn link_all(original: &Path, link: &Path) -> io::Result<()> {
    if !original.is_dir() {
        return std::os::unix::fs::symlink(original, link);
    }
    fs::create_dir(link)?;
    fs::read_dir(original)?.try_for_each(|entry| {
        let name = entry?.file_name();
        link_all(&original.join(&name), &link.join(&name))
    })
}

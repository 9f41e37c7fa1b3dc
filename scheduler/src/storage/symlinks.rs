//! Temporary folders through which a store is read without a change to its files.

use std::path::{Path, absolute};
use std::{fs, io};

use tempfile::TempDir;

use crate::storage::paths::{STORE_FILE, folder_of};

/// It is beside the store if there is no other place: a pod can write only to its volume.
pub fn temporary_folder(store: &Path) -> io::Result<TempDir> {
    tempfile::tempdir().or_else(|error| absolute(store)?.parent().map_or(Err(error), tempfile::tempdir_in))
}

/// Opening a tree removes the files that it does not need. In the returned folder, that removes only links.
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

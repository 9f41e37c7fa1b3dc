//! Makes a backup from the store of a replica that does not run, and changes none of its files.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, absolute};
use std::sync::Arc;

use raft::{Durable as _, Machine, Store};
use runtime::BoxError;
use tempfile::TempDir;

use super::file;
use crate::paths::{STORE_FILE, folder_of};
use crate::replicated_state::ReplicatedState;
use crate::volume::{Folder, Volume};

/// Returns the number of jobs. Waits for the disk.
pub fn save(store: &Path, output: impl Write) -> Result<u64, BoxError> {
    match store.metadata().ok().filter(fs::Metadata::is_file).map(|file| file.len()) {
        Some(1..) => Store::verify_file(store)?,
        // The file has lost its content, but the folder has the jobs.
        Some(0) if Store::log_folder(store).is_dir() => {}
        // An empty file would be read as a new store.
        _ => return Err(format!("{} is not the file of a store, such as {STORE_FILE}", store.display()).into()),
    }
    // No replica can start while this is open.
    let opened = Store::open_to_read(store)?;
    opened.admit(ReplicatedState::NEWEST_FORMAT)?;
    let links = links_to_folder(store)
        .map_err(|error| format!("cannot fill a temporary folder with links; TMPDIR can name another: {error}"))?;
    let linked = links.path().join(STORE_FILE);
    let jobs = write(store, &opened, &linked, output)
        .map_err(|error| runtime::error_chain(&*error).replace(&*linked.to_string_lossy(), &store.to_string_lossy()))?;
    match opened.torn_bytes() {
        Some(0) => eprintln!("warning: the newest file of the log is empty or missing, so the backup may lack jobs"),
        Some(bytes) => {
            eprintln!("warning: the log ends with an incomplete write of {bytes} bytes, which the backup lacks");
        }
        None => {}
    }
    Ok(jobs)
}

/// `linked` stands for `store` among the links to its folder.
fn write(store: &Path, opened: &Store, linked: &Path, output: impl Write) -> Result<u64, BoxError> {
    let volume: Arc<dyn Volume> = Arc::new(Folder::open(linked)?);
    let state = Machine::<ReplicatedState>::read_stopped(opened.clone(), volume)?;
    if !state.is_complete() {
        return Err(format!("{} has not got the jobs of its cluster: use another replica's", store.display()).into());
    }
    Ok(file::write(state.jobs(), output)?)
}

/// Opening a tree removes the files that it does not need. In the returned folder, that removes only links.
pub fn links_to_folder(store: &Path) -> io::Result<TempDir> {
    let store = absolute(store)?;
    // A pod can write only to its volume.
    let links = tempfile::tempdir().or_else(|error| store.parent().map_or(Err(error), tempfile::tempdir_in))?;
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

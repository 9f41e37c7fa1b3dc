//! Makes a backup directly from the store of a stopped replica, without changing any of its files.

use std::fs::{self, File, TryLockError};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use raft::{Durable as _, Machine, Store};
use runtime::BoxError;

use super::file;
use crate::repair::Readable;
use crate::storage::paths::STORE_FILE;
use crate::storage::replicated_state::ReplicatedState;
use crate::storage::symlinks::{links_to_folder, temporary_folder};
use crate::storage::volume::{Folder, Volume};

/// Writes a backup of the store whose main file is `store`, and returns the number of jobs. Blocks on the disk.
pub fn save(store: &Path, output: impl Write) -> Result<u64, BoxError> {
    match store.metadata().ok().filter(fs::Metadata::is_file).map(|file| file.len()) {
        Some(1..) => Store::verify_file(store)?,
        // The main file has lost its content, but the folder beside it still has the jobs.
        Some(0) if Store::log_folder(store).is_dir() => {}
        // An empty file would be read as a new store.
        _ => return Err(format!("{} is not the file of a store, such as {STORE_FILE}", store.display()).into()),
    }
    // Holding the store open keeps a replica from starting on it.
    let opened = Store::open_to_read(store)?;
    opened.admit(ReplicatedState::FORMAT)?;
    let links = links_to_folder(store)
        .map_err(|error| format!("cannot create symlinks in a temporary folder; set TMPDIR to use another: {error}"))?;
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

/// The term and the index at which the log of a store ends. Blocks on the disk.
pub fn position(store: &Path) -> Result<(u64, u64), BoxError> {
    Ok(Store::open_to_read(store)?.position()?)
}

/// Loads the jobs of `store`, and writes the backup. `linked` is the corresponding path in the temporary folder of
/// symbolic links, through which the jobs are read.
fn write(store: &Path, opened: &Store, linked: &Path, output: impl Write) -> Result<u64, BoxError> {
    let volume: Arc<dyn Volume> = Arc::new(Folder::open(linked)?);
    let state = Machine::<ReplicatedState>::read_stopped(opened.clone(), volume)?;
    if !state.is_complete() {
        return Err(
            format!("{} has not received its cluster's jobs: use another replica's store", store.display()).into()
        );
    }
    Ok(file::write(state.jobs(), output)?)
}

/// Like [`save`], with the readable jobs of a store that may be damaged.
pub fn salvage(store: &Path, output: impl Write) -> Result<u64, BoxError> {
    // The lock keeps a replica from starting on the store. Other errors are ignored: the file may be lost, and not all
    // file systems support locks.
    let lock = File::open(store);
    if let Ok(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
        return Err(format!("{} is already open in a running replica: leave out --store", store.display()).into());
    }
    let scratch = temporary_folder(store)?;
    let volume: Arc<dyn Volume> = Arc::new(Folder::open(&scratch.path().join(STORE_FILE))?);
    let Readable { state, report, .. } = Readable::of(store, &volume)?;
    eprintln!("{}", report.join("\n"));
    match file::write(state.jobs(), output)? {
        0 => Err(format!("no job can be read from {}", store.display()).into()),
        jobs => Ok(jobs),
    }
}

//! Makes a backup from the store of a replica that does not run.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use raft::{Durable as _, Machine, Store};
use runtime::BoxError;

use super::file;
use crate::replicated_state::ReplicatedState;
use crate::volume::{Folder, Volume};

/// Returns the number of jobs. Waits for the disk.
pub fn save(store: &Path, output: impl Write) -> Result<u64, BoxError> {
    // A file that is missing or empty would become a new store.
    if !store.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
        return Err(format!("{} is not the file of a store, such as {}", store.display(), crate::STORE_FILE).into());
    }
    let opened = Store::open(Some(store))?;
    opened.admit(ReplicatedState::NEWEST_FORMAT)?;
    let volume: Arc<dyn Volume> = Arc::new(Folder::open(store)?);
    let state = Machine::<ReplicatedState>::read_stopped(opened, volume)?;
    if !state.is_complete() {
        return Err(format!("{} has not got the jobs of its cluster: use another replica's", store.display()).into());
    }
    Ok(file::write(state.jobs(), output)?)
}

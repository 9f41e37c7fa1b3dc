//! Makes a new store of the readable jobs of a damaged one, which stays as it is.

use std::path::Path;
use std::sync::Arc;

use raft::{Machine, Member, Remains, Store};
use runtime::BoxError;

use super::files;
use crate::backup::links_to_folder;
use crate::ballast;
use crate::paths::STORE_FILE;
use crate::replicated_state::ReplicatedState;
use crate::volume::{Folder, Volume, has_only_a_checkpoint};

/// Returns the report for the user. The new store is used from the next start on. Waits for the disk.
pub fn salvage(store: &Path, me: &Member) -> Result<Vec<String>, BoxError> {
    let new = files::salvaged(store);
    files::remove(&new)?;
    ballast::release(store);
    let report = write(store, &new, me).inspect_err(|_| drop(files::remove(&new)))?;
    files::commit_salvaged(store)?;
    for line in &report {
        tracing::warn!(line, "report of the repair");
    }
    Ok(report)
}

fn write(store: &Path, new: &Path, me: &Member) -> Result<Vec<String>, BoxError> {
    let links = links_to_folder(store)?;
    let linked = links.path().join(STORE_FILE);
    let checkpoint = Folder::guess_checkpoint(&linked);
    let volume: Arc<dyn Volume> = Arc::new(Folder::open(new)?);
    let mut remains = Remains::read(store);
    if !remains.has_folder && has_only_a_checkpoint(store) {
        remains.faults.push("the log, which is missing".into());
    }
    let (state, report) = ReplicatedState::salvage(&volume, checkpoint, &remains)?;
    Machine::found_stopped(Store::open(Some(new))?, volume, state, me)?;
    let real = |line: String| line.replace(&*linked.to_string_lossy(), &store.to_string_lossy());
    Ok(report.into_iter().map(real).collect())
}

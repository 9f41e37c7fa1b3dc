//! Builds a new store from the readable jobs of a damaged one. The damaged store's jobs and log are not modified.

use std::path::Path;
use std::sync::Arc;

use raft::core::{Holdings, Lineage};
use raft::{ClusterId, Machine, Member, Remains, Store};
use runtime::BoxError;

use super::files;
use crate::core::state::layout;
use crate::storage::ballast;
use crate::storage::paths::STORE_FILE;
use crate::storage::replicated_state::ReplicatedState;
use crate::storage::symlinks::links_to_folder;
use crate::storage::volume::{Folder, Volume, has_only_a_checkpoint};

/// Reads the whole store to estimate what a salvage could recover, so that the stores of several replicas can be
/// compared. Also returns which earlier clusters the store's cluster has replaced.
pub fn appraise(store: &Path) -> (Holdings, Lineage) {
    let (remains, links) = (Remains::read(store), links_to_folder(store));
    let table = links.as_ref().ok().and_then(|links| Folder::guess_checkpoint(&links.path().join(STORE_FILE)).ok()?);
    let saved = table.as_ref().and_then(|table| Remains::last_in(&table.get(layout::META).ok()??));
    let is_whole = table.is_some_and(|table| table.range(&[], layout::END).all(|row| row.is_ok()));
    (remains.holdings(saved, is_whole), remains.lineage)
}

/// Writes the readable jobs of `store` to a new store, which takes its place at the next start. Returns the report for
/// the user. Blocks on the disk.
///
/// The new store begins a new cluster with the single member `me`. That cluster supersedes the old one, and those in
/// `replaces`.
pub fn salvage(store: &Path, me: &Member, replaces: &[ClusterId]) -> Result<Vec<String>, BoxError> {
    let new = files::salvaged(store);
    files::remove(&new)?;
    ballast::release(store);
    let report = write(store, &new, me, replaces).inspect_err(|_| drop(files::remove(&new)))?;
    files::commit_salvaged(store)?;
    for line in &report {
        tracing::warn!(line, "report of the repair");
    }
    Ok(report)
}

fn write(store: &Path, new: &Path, me: &Member, replaces: &[ClusterId]) -> Result<Vec<String>, BoxError> {
    let volume: Arc<dyn Volume> = Arc::new(Folder::open(new)?);
    let Readable { state, report, clusters } = Readable::of(store, &volume)?;
    let new = Store::open(Some(new))?;
    new.replaces(&[&clusters, replaces].concat())?;
    Machine::bootstrap_stopped(new, volume, state, me)?;
    Ok(report)
}

/// What can be read of a corrupt store.
pub struct Readable {
    pub state: ReplicatedState,
    /// What is lost, in lines for the user.
    pub report: Vec<String>,
    /// The id of the corrupt store's cluster, and the ids of the clusters that it had replaced.
    clusters: Vec<ClusterId>,
}

impl Readable {
    /// Recovers the readable jobs of `store`. Those that do not fit into memory are written to `volume`, which must be
    /// empty.
    pub fn of(store: &Path, volume: &Arc<dyn Volume>) -> Result<Self, BoxError> {
        let links = links_to_folder(store)?;
        let linked = links.path().join(STORE_FILE);
        let checkpoint = Folder::guess_checkpoint(&linked);
        let mut remains = Remains::read(store);
        if !remains.has_folder && has_only_a_checkpoint(store) {
            remains.faults.push("the log, which is missing".into());
        }
        let (state, report) = ReplicatedState::salvage(volume, checkpoint, &remains)?;
        let real = |line: String| line.replace(&*linked.to_string_lossy(), &store.to_string_lossy());
        let clusters = [remains.lineage.clusters(), remains.cluster.as_slice()].concat();
        Ok(Self { state, report: report.into_iter().map(real).collect(), clusters })
    }
}

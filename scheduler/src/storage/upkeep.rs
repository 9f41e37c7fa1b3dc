//! A background task that measures the volume, and frees space when it runs short. On the leader, it also deletes the
//! parts of large jobs whose requests ended before the job was stored.

use std::path::PathBuf;
use std::time::Duration;

use raft::{Durable as _, StoreHealth};
use runtime::{BoxError, CancellationToken};

use crate::core::Room;
use crate::job_store::JobStore;
use crate::repair;
use crate::replica::Replica;

/// The highest write rate that is assumed, in bytes per second. The volume is measured again before a disk this fast
/// could use up the spare room, but within `SHORTEST_INTERVAL` and `LONGEST_INTERVAL`.
const FASTEST_DISK: u64 = 400 << 20;
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
const LONGEST_INTERVAL: Duration = Duration::from_secs(1);
/// While space is short, a checkpoint is written each time the jobs have shrunk by more than this many bytes, or the
/// last job was deleted. That needs enough room for the checkpoint itself.
const DELETED: usize = 1 << 20;

pub async fn run(replica: Replica, jobs: JobStore, stop: CancellationToken) -> Result<(), BoxError> {
    let discard = async {
        loop {
            // The error is ignored: the call always fails on followers, and the next round tries again.
            drop(jobs.discard_unused_uploads().await);
            // Poll, because nothing announces that a request has ended early.
            tokio::time::sleep(5 * LONGEST_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        failed = watch_volume(&replica, &jobs) => failed,
        never = discard => never,
    }
}

async fn watch_volume(replica: &Replica, jobs: &JobStore) -> Result<(), BoxError> {
    let (mut known, mut saved_size) = (Room::Enough, None);
    loop {
        let (limits, own) = (jobs.limits().clone(), replica.clone());
        let (size, unsaved) = replica.machine.with(|state| (state.jobs().size(), state.unsaved() as u64));
        let measure = move || {
            limits.measure(own.volume.rewrite_size() + unsaved);
            let space = limits.space();
            own.volume.adapt_to(space.room());
            space
        };
        let space = replica.compute(measure).await?;
        if space.room() != Room::Enough || replica.faults.has(StoreHealth::Full) {
            remove_damaged_copy(replica, jobs.limits().store().to_owned()).await?;
        }
        match (std::mem::replace(&mut known, space.room()), known) {
            (before, now) if before == now => {}
            (_, Room::Enough) => tracing::info!(free = space.free, "the volume has room for new jobs again"),
            (_, room) => tracing::warn!(?room, free = space.free, "the volume is short of space: new jobs are refused"),
        }
        let is_postponed = !space.fits_checkpoint(unsaved);
        replica.node.postpone_checkpoints(is_postponed);
        if known == Room::Enough {
            saved_size = None;
        } else if !is_postponed && saved_size.is_none_or(|saved| size + DELETED < saved || (size == 0 && saved > 0)) {
            saved_size = Some(size);
            replica.node.begin_checkpoint().await;
        } else {
            replica.node.shorten_log().await;
        }
        let room = space.free.saturating_sub(space.rewrite + 2 * space.margin());
        let pause = Duration::from_millis(room / (FASTEST_DISK / 1000));
        // Poll, because nothing announces a change of the free space.
        tokio::time::sleep(pause.clamp(SHORTEST_INTERVAL, LONGEST_INTERVAL)).await;
    }
}

/// Deletes the corrupt store that a repair has set aside, if the cluster has a leader. Without one, that copy may still
/// be needed to recover jobs.
async fn remove_damaged_copy(replica: &Replica, store: PathBuf) -> Result<(), BoxError> {
    let node = &replica.node;
    if repair::has_damaged_copy(&store) && (node.status().quorum || node.another_leads().await) {
        replica.compute(move || repair::remove_damaged_copy(&store)).await?;
    }
    Ok(())
}

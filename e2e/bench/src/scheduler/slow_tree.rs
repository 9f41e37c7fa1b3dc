//! Measures writes while each fsync of a checkpoint or merge is slow. No write needs these, so none should wait for
//! them, and the leader must stay.

use anyhow::Result;
use programs::progress::say;

use super::reminder::Reminder;
use super::replicas::{COUNT, Replicas};
use super::setup::{SCHEDULING, Setup};
use super::sidecar::Sidecar;
use super::slow_disk::SlowDisk;
use super::writes::Writes;
use crate::sides::Side;

/// Reminders that are stored before, so that there are files to merge.
const STORED: usize = 50_000;

/// Times are in seconds.
#[derive(Debug, Clone, Copy)]
pub struct SlowTree {
    pub p99: f64,
    pub slowest: f64,
    pub failed: usize,
    pub elections: usize,
}

pub async fn measure(setup: &Setup<'_>, disk: &SlowDisk) -> Result<SlowTree> {
    say(format!("{}: writing while checkpoints and merges are slow", Side::Ours.name()));
    let replicas = Replicas::start_with(&setup.programs, Side::Ours, COUNT, |command| disk.apply_to_tree(command));
    let replicas = replicas.await?;
    let sidecar = Sidecar::host(replicas.addresses()).await?;
    let stored = sidecar.store((1..=STORED).map(|number| Reminder(number).request()), SCHEDULING).await?;
    let (before, writes) = (replicas.leader_changes()?, Writes::after(stored));
    let p99 = writes.steady(setup, &replicas).await?;
    let elections = replicas.leader_changes()? - before;
    Ok(SlowTree { p99, slowest: writes.slowest.get().as_secs_f64(), failed: writes.failed.get(), elections })
}

//! What the store needs now and then: a newer format, the size of its volume, and the removal of unused parts.

use std::time::Duration;

use raft::Durable as _;
use runtime::{BoxError, CancellationToken};

use crate::codec;
use crate::job_store::JobStore;
use crate::replica::Replica;
use crate::replicated_state::ReplicatedState;

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval until the format is raised. Actors wait for that.
const SHORT_INTERVAL: Duration = Duration::from_millis(500);

/// Raises the format of the cluster if this replica leads, and all replicas can read a newer one.
pub async fn raise_format(replica: &Replica) {
    let current = replica.format();
    if current == ReplicatedState::NEWEST_FORMAT || !replica.leads() {
        return;
    }
    let format = replica.node.common_format().await.min(ReplicatedState::NEWEST_FORMAT);
    if format > current && replica.node.propose(codec::raise(format).into()).await.is_ok() {
        tracing::info!(format, "format of the store raised: earlier releases cannot read it any more");
    }
}

pub async fn run(replica: Replica, jobs: JobStore, stop: CancellationToken) -> Result<(), BoxError> {
    let work = async {
        loop {
            raise_format(&replica).await;
            // It fails on followers, and is repeated.
            drop(jobs.discard_unused_uploads().await);
            // Nothing announces that a replica was upgraded, or that the volume has changed.
            let is_raised = replica.format() == ReplicatedState::NEWEST_FORMAT;
            tokio::time::sleep(if is_raised { INTERVAL } else { SHORT_INTERVAL }).await;
            let limits = jobs.limits().clone();
            replica.compute(move || limits.measure()).await?;
        }
    };
    stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
}

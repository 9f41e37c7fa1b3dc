//! Raises the cluster's store format to the newest one.
//!
//! Earlier releases cannot read the store afterwards, which rules out a rollback. So an upgraded cluster keeps its
//! format until the newest is requested or needed, or until all replicas have supported it for a day.

use std::time::Duration;

use raft::Durable as _;
use runtime::{BoxError, CancellationToken};
use tokio::time::Instant;

use crate::core::RollbackWindow;
use crate::replica::{Replica, clock};
use crate::storage::codec;
use crate::storage::replicated_state::ReplicatedState;

/// Interval at which the other replicas are asked which formats they can read.
const SURVEY_INTERVAL: Duration = Duration::from_mins(1);
/// Interval between attempts to raise the format once that is wanted. It is short because actor placement cannot start
/// before.
const INTERVAL: Duration = Duration::from_millis(500);
const NEWEST: u32 = ReplicatedState::NEWEST_FORMAT;

/// Raises the format if this replica leads, and all replicas can read a newer one.
pub async fn raise(replica: &Replica) {
    let current = replica.format();
    if current == NEWEST || !replica.leads() {
        return;
    }
    let format = replica.node.common_format().await.min(NEWEST);
    if format > current && replica.node.propose(codec::raise(format).into()).await.is_ok() {
        tracing::info!(format, "format of the store raised: earlier releases cannot read it any more");
    }
}

pub async fn run(replica: Replica, stop: CancellationToken) -> Result<(), BoxError> {
    let work = async {
        let (mut rollback_window, mut next_survey) = (RollbackWindow::default(), Instant::now());
        while replica.format() < NEWEST {
            if replica.wants_newest_format() {
                raise(&replica).await;
            } else if Instant::now() >= next_survey && replica.node.status().quorum {
                next_survey = Instant::now() + SURVEY_INTERVAL;
                let are_all_upgraded = replica.node.readable_format().await.map(|format| format >= NEWEST);
                if rollback_window.has_closed(are_all_upgraded, clock::read().uptime) {
                    replica.want_newest_format();
                }
            }
            // Poll, because nothing announces that a replica was upgraded.
            replica.node.tick(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(work).await;
    stop.cancelled().await;
    Ok(())
}

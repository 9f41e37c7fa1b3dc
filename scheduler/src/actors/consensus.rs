//! Adapts the scheduler's Raft log and leadership to the interfaces of the crate `actor_placement`. Actors can be
//! placed only once the store has format 2.

use std::time::Duration;

use actor_placement::consensus::{Consensus, Leadership};
use actor_placement::ledgers::{Ledgers, Log, NamespaceRecord};
use bytes::Bytes;
use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;

use crate::replica::Replica;
use crate::storage::codec;
use crate::storage::replicated_state::FORMAT_2;

/// Interval at which a leader checks whether the store has been raised to format 2.
const FORMAT_INTERVAL: Duration = Duration::from_millis(100);
/// Interval of the warnings while the store is still in format 1.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

impl Log for Replica {
    fn ledgers(&self) -> Ledgers {
        self.machine.with(|state| state.actor_tables().ledgers().clone())
    }

    fn entry(&self, record: &NamespaceRecord) -> Bytes {
        codec::placement(record.encode().into()).into()
    }
}

/// Tells actor placement who leads. While the store is in format 1, this replica's own leadership is reported as
/// unknown.
pub struct LeadershipTask {
    replica: Replica,
    consensus: Consensus,
    changes: watch::Sender<Leadership>,
}

pub fn start(replica: Replica) -> (Consensus, LeadershipTask) {
    let (consensus, changes) = Consensus::new(replica.node.clone(), replica.clone());
    (consensus.clone(), LeadershipTask { replica, consensus, changes })
}

impl LeadershipTask {
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let mut of_raft = self.replica.node.leadership();
        loop {
            let leadership = *of_raft.borrow_and_update();
            // A replica that only knows format 1 would skip the records of placement.
            let must_wait = matches!(leadership, raft::Leadership::Leading { .. }) && self.replica.format() < FORMAT_2;
            self.changes.send_replace(if must_wait {
                Leadership::Unknown
            } else {
                self.consensus.describe(leadership)
            });
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                changed = of_raft.changed() => changed?,
                () = tokio::time::sleep(FORMAT_INTERVAL), if must_wait => {}
            }
        }
    }
}

/// Warns for as long as the format of the store keeps this cluster from placing actors.
pub async fn report_old_format(replica: Replica, stop: CancellationToken) -> Result<(), BoxError> {
    while stop.run_until_cancelled(tokio::time::sleep(WARNING_INTERVAL)).await.is_some() && replica.format() < FORMAT_2
    {
        tracing::warn!("no actors are placed until all replicas run this release and answer");
    }
    stop.cancelled().await;
    Ok(())
}

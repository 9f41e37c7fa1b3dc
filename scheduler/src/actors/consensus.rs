//! Adapts the scheduler's Raft log and leadership to the interfaces of the crate `actor_placement`.

use actor_placement::consensus::{Consensus, Leadership};
use actor_placement::ledgers::{Ledgers, Log, NamespaceRecord};
use bytes::Bytes;
use runtime::{BoxError, CancellationToken};
use tokio::sync::watch;

use crate::replica::Replica;
use crate::storage::codec;

impl Log for Replica {
    fn ledgers(&self) -> Ledgers {
        self.machine.with(|state| state.actor_tables().ledgers().clone())
    }

    fn entry(&self, record: &NamespaceRecord) -> Bytes {
        codec::placement(record.encode().into()).into()
    }
}

/// Tells actor placement who leads.
pub async fn publish_leadership(
    consensus: Consensus,
    changes: watch::Sender<Leadership>,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let mut of_raft = consensus.node().leadership();
    loop {
        let leadership = *of_raft.borrow_and_update();
        changes.send_replace(consensus.describe(leadership));
        // The channel closes when Raft stops, whose own task reports a failure.
        let Some(Ok(())) = stop.run_until_cancelled(of_raft.changed()).await else { return Ok(()) };
    }
}

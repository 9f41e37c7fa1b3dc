//! The steps of a replica that stops in order.

use std::time::Duration;

use actor_placement::Placement;
use raft::Node;
use tokio::time::timeout;

use crate::hub::HubHandle;

/// How long a stopping replica waits for the results of its deliveries.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
/// How long it waits until sidecars have left it. There may be no leader, or one of a release that keeps it listed.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long it waits until the next leader knows that its streams have ended. There may be no leader.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// What becomes of the address for sidecars when the process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressFate {
    /// It refuses connections until the replica returns. A quick restart then changes no list, and so cancels no jobs
    /// on other replicas.
    Stays,
    /// It goes silent, like that of a deleted pod. A sidecar that still has it waits 20 s for a connection.
    Vanishes,
}

/// Hands all work over to other replicas. The tasks of this one must still run.
pub async fn leave(node: &Node, hub: &HubHandle, placement: Option<&Placement>, address: AddressFate) {
    if timeout(DRAIN_TIMEOUT, hub.drain()).await.is_err() {
        tracing::info!("some jobs have no result yet, other replicas will deliver them again");
    }
    if let Some(placement) = placement {
        placement.leave().await;
    }
    node.transfer_leadership().await;
    // After the drain, because a new list cancels running jobs. After the handover, because a next leader of an earlier
    // release would list this replica again.
    if address == AddressFate::Vanishes && timeout(WITHDRAWAL_TIMEOUT, hub.withdraw()).await.is_err() {
        tracing::info!("stopping although some sidecars may still call this replica");
    }
    if timeout(REPORT_TIMEOUT, hub.end_streams()).await.is_err() {
        tracing::debug!("no leader knows yet that the streams of this replica have ended");
    }
    node.leave().await;
}

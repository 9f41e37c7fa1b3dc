//! The graceful shutdown of a replica: it drains its deliveries, transfers leadership, and disconnects its sidecars.

use std::time::Duration;

use actor_placement::Placement;
use raft::Node;
use tokio::time::timeout;

use crate::hub::HubHandle;

/// How long a stopping replica waits for the results of its deliveries.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a stopping replica waits to be removed from the list of replicas that `WatchHosts` sends, and for its
/// sidecars to disconnect. That may never happen: there may be no leader.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stopping replica waits for the leader to confirm that its streams are closed. There may be no leader.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// What happens to this replica's address for sidecars after the process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressFate {
    /// The address refuses connections until the replica returns. The replica stays in the list of replicas for a grace
    /// period, so a quick restart cancels no jobs on other replicas.
    Stays,
    /// The address stops answering, like the IP of a deleted pod. A sidecar that still dials it waits 20 s, so the
    /// replica first has itself removed from the list.
    Vanishes,
}

/// Hands all work over to the other replicas. Call it while this replica's tasks are still running.
pub async fn leave(node: &Node, hub: &HubHandle, placement: Option<&Placement>, address: AddressFate) {
    if timeout(DRAIN_TIMEOUT, hub.drain()).await.is_err() {
        tracing::info!("some jobs have no result yet, other replicas will deliver them again");
    }
    if let Some(placement) = placement {
        placement.leave().await;
    }
    node.transfer_leadership().await;
    // Withdraw after the drain, because a new list makes sidecars cancel their running jobs.
    if address == AddressFate::Vanishes && timeout(WITHDRAWAL_TIMEOUT, hub.withdraw()).await.is_err() {
        tracing::info!("stopping although some sidecars may still call this replica");
    }
    if timeout(REPORT_TIMEOUT, hub.end_streams()).await.is_err() {
        tracing::debug!("no leader knows yet that the streams of this replica have ended");
    }
    if let Some(placement) = placement {
        placement.hub.end_streams().await;
    }
    node.leave().await;
}

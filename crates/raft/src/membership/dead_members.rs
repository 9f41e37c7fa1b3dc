//! Removes members that are permanently gone: they do not answer, and the leader's configured member list lacks them.
//!
//! An unreachable member may return, so this task does not remove it while that list names it, or while the service's
//! `Roster` of desired members does. The task also completes membership changes that an earlier leader began.

use std::collections::BTreeMap;
use std::time::Duration;

use runtime::{BoxError, CancellationToken};
use tokio::time::Instant;

use crate::GONE_AFTER;
use crate::node::Node;
use crate::types::NodeId;

/// Pause after each round of probes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Removes departed members while this node leads.
pub struct DeadMembersTask {
    node: Node,
    /// The unreachable members that are not in the configured list, and since when each has been unreachable.
    silent: BTreeMap<NodeId, Instant>,
}

impl DeadMembersTask {
    pub(crate) fn new(node: Node) -> Self {
        Self { node, silent: BTreeMap::new() }
    }

    /// Runs until stopped, and never fails.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let work = async {
            loop {
                if self.node.leads_until().is_some() && !self.node.is_stopping() {
                    if let Err(error) = self.node.finish_change().await {
                        tracing::debug!(%error, "a change of members is not finished yet");
                    }
                    self.probe_unlisted().await;
                    self.remove_gone().await;
                } else {
                    self.silent.clear();
                }
                // Polls, because no event signals that a member is gone.
                self.node.tick(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            () = work => Ok(()),
        }
    }

    /// Asks all unlisted members whether they still run.
    async fn probe_unlisted(&mut self) {
        let (node, local) = (&self.node, self.node.local());
        let unlisted =
            node.members().into_iter().filter(|(id, member)| *id != local.id && !local.addresses.lists(&member.name));
        let answers =
            unlisted.map(|(id, member)| async move { (id, node.peers().probe_node(id, &member).await.is_some()) });
        let silent = futures::future::join_all(answers).await.into_iter().filter(|(_, answered)| !answered);
        let now = Instant::now();
        self.silent = silent.map(|(id, _)| (id, self.silent.get(&id).copied().unwrap_or(now))).collect();
    }

    async fn remove_gone(&self) {
        let mut silent = self.node.members();
        silent.retain(|id, _| self.silent.get(id).is_some_and(|since| since.elapsed() >= GONE_AFTER));
        if silent.is_empty() {
            return;
        }
        let gone = self.node.local().unwanted(&silent).await;
        if !gone.is_empty()
            && let Err(error) = self.node.remove(&gone).await
        {
            tracing::warn!(%error, ?gone, "members that are gone cannot be removed yet, trying again");
        }
    }
}

//! The two protocols by which sidecars get the table of actor hosts. They differ in how a sidecar picks an actor's
//! owner from that table.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// `ReportDaprStatus` of the placement service. Sidecars pick owners by a consistent hash ring.
    #[default]
    Ring,
    /// `ReportActorTypes` of the scheduler. Sidecars pick owners by rendezvous hashing.
    Rendezvous,
    /// The namespace is switching from rendezvous hashing to the ring. Hosts that have not reconnected yet may still
    /// use rendezvous hashing, so no stream gets a table.
    Switching,
}

impl Protocol {
    /// Lets serde omit the default protocol. Raft records and snapshots of the placement service, which always uses the
    /// ring, thus have no `protocol` field.
    #[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    pub(in crate::core) fn is_ring(&self) -> bool {
        *self == Self::Ring
    }
}

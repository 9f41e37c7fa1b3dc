//! The two protocols by which sidecars get their tables.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// `ReportDaprStatus` of the placement service: owners by a hash ring.
    #[default]
    Ring,
    /// `ReportActorTypes` of the scheduler: owners by rendezvous hashing.
    Rendezvous,
    /// From rendezvous to the ring. Held hosts may still act by rendezvous, so no stream gets a table.
    Switching,
}

impl Protocol {
    /// Records and ledgers omit it, so those of the placement service have no such field.
    #[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    pub(in crate::core) fn is_ring(&self) -> bool {
        *self == Self::Ring
    }
}

//! The phases of a *round*, which sends a new table of actor hosts to all sidecars of a namespace by the orders LOCK,
//! UPDATE and UNLOCK.

use crate::core::command::OrderKind;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Idle,
    /// LOCK was sent and is being acknowledged.
    Lock,
    /// Raft replicates the table; no sidecar has it yet.
    Commit,
    /// UPDATE was sent and is being acknowledged.
    Update,
    /// UNLOCK was sent and is being acknowledged.
    Unlock,
}

impl Phase {
    /// The order that streams acknowledge in this phase.
    pub(in crate::core) fn order(self) -> Option<OrderKind> {
        match self {
            Self::Idle | Self::Commit => None,
            Self::Lock => Some(OrderKind::Lock),
            Self::Update => Some(OrderKind::Update),
            Self::Unlock => Some(OrderKind::Unlock),
        }
    }
}

//! The messages that sidecars send to placement: reports of their actor types, and acknowledgements of the orders LOCK,
//! UPDATE and UNLOCK.

use std::sync::Arc;

/// The field `operation` of a sidecar's message: whether it is a report, or which order it acknowledges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// The field is not set, as in messages of daprd 1.16 and of most of upstream's test clients.
    Unknown,
    Report,
    Lock,
    Update,
    Unlock,
    /// The field has a value that this release does not know. The message is ignored.
    Other,
}

/// A message on a stream after its first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub operation: Operation,
    /// Version of the round whose order is acknowledged. Only acknowledgements have one.
    pub version: Option<u64>,
    /// Actor types in any order; meaningless in acknowledgements.
    pub entities: Vec<Arc<str>>,
}

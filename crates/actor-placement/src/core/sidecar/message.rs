//! Messages of sidecars.

use std::sync::Arc;

/// `operation` in a message of a sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Not set: daprd 1.16 and most test clients.
    Unknown,
    Report,
    Lock,
    Update,
    Unlock,
    /// An unknown number. The message is ignored.
    Other,
}

/// A message on a stream after its first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub operation: Operation,
    /// Round version; only acknowledgements have one.
    pub version: Option<u64>,
    /// Actor types in any order; meaningless in acknowledgements.
    pub entities: Vec<Arc<str>>,
}

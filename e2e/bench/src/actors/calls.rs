//! The calls to actors, as their callers recorded them.

use serde::Deserialize;

/// Times are nanoseconds of the node's clock.
#[derive(Debug, Clone, Deserialize)]
pub struct Call {
    pub begin: i64,
    pub took: i64,
    /// The requested duration of the turn.
    pub turn_ms: i64,
    /// Id of the turn that answered; empty if the call failed.
    #[serde(default)]
    pub turn: String,
    /// Empty if the call succeeded.
    #[serde(default)]
    pub error: String,
}

impl Call {
    pub fn ok(&self) -> bool {
        self.error.is_empty()
    }
}

/// A period, in nanoseconds of the node's clock.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    pub begin: i64,
    pub end: i64,
}

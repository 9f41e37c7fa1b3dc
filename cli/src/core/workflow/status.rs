//! The status of a workflow instance.

use clap::ValueEnum;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum Status {
    Running,
    Completed,
    ContinuedAsNew,
    Failed,
    Canceled,
    Terminated,
    Pending,
    Suspended,
    Stalled,
    /// Only the scheduler was read, which has work for it.
    Unfinished,
}

impl Status {
    /// In the order of their numbers in the protocol.
    pub fn of(number: i32) -> Self {
        usize::try_from(number).ok().and_then(|at| Self::value_variants().get(at)).copied().unwrap_or(Self::Unfinished)
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Canceled | Self::Terminated)
    }
}

//! The status of a workflow instance, as daprd reports it. The one addition is `Unfinished`, for an instance whose
//! status could not be read, but which has pending reminders in the scheduler.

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
    /// The scheduler has a reminder for the workflow, but its status could not be read.
    Unfinished,
}

impl Status {
    /// Converts the status number of the workflow protocol. The variants are declared in the order of those numbers,
    /// and an unknown number becomes `Unfinished`.
    pub fn of(number: i32) -> Self {
        usize::try_from(number).ok().and_then(|at| Self::value_variants().get(at)).copied().unwrap_or(Self::Unfinished)
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::Failed | Self::Canceled | Self::Terminated)
    }
}

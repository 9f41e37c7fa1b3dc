//! Errors for sidecars, and their gRPC statuses. Errors that upstream also has use its texts.
//!
//! The code decides what a sidecar does: it tries the next replica only after `Canceled`. Invalid requests get
//! `InvalidArgument` instead of upstream's `Unknown`, which sidecars of 1.18 retry forever. Only an invalid time zone
//! in the job of an app still gets `Unknown`, because upstream's tests require it.

use tonic::{Code, Status};

use crate::core::{AlreadyExists, DiskError, ForeignType, InvalidJob, InvalidName, NoRoom};

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("missing namespace or appID in request")]
    Nameless,
    #[error("failed to get identity from context")]
    NoIdentity,
    #[error("identity does not match request")]
    ForeignIdentity,
    #[error(transparent)]
    ForeignType(#[from] ForeignType),
    #[error("unknown job type: <nil>")]
    NoTarget,
    /// The request contains no job. Upstream's scheduler crashes on such a request.
    #[error("job must have either a due time or a schedule")]
    NoJob,
    #[error("job metadata cannot be read")]
    Malformed,
    #[error("job data cannot be read")]
    MalformedData,
    #[error("job failure policy cannot be read")]
    MalformedPolicy,
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error("job failed validation: {0}")]
    Job(#[from] InvalidJob),
    /// The job of an app has an invalid time zone. It gets the code `Unknown`, which is safe because no sidecar retries
    /// a request for the job of an app.
    #[error("job failed validation: {0}")]
    TimeZone(InvalidJob),
    #[error(transparent)]
    Exists(#[from] AlreadyExists),
    #[error("job not found: {0}")]
    NotFound(String),
    #[error("initial request is required on stream connection")]
    NoInitial,
    #[error("duplicate target type specified: {0}")]
    DuplicateType(String),
    #[error("a stream may name at most {max} actor types and concurrency limits")]
    TooManyNamed { max: usize },
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    /// The requests of a namespace take too much memory, or come faster than they are written.
    #[error("too many requests of this namespace are in flight, try again")]
    Busy,
    #[error("a job of {size} bytes is above the limit of {max}: raise dapr_scheduler.maxJobSize (--max-job-size)")]
    TooLarge { size: usize, max: usize },
    /// The records of a request do not fit into one log entry. That happens with very many jobs in one request.
    #[error("a request of {size} bytes is above the limit of {max}: send fewer jobs at once")]
    LongEntry { size: usize, max: usize },
    #[error("the list would have more than {max} bytes: ask for fewer jobs, or take a backup")]
    LongList { max: usize },
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("this replica is behind the leader")]
    Behind,
    /// This replica is not the leader. The request had no effect, and can be retried.
    #[error("this replica does not lead")]
    NotLeading,
    #[error("leadership was lost: the change may have been written or not")]
    Unclear,
    #[error("no scheduler leads at the moment")]
    NoLeader,
    #[error("server is closing")]
    Closing,
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        let code = match &refusal {
            Refusal::Nameless
            | Refusal::NoTarget
            | Refusal::NoJob
            | Refusal::Malformed
            | Refusal::MalformedData
            | Refusal::MalformedPolicy
            | Refusal::Name(_)
            | Refusal::Job(_)
            | Refusal::NoInitial
            | Refusal::DuplicateType(_)
            | Refusal::TooLarge { .. }
            | Refusal::TooManyNamed { .. } => Code::InvalidArgument,
            Refusal::TimeZone(_) => Code::Unknown,
            Refusal::NoIdentity => Code::Unauthenticated,
            Refusal::ForeignIdentity | Refusal::ForeignType(_) => Code::PermissionDenied,
            Refusal::Exists(_) => Code::AlreadyExists,
            Refusal::NotFound(_) => Code::NotFound,
            Refusal::NoRoom(_) | Refusal::LongEntry { .. } | Refusal::LongList { .. } => Code::ResourceExhausted,
            Refusal::NotLeading => Code::FailedPrecondition,
            Refusal::Unclear => Code::Aborted,
            Refusal::Busy | Refusal::NoLeader | Refusal::Behind | Refusal::Disk(_) => Code::Unavailable,
            Refusal::Closing => Code::Cancelled,
        };
        Self::new(code, refusal.to_string())
    }
}

/// Wraps an error in the text that upstream's `DeleteByMetadata` and `DeleteByNamePrefix` return for invalid metadata.
pub fn like_bulk_deletion(status: &Status) -> Status {
    let code = match status.code() {
        Code::Cancelled => "Canceled".to_owned(),
        code => format!("{code:?}"),
    };
    let text = format!("failed to parse metadata: rpc error: code = {code} desc = {}", status.message());
    Status::new(status.code(), text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_deletions_wrap_errors_of_their_metadata() {
        let status = like_bulk_deletion(&Refusal::ForeignIdentity.into());
        let text =
            "failed to parse metadata: rpc error: code = PermissionDenied desc = identity does not match request";
        assert_eq!((status.code(), status.message()), (Code::PermissionDenied, text));
    }
}

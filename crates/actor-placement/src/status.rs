//! Maps each reason for ending a sidecar's stream to a gRPC status. Sidecars and upstream's tests depend on some of the
//! texts: docs/compatibility/placement.md#fixed-texts.

use literals::duration::GoDuration;
use tonic::{Code, Status};

use crate::core::{EndReason, Protocol, Refusal};

/// Why a stream is refused or ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// This replica may not accept streams: it neither leads nor has a lease from the leader, or it may not serve this
    /// protocol.
    NotLeader {
        node: String,
    },
    /// A new stream is refused, because the process is shutting down.
    ShuttingDown,
    /// An open stream is ended, because the process is shutting down.
    Stopped,
    /// An open stream is ended, because the replica's lease from the leader has expired, or because it may no longer
    /// serve this protocol.
    LostLeadership,
    /// The client closed its sending side of the stream.
    HalfClosed,
    /// The client sent no first message within the timeout.
    Silent,
    /// The send queue is full, because the client does not read.
    Overflow,
    /// A message of the client was too large. The text names its size and the limit.
    TooLarge(String),
    /// Placement's code panicked, in the stream's reader task or in the state machine of its namespace.
    Failed,
    /// Error of the transport, or a status that the leader sent.
    Transport(Code, String),
    /// On a stream of `ReportActorTypes`, the first message is not a report, or a report is incomplete.
    Invalid(&'static str),
    /// On a stream of `ReportActorTypes`, a later report changes the address, app id or namespace.
    Unexpected(&'static str),
    Refused(Refusal),
    /// The leader's state machine of the namespace ended the stream.
    Machine(EndReason),
}

/// The status for a stream of this protocol. For some endings, sidecars expect different texts from the scheduler than
/// from the placement service.
pub fn status_in(protocol: Protocol, ending: &Ending) -> Status {
    match ending {
        _ if protocol != Protocol::Rendezvous => status(ending),
        Ending::NotLeader { node } => {
            Status::failed_precondition(format!("scheduler {node:?} is not the placement leader"))
        }
        Ending::ShuttingDown | Ending::Stopped => Status::unavailable("placement is shutting down"),
        Ending::LostLeadership => Status::failed_precondition("scheduler lost placement leadership"),
        _ => status(ending),
    }
}

pub fn status(ending: &Ending) -> Status {
    match ending {
        Ending::NotLeader { node } => {
            Status::failed_precondition(format!("node id={node} is not a leader. Only the leader can serve requests"))
        }
        Ending::ShuttingDown => Status::unavailable("placement server is shutting down"),
        Ending::Stopped => Status::unknown("cancelling context, received signal terminated"),
        Ending::LostLeadership => Status::unknown("lost leadership"),
        Ending::HalfClosed => Status::unknown("EOF"),
        Ending::Silent => Status::deadline_exceeded("no status report received in time"),
        Ending::Overflow => Status::resource_exhausted("the client does not read its placement orders"),
        Ending::TooLarge(text) => Status::resource_exhausted(format!("status report is too large: {text}")),
        Ending::Failed => Status::internal("placement failed while it handled the stream"),
        Ending::Transport(code, text) => Status::new(*code, text.clone()),
        Ending::Invalid(text) => Status::invalid_argument(*text),
        Ending::Unexpected(text) => Status::unknown(*text),
        Ending::Refused(refusal) => Status::new(refusal_code(refusal), refusal.to_string()),
        Ending::Machine(reason) => machine(reason),
    }
}

/// The label `reason` of the metric for streams that are refused at their first message.
pub fn refusal_label(ending: &Ending) -> &'static str {
    match ending {
        Ending::Refused(Refusal::NoClientId | Refusal::ForeignAppId { .. } | Refusal::ForeignNamespace { .. }) => {
            "identity"
        }
        Ending::Refused(Refusal::VersionWithoutOperation | Refusal::Incomplete)
        | Ending::Invalid(_)
        | Ending::Unexpected(_) => "invalid",
        Ending::Refused(Refusal::ForeignEntity { .. }) => "reserved_type",
        Ending::Refused(Refusal::Excess(_)) | Ending::TooLarge(_) => "too_large",
        Ending::Silent => "silent",
        Ending::HalfClosed | Ending::Transport(..) => "closed",
        Ending::NotLeader { .. }
        | Ending::ShuttingDown
        | Ending::Stopped
        | Ending::LostLeadership
        | Ending::Overflow
        | Ending::Failed
        | Ending::Machine(_) => "other",
    }
}

fn refusal_code(refusal: &Refusal) -> Code {
    match refusal {
        Refusal::NoClientId => Code::Unauthenticated,
        Refusal::VersionWithoutOperation | Refusal::Incomplete => Code::InvalidArgument,
        Refusal::ForeignAppId { .. } | Refusal::ForeignNamespace { .. } | Refusal::ForeignEntity { .. } => {
            Code::PermissionDenied
        }
        Refusal::Excess(_) => Code::ResourceExhausted,
    }
}

fn machine(reason: &EndReason) -> Status {
    match reason {
        EndReason::DisseminationTimeout { limit, version, sidecar_version } => {
            let of = if sidecar_version.protocol() == Protocol::Rendezvous { "round" } else { "version" };
            let limit = GoDuration::from(*limit);
            Status::deadline_exceeded(format!("dissemination timeout after {limit} for {of} {version}"))
        }
        EndReason::OtherProtocol => Status::failed_precondition(
            "this namespace has no placement leader, because some of its sidecars use the placement address",
        ),
        EndReason::Superseded => Status::aborted("a newer stream of the same host was opened"),
        EndReason::NameTaken { name, by } => {
            Status::already_exists(format!("host name {name} belongs to a live stream of app ID {by}"))
        }
        EndReason::Excess(excess) => Status::resource_exhausted(format!("too many {excess}")),
        EndReason::UnlockOverdue { version } => {
            Status::deadline_exceeded(format!("no table within 14s of the lock of version {version}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::core::SidecarVersion;

    #[test]
    fn codes_and_texts_are_those_that_sidecars_know() {
        let refused = |r| Ending::Refused(r);
        let sidecar_version = SidecarVersion::V117;
        let timeout = |limit| Ending::Machine(EndReason::DisseminationTimeout { sidecar_version, limit, version: 1 });
        let table: [(Ending, Code, &str); 9] = [
            (
                Ending::NotLeader { node: "p1".into() },
                Code::FailedPrecondition,
                "node id=p1 is not a leader. Only the leader can serve requests",
            ),
            (Ending::ShuttingDown, Code::Unavailable, "placement server is shutting down"),
            (refused(Refusal::NoClientId), Code::Unauthenticated, "failed to get client ID from context"),
            (
                refused(Refusal::VersionWithoutOperation),
                Code::InvalidArgument,
                "both operation and version must be set or both must be unset",
            ),
            (refused(Refusal::Incomplete), Code::InvalidArgument, "host ID and namespace must be provided"),
            (timeout(Duration::from_secs(1)), Code::DeadlineExceeded, "dissemination timeout after 1s for version 1"),
            (
                timeout(Duration::from_millis(1500)),
                Code::DeadlineExceeded,
                "dissemination timeout after 1.5s for version 1",
            ),
            (Ending::HalfClosed, Code::Unknown, "EOF"),
            (Ending::LostLeadership, Code::Unknown, "lost leadership"),
        ];
        for (ending, code, text) in table {
            let status = status(&ending);
            assert_eq!((status.code(), status.message()), (code, text));
        }
    }
}

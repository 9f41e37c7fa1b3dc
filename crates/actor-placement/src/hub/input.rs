//! Inputs of the hub, the task that owns this replica's sidecar streams. They come from those streams, from the *links*
//! over which followers forward their streams to the leader, and from status requests.

use std::sync::Arc;

use proto::placement::absences::{AbsenceList, ListAbsences};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::Uplink;
use super::messages::{Announce, FollowerMessage, LeaderMessage, ToFollower};
use super::shutdown::Stage;
use crate::core::{Cut, Host, Message, Protocol, SidecarVersion, StreamId};
use crate::outbox::Outbox;
use crate::status::Ending;

#[derive(Debug)]
pub enum Input {
    /// A sidecar opened a stream, and its first message passed the checks.
    Opened {
        stream: StreamId,
        namespace: Arc<str>,
        host: Host,
        sidecar_version: SidecarVersion,
        outbox: Outbox,
    },
    /// A later message on a stream passed the checks.
    Received {
        stream: StreamId,
        message: Message,
    },
    /// The reader of the stream has stopped, for the reason in `ending`.
    Closed {
        stream: StreamId,
        ending: Ending,
    },
    /// Like `Closed`, but the connection broke or went silent, so the sidecar may still run actors.
    Cut {
        stream: StreamId,
        cut: Cut,
        ending: Ending,
    },
    FollowerConnected {
        /// Distinguishes this link from earlier ones of the same follower.
        link: u64,
        announce: Announce,
        to_follower: mpsc::Sender<Result<ToFollower, Status>>,
    },
    FollowerMessage {
        replica: u64,
        link: u64,
        message: FollowerMessage,
    },
    FollowerDisconnected {
        replica: u64,
        link: u64,
    },
    LeaderConnected(Uplink),
    LeaderMessage {
        link: u64,
        message: LeaderMessage,
    },
    LeaderDisconnected {
        link: u64,
    },
    /// Asks for the content of `/placement/state`. A follower answers `None`.
    Summarize(oneshot::Sender<Option<Vec<NamespaceSummary>>>),
    /// The operator asks which sidecars have lost their stream and not reconnected. Only a leader answers.
    ListAbsences(ListAbsences, oneshot::Sender<AbsenceList>),
    /// The shutdown of the process goes on to this stage.
    Enter(Stage),
}

/// One namespace, as `/placement/state` lists it.
#[derive(Clone, Debug)]
pub struct NamespaceSummary {
    pub namespace: Arc<str>,
    pub version: u64,
    pub protocol: Protocol,
    /// Each host with the version of its sidecar. The version is `None` for a host that has lost its stream and is
    /// still in the table.
    pub hosts: Vec<(Host, Option<SidecarVersion>)>,
}

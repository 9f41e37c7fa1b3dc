//! Inputs of the hub.

use std::sync::Arc;

use proto::placement::absences::{AbsenceList, ListAbsences};
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::Uplink;
use super::messages::{Announce, FollowerMessage, LeaderMessage, ToFollower};
use crate::core::{Cut, Host, Message, Protocol, SidecarVersion, StreamId};
use crate::outbox::Outbox;
use crate::status::Ending;

#[derive(Debug)]
pub enum Input {
    /// The first message of a stream was accepted.
    Opened {
        stream: StreamId,
        namespace: Arc<str>,
        host: Host,
        sidecar_version: SidecarVersion,
        outbox: Outbox,
    },
    /// A later message was accepted.
    Received {
        stream: StreamId,
        message: Message,
    },
    /// No more messages are read from the stream.
    Closed {
        stream: StreamId,
        ending: Ending,
    },
    /// The same, while the sidecar may still run actors.
    Cut {
        stream: StreamId,
        cut: Cut,
        ending: Ending,
    },
    FollowerConnected {
        /// Number of the link.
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
    /// The state endpoint asks for its content.
    Summarize(oneshot::Sender<Option<Vec<NamespaceSummary>>>),
    /// The operator asks which sidecars are absent. Only a leader answers.
    ListAbsences(ListAbsences, oneshot::Sender<AbsenceList>),
    /// The process stops. The hub accepts no more streams, and leadership is being handed over.
    Leave,
}

/// A namespace in the state endpoint.
#[derive(Clone, Debug)]
pub struct NamespaceSummary {
    pub namespace: Arc<str>,
    pub version: u64,
    pub protocol: Protocol,
    /// With the versions of their sidecars; `None` for held hosts.
    pub hosts: Vec<(Host, Option<SidecarVersion>)>,
}

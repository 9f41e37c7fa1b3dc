//! Inputs of the state machine.

use std::time::Duration;

use super::command::OrderId;
use super::failover::replica_streams::StreamState;
use super::sidecar::host::{Host, SidecarVersion};
use super::sidecar::message::Message;
use super::sidecar::stream::StreamId;

/// How a stream of a 1.19 sidecar, or a leased one, ended without its last word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The sidecar may not know yet: the connection was silent, or the replica ended the stream.
    Silent,
    /// The connection was closed. A sidecar does that before it ends its turns, if it is told of another leader.
    Broken,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// The first message of a stream was accepted.
    Opened { stream: StreamId, host: Host, sidecar_version: SidecarVersion },
    /// A later message was accepted.
    Received { stream: StreamId, message: Message },
    /// Replicas have put an order into the queues of these streams.
    Delivered { streams: Vec<StreamId>, order: OrderId },
    /// Orders still wait to be written to these streams, because the connections are slow.
    Unwritten { streams: Vec<StreamId> },
    /// The sidecar closed the stream (half-close, cancel or reset), sent a refused message, or did not read.
    Closed { stream: StreamId },
    /// The stream has ended, and its sidecar may still run actors.
    Cut { stream: StreamId, cut: Cut },
    /// A replica was lost with all its streams. The sidecars may still run.
    Lost { replica: u64 },
    /// Streams that a replica kept open while the leader changed, or while the replica could not reach the leader.
    Resumed { streams: Vec<StreamState> },
    /// Raft committed a record of the table of this version.
    Committed { version: u64 },
    /// This process did not run for a while, or its clock leapt. Deadlines that only this process measures are
    /// extended, so that hosts have their full time to end turns or to reconnect.
    Suspended { gap: Duration },
    /// Time passed. All earlier events must have been delivered before.
    Tick,
}

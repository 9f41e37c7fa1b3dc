//! Inputs of a namespace's state machine on the leader: what happened on the streams of sidecars, in Raft, and to the
//! clock. An *order* is a LOCK, UPDATE or UNLOCK that the leader sends to sidecars.

use std::time::Duration;

use super::command::OrderId;
use super::failover::replica_streams::StreamState;
use super::sidecar::host::{Host, SidecarVersion};
use super::sidecar::message::Message;
use super::sidecar::stream::StreamId;

/// How a stream ended if its sidecar did not close it cleanly, and so may still run actors.
///
/// This applies only to sidecars that notice a lost stream by themselves: those of the scheduler's protocol (daprd
/// 1.19), and those with a lease. The variant decides how long the host stays in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The sidecar may not have noticed the end yet: the connection went silent, or the replica ended the stream.
    Silent,
    /// The connection was closed, so the sidecar knows of the end, but may still be finishing its actor calls. For
    /// example, a sidecar that is told of another leader closes the connection first and drains afterwards.
    Broken,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// A sidecar opened a stream, and its first message passed the checks.
    Opened { stream: StreamId, host: Host, sidecar_version: SidecarVersion },
    /// A later message on a stream passed the checks: a report of actor types, or an acknowledgement.
    Received { stream: StreamId, message: Message },
    /// A replica has put an order into the send queues of these streams.
    Delivered { streams: Vec<StreamId>, order: OrderId },
    /// Orders are still in the send queues of these streams, because the connections are slow. Their acknowledgement
    /// timeouts start later.
    Unwritten { streams: Vec<StreamId> },
    /// The sidecar closed the stream (half-close, cancel or reset), sent a message that was refused, or stopped reading
    /// its orders. A silent connection is reported so too if [`Cut`] does not apply to its sidecar.
    Closed { stream: StreamId },
    /// The stream has ended, and its sidecar may still run actors.
    Cut { stream: StreamId, cut: Cut },
    /// A replica was lost with all its streams. The sidecars may still run.
    Lost { replica: u64 },
    /// Streams that a replica kept open while the leader changed, or while the replica could not reach the leader.
    Resumed { streams: Vec<StreamState> },
    /// Raft committed a record of the table of this version.
    Committed { version: u64 },
    /// This process did not run for `gap`, or its clock jumped forward. Deadlines that only this process measures are
    /// extended, so that hosts get their full time to finish actor calls or to reconnect.
    Suspended { gap: Duration },
    /// A deadline may have passed. The caller must deliver all earlier events first, so that acknowledgements that
    /// arrived in time count.
    Tick,
}

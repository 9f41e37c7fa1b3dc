//! State of one open stream.

use super::host::{Host, SidecarVersion};
use crate::core::moment::Moment;

/// Unique across replicas, also over changes of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Number of the replica that carries the stream.
    pub replica: u64,
    /// Counter of that replica.
    pub seq: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum Stage {
    /// Waits for a round or for the current table; was not sent anything yet.
    Queued,
    /// Has a table, or takes part in the round that sends the first one.
    Admitted,
}

/// Whether a 1.18 sidecar may have actor types that an earlier stream left blocked. Its first UPDATE on this stream
/// then names the types without hosts (docs/compatibility/placement.md#actor-types-that-stay-blocked).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum BlockedTypes {
    /// The sidecar got an UNLOCK on this stream, or has another version.
    None,
    Possible,
    /// This UPDATE was sent in the running round; the next acknowledgement is for it.
    ClearSent,
    /// It is acknowledged: the next UNLOCK releases everything.
    Cleared,
}

#[derive(Clone, Debug)]
pub(in crate::core) struct Stream {
    pub host: Host,
    pub sidecar_version: SidecarVersion,
    /// When the replica accepted the stream, by the clock of this machine.
    pub opened: Moment,
    pub stage: Stage,
    pub in_round: bool,
    /// Version of the last acknowledged LOCK.
    pub lock_acked: u64,
    /// Version of the LOCK for which no UNLOCK was sent yet.
    pub locked: Option<u64>,
    /// Version of the table with which the stream was last unlocked.
    pub table: Option<u64>,
    pub blocked_types: BlockedTypes,
    /// Version of a table that was sent to this stream outside a round. Acknowledgements of it are ignored.
    pub pushed_version: Option<u64>,
    /// Messages of an op-less client that arrived before the phase that they acknowledge.
    pub early_acks: u32,
}

impl Stream {
    pub fn new(host: Host, sidecar_version: SidecarVersion, opened: Moment) -> Self {
        // A client without API level is a test client of upstream, and expects what upstream sends.
        let is_v118 = sidecar_version == SidecarVersion::V118 && host.api_level > 0;
        Self {
            host,
            sidecar_version,
            opened,
            stage: Stage::Queued,
            in_round: false,
            lock_acked: 0,
            locked: None,
            table: None,
            blocked_types: if is_v118 { BlockedTypes::Possible } else { BlockedTypes::None },
            pushed_version: None,
            early_acks: 0,
        }
    }
}

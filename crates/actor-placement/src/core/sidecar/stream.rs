//! The leader's state for one open stream of a sidecar. Sidecars get each table of actor hosts in a *round* of the
//! orders LOCK, UPDATE and UNLOCK.

use std::sync::Arc;

use super::host::{Host, SidecarVersion};
use crate::core::moment::Moment;
use crate::core::table::Table;

/// Identifies a stream across all replicas. It stays the same when the leader changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// Number of the replica that the sidecar is connected to.
    pub replica: u64,
    /// Sequence number of the stream on that replica.
    pub seq: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum Stage {
    /// Waits for a round or for the current table. This leader has not sent it anything yet.
    Queued,
    /// Has a table, or takes part in the round that sends the first one.
    Admitted,
}

/// Whether a daprd 1.18 sidecar may have actor types that an earlier stream left blocked. If so, it gets an extra
/// UPDATE before its first table, which lists the types without hosts, so that the next UNLOCK releases all of them
/// (docs/compatibility/placement.md#actor-types-that-stay-blocked).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum BlockedTypes {
    /// No types are left blocked: the sidecar got an UNLOCK on this stream, or it is not daprd 1.18.
    None,
    /// Types may be blocked, and the extra UPDATE must still be sent.
    Possible,
    /// The extra UPDATE was sent in the running round. The next acknowledgement is for it, not for the table.
    ClearSent,
    /// The extra UPDATE was acknowledged, so the next UNLOCK releases all types.
    Cleared,
}

/// The oldest table by which a sidecar may still run actor calls.
#[derive(Clone, Debug)]
pub(in crate::core) enum Installed {
    /// The stream has never been unlocked, so its sidecar runs no actors.
    Nothing,
    /// The last table that the sidecar has acknowledged, or with which it was unlocked.
    Table(Arc<Table>),
    /// The stream was taken over after a failover, and may have missed the current table.
    Unknown,
}

#[derive(Clone, Debug)]
pub(in crate::core) struct Stream {
    pub host: Host,
    pub sidecar_version: SidecarVersion,
    /// When the replica accepted the stream, converted to the clock of this process.
    pub opened: Moment,
    pub stage: Stage,
    pub in_round: bool,
    /// Version of the last acknowledged LOCK.
    pub lock_acked: u64,
    /// Version of the LOCK for which no UNLOCK was sent yet.
    pub locked: Option<u64>,
    /// Version of the table with which the stream was last unlocked.
    pub table: Option<u64>,
    pub installed: Installed,
    pub blocked_types: BlockedTypes,
    /// Version of the round whose `Order::NewTypes` the sidecar has not acknowledged yet.
    pub new_types_sent: Option<u64>,
    /// Version of a table that was sent to this stream outside a round. Acknowledgements of it are ignored.
    pub pushed_version: Option<u64>,
    /// Number of acknowledgements that one of upstream's test clients sent ahead of their phases. Each counts for one
    /// later phase.
    pub early_acks: u32,
}

/// Whether a sidecar may be daprd 1.18, which blocks single actor types. Without mTLS, 1.18 counts as 1.17. A client
/// without API level is a test client of upstream, and expects what upstream sends.
pub(in crate::core) fn may_be_v118(host: &Host, sidecar_version: SidecarVersion) -> bool {
    matches!(sidecar_version, SidecarVersion::V117 | SidecarVersion::V118) && host.api_level > 0
}

impl Stream {
    pub fn new(host: Host, sidecar_version: SidecarVersion, opened: Moment) -> Self {
        let blocked_types =
            if may_be_v118(&host, sidecar_version) { BlockedTypes::Possible } else { BlockedTypes::None };
        Self {
            host,
            sidecar_version,
            opened,
            stage: Stage::Queued,
            in_round: false,
            lock_acked: 0,
            locked: None,
            table: None,
            installed: Installed::Nothing,
            blocked_types,
            new_types_sent: None,
            pushed_version: None,
            early_acks: 0,
        }
    }

    /// Whether the sidecar notices a silent connection, by pings or by a lease, and then stops its actors.
    pub fn notices_silence(&self) -> bool {
        self.sidecar_version == SidecarVersion::V119 || self.host.leased
    }
}

//! The orderly shutdown of a replica, in which the next leader learns of every stream that its sidecar has closed.
//!
//! A leader *holds* a host whose stream was lost because its replica failed: it keeps the host in the table for up to a
//! minute, because its sidecar may still run actors. A sidecar that stops together with its replica, as in the shutdown
//! of a node, must not make its actors wait so long.

use std::time::Duration;

use tokio::sync::oneshot;

/// How long a leader goes on sending tables in order to remove the hosts that are gone. Each *round* of LOCK, UPDATE
/// and UNLOCK needs milliseconds, unless a sidecar or a disk is slow.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a replica waits for a leader to confirm its report of closed streams. There may be no leader.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The stages of a replica's shutdown, in order; `Leaving` also follows `Reporting`. `_done` is dropped when the work
/// of its stage is complete, which wakes the caller that waits for it.
#[derive(Debug)]
pub enum Stage {
    Serving,
    /// A leader commits tables without the hosts that have left, because the next leader would not know that they left.
    Committing {
        _done: oneshot::Sender<()>,
    },
    /// The replica accepts no streams and starts no rounds, and leadership is being transferred.
    Leaving,
    /// The replica has ended its streams, and tells the leader which ones their sidecars had closed before. The hosts
    /// of the others are held, because their sidecars are still stopping their actors.
    Reporting {
        _done: oneshot::Sender<()>,
    },
}

impl Stage {
    pub(super) fn is_leaving(&self) -> bool {
        matches!(self, Self::Leaving | Self::Reporting { .. })
    }
}

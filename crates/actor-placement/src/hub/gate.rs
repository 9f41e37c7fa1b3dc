//! A switch for which sidecar protocols a replica may serve. The scheduler uses it to place no actors while a separate
//! placement service runs.

use tokio::sync::watch;

use crate::core::Protocol;

/// The protocols that may be served. When one is no longer allowed, its open streams are ended. The default allows
/// none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gate {
    /// Whether the placement service's protocol, `ReportDaprStatus`, is allowed.
    pub ring: bool,
    /// Whether the scheduler's protocol, `ReportActorTypes`, is allowed.
    pub rendezvous: bool,
}

impl Gate {
    /// A gate that never closes.
    pub fn always_open() -> watch::Receiver<Self> {
        watch::channel(Self { ring: true, rendezvous: true }).1
    }

    pub fn admits(self, protocol: Protocol) -> bool {
        if protocol == Protocol::Rendezvous { self.rendezvous } else { self.ring }
    }
}

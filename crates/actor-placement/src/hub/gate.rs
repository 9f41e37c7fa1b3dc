//! Which sidecars a replica may serve. The scheduler serves none while a placement service runs.

use tokio::sync::watch;

use crate::core::Protocol;

/// When a protocol is no longer allowed, its streams end. The default allows none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gate {
    pub ring: bool,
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

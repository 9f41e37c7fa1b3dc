//! When the peer of a connection last sent something.
//!
//! hyper ends the requests of a peer that answers no PINGs like those of one that hangs up. Only this time tells them
//! apart.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Clones share the time. It begins with their creation.
#[derive(Clone, Debug)]
pub struct LastRead(Arc<Mutex<Instant>>);

impl Default for LastRead {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }
}

impl LastRead {
    /// The peer has sent bytes, or has closed the connection.
    pub fn renew(&self) {
        *self.0.lock() = Instant::now();
    }

    /// How long the peer has been silent.
    pub fn elapsed(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

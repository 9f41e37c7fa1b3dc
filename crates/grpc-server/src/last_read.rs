//! When the peer of a connection last sent something.
//!
//! To a service, a peer that stops answering PINGs looks the same as one that closes the connection, because hyper ends
//! their requests in the same way. Only the time of the last read tells the two apart.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time of the last read on a connection, initially the time of creation. Clones share it.
#[derive(Clone, Debug)]
pub struct LastRead(Arc<Mutex<Instant>>);

impl Default for LastRead {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }
}

impl LastRead {
    /// Records that the peer has just sent bytes, or has closed the connection.
    pub fn renew(&self) {
        *self.0.lock() = Instant::now();
    }

    /// How long the peer has been silent.
    pub fn elapsed(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

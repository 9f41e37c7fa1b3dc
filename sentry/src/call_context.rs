//! What the server adds to each request for the service.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Time limit of a call, including retries. daprd calls five times and waits 3 s each time. Its next call follows the
/// answer at once, so an early `Unavailable` shortens the outage of the API server that a sidecar survives.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(2900);

#[derive(Debug, Clone, Copy)]
pub struct CallContext {
    /// Address of the client.
    pub address: IpAddr,
    pub deadline: Instant,
}

impl CallContext {
    /// For a call that begins now.
    pub fn new(address: IpAddr) -> Self {
        Self { address, deadline: Instant::now() + CALL_TIMEOUT }
    }
}

/// Whether the service got the request, which it sets itself. Requests that tonic cannot decode never reach it.
#[derive(Debug, Clone, Default)]
pub struct Delivered(Arc<AtomicBool>);

impl Delivered {
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

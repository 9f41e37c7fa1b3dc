//! The values that the gRPC server attaches to each request as extensions, for the handler of `SignCertificate`.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Deadline of a call, including sentry's internal retries. It is just below daprd's timeout of 3 s. daprd makes only
/// five attempts, and retries almost at once after an error. So answering `Unavailable` any earlier would shorten the
/// outage of the API server that a sidecar can survive.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(2900);

#[derive(Debug, Clone, Copy)]
pub struct CallContext {
    /// Address of the client.
    pub address: IpAddr,
    pub deadline: Instant,
}

impl CallContext {
    /// Creates the context of a call that begins now, with its deadline [`CALL_TIMEOUT`] from now.
    pub fn new(address: IpAddr) -> Self {
        Self { address, deadline: Instant::now() + CALL_TIMEOUT }
    }
}

/// A flag that the handler sets when it receives the request. The server uses it to count the requests that tonic could
/// not decode, which never reach the handler.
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

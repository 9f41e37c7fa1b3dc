//! The limits of a webhook server: connections, memory for request bodies, and timeouts for slow clients.

use std::time::Duration;

/// Limits of a server. [`Limits::new`] has defaults for all of them except the sizes of request bodies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of open connections. The API server opens one for each concurrent call, and each needs about
    /// 30 KiB.
    pub connections: usize,
    /// Maximum number of open connections from one IP address, unless it is that of a proxy in the server's own pod. An
    /// API server makes at most 600 concurrent calls by default.
    pub per_address: usize,
    /// Timeout of a TLS handshake, which normally takes milliseconds.
    pub handshake: Duration,
    /// Timeout for receiving the headers of a request, from its first byte.
    pub head: Duration,
    /// Timeout for receiving a request body, including any wait until it fits into [`Limits::bodies`].
    pub body_arrives: Duration,
    /// Timeout for the client to read a response.
    pub write: Duration,
    /// Idle timeout of a connection between requests. Must exceed the 90 s for which the API server keeps idle
    /// connections, because it does not retry a request that it has sent on a closed one.
    pub idle: Duration,
    /// Maximum size of one request body, in bytes.
    pub body: usize,
    /// Maximum total size of all request bodies in memory, in bytes. Must be at least twice [`Limits::body`], because
    /// one address gets only half. A request's bytes stay counted until its response is sent, so requests and responses
    /// together need at most about twice this much memory.
    pub bodies: usize,
}

impl Limits {
    /// The default limits, with the maximum size of one request body and of all together, in bytes.
    pub const fn new(body: usize, bodies: usize) -> Self {
        Self {
            connections: 1024,
            per_address: 768,
            handshake: Duration::from_secs(3),
            head: Duration::from_secs(5),
            body_arrives: Duration::from_secs(5),
            write: Duration::from_secs(10),
            idle: Duration::from_mins(2),
            body,
            bodies,
        }
    }
}

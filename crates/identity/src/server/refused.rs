//! Keeps refused connections open for a short time before closing them. A client that reconnects at once would
//! otherwise flood the server, and crowd out all other clients.

use std::io::ErrorKind;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Max number of refused connections that are kept open, further capped at a sixteenth of the open-file limit. Any
/// further ones are closed at once.
const CONNECTIONS: usize = 2048;
/// Bytes allowed for the TLS ClientHello of a refused client. Once it has sent this much, its connection is closed
/// without further delay.
const HELLO_BYTES: usize = 4096;

/// How long to delay a refusal: a random time between 1 and 2 s. The jitter keeps a crowd of refused clients from
/// retrying at the same moment.
pub fn refusal_delay() -> Duration {
    Duration::from_millis(rand::random_range(1000..2000))
}

pub fn open_file_limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// The refused connections that are kept open until their delay is over.
pub struct Refused {
    waiting: JoinSet<()>,
    limit: usize,
}

impl Refused {
    pub fn new() -> Self {
        Self { waiting: JoinSet::new(), limit: CONNECTIONS.min(open_file_limit() / 16) }
    }

    pub fn add(&mut self, tcp: TcpStream) {
        while self.waiting.try_join_next().is_some() {}
        if self.waiting.len() < self.limit {
            self.waiting.spawn(async move { _ = timeout(refusal_delay(), discard_hello(tcp)).await });
        }
    }
}

/// Reads and discards what the client sends, because the kernel would otherwise buffer all of it. Returns when the
/// client has closed the connection or has sent `HELLO_BYTES`.
async fn discard_hello(tcp: TcpStream) {
    let mut received = 0;
    while received < HELLO_BYTES && tcp.readable().await.is_ok() {
        match tcp.try_read(&mut [0; HELLO_BYTES]) {
            Ok(bytes @ 1..) => received += bytes,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            _ => return,
        }
    }
}

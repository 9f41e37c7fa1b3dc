//! Delays refusals. A client that tries again at once would otherwise flood the server, ahead of all others.

use std::io::ErrorKind;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Refused connections that stay open, with at most a sixteenth of the open files. Further ones are closed at once.
const CONNECTIONS: usize = 2048;
/// A client that sends more than its first message of TLS is closed at once.
const HELLO_BYTES: usize = 4096;

/// How long a client waits for a refusal. It varies, so that a crowd does not return at the same moment.
pub fn refusal_delay() -> Duration {
    Duration::from_millis(rand::random_range(1000..2000))
}

pub fn open_file_limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Connections that wait for their refusal.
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

/// Reads, because the kernel would otherwise keep all that the client sends.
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

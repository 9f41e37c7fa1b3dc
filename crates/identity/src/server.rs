//! Accepts connections for servers of tonic and hyper, with TLS or in plaintext.
//!
//! Handshakes run concurrently, each with a time limit. Their number is limited as well. At this limit, a new handshake
//! replaces one of the address with the most: the one that has waited longest for its client. So silent clients cannot
//! keep others out. A client may send only a limited number of bytes in its handshake. Failed handshakes are counted
//! and dropped; the stream of connections never ends. Dropping the listener closes the socket and aborts running
//! handshakes.

mod connection;
mod counters;
mod handshake;
mod listener;
mod refused;

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit, memory_limit};
use futures::FutureExt as _;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};
use tokio_stream::Stream;

pub use connection::Connection;
pub use counters::Counters;
pub use handshake::AcceptedConnection;
pub use listener::Listener;
use refused::open_file_limit;
pub use refused::refusal_delay;

/// Limits of concurrent handshakes. Ten thousand sidecars may reconnect at once, and a whole node may share an address.
const HANDSHAKES: Bounds = Bounds { total: 12_288, per_address: 1024 };
/// Memory of a handshake whose client sends all that it may, and then waits.
const HANDSHAKE_MEMORY: u64 = 64 << 10;
/// Handshakes take at most this part of the memory limit. A service has up to three ports with TLS.
const MEMORY_PART: u64 = 8;
/// Limit of connections that have sent nothing yet. Each needs about 1 KiB, so they need not displace handshakes.
/// They get at most a quarter of the open files.
const SILENT: usize = 8192;

/// The limits of handshakes for a container with this `memory_limit` in bytes. Clients need no certificate to begin one.
fn handshakes_within(memory_limit: Option<u64>) -> Bounds {
    let fitting = memory_limit.and_then(|limit| usize::try_from(limit / MEMORY_PART / HANDSHAKE_MEMORY).ok());
    Bounds { total: fitting.unwrap_or(usize::MAX).clamp(HANDSHAKES.per_address, HANDSHAKES.total), ..HANDSHAKES }
}

/// A listener that does the handshakes.
pub struct Incoming {
    listener: Listener,
    silent: Stage<AcceptedConnection>,
    handshakes: Stage<Connection>,
}

/// A limited number of tasks, each of which takes a connection one step further.
struct Stage<T> {
    tasks: JoinSet<Option<T>>,
    limiter: Limiter<Displaceable, AbortHandle>,
}

impl<T: 'static> Stage<T> {
    fn new(bounds: Bounds) -> Self {
        Self { tasks: JoinSet::new(), limiter: Limiter::new(bounds) }
    }

    fn admit(&self, accepted: &AcceptedConnection) -> Option<Arc<Permit<Displaceable, AbortHandle>>> {
        let newcomer = Newcomer { address: accepted.address(), amount: 1, activity: Displaceable::Always };
        let (permit, displaced) = self.limiter.admit(newcomer);
        // Counts the closed connections and, if it got no permit, the new one.
        for _closed in 0..displaced + u64::from(permit.is_none()) {
            if let Some(left_out) = accepted.counters.displaced.add() {
                tracing::warn!(remote = %accepted.remote, left_out, "too many TLS handshakes, closing some");
            }
        }
        permit.map(Arc::new)
    }

    /// The next connection that has passed this stage, if there is one by now.
    fn passed(&mut self, cx: &mut Context<'_>) -> Option<T> {
        while let Poll::Ready(Some(done)) = self.tasks.poll_join_next(cx) {
            match done {
                Ok(Some(passed)) => return Some(passed),
                Ok(None) => {}
                Err(error) if error.is_cancelled() => {}
                Err(error) => tracing::error!(%error, "task of a TLS handshake panicked"),
            }
        }
        None
    }
}

impl Incoming {
    /// `tls`: `None` accepts plaintext.
    pub fn new(listener: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        let total = SILENT.min(open_file_limit() / 4);
        let silent = Stage::new(Bounds { total, per_address: total });
        Self {
            listener: Listener::new(listener, tls),
            silent,
            handshakes: Stage::new(handshakes_within(memory_limit())),
        }
    }

    /// Limits concurrent handshakes. The default is 1,024 for one address, and 1,024 to 12,288 in total, depending on
    /// the memory limit of the container.
    #[must_use]
    pub fn handshakes(mut self, bounds: Bounds) -> Self {
        self.handshakes = Stage::new(bounds);
        self
    }

    /// Counters of this listener's handshakes, for metrics.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.listener.counters)
    }

    /// Time limit of a handshake; 20 s by default.
    #[must_use]
    pub fn handshake_limit(mut self, limit: Duration) -> Self {
        self.listener.handshake_limit = limit;
        self
    }

    /// Listens on `addr`. If `tls` is `None`, connections are in plaintext.
    pub async fn bind(addr: SocketAddr, tls: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        Ok(Self::new(TcpListener::bind(addr).await?, tls))
    }

    /// Address of the listener.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.tcp.local_addr()
    }

    /// Returns the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> Connection {
        self.accept_unless(|_| false).await
    }

    /// The same, but spends no handshake on a client whose address `is_refused` at the moment.
    pub async fn accept_unless(&mut self, is_refused: impl Fn(IpAddr) -> bool) -> Connection {
        poll_fn(|cx| self.poll_accept(cx, &is_refused)).await
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>, is_refused: &dyn Fn(IpAddr) -> bool) -> Poll<Connection> {
        loop {
            if let Some(connection) = self.handshakes.passed(cx) {
                return Poll::Ready(connection);
            }
            match self.silent.passed(cx) {
                Some(heard) if is_refused(heard.address()) => self.listener.refuse(heard),
                Some(heard) => self.start_handshake(heard),
                None => {
                    let accepted = ready!(self.listener.poll_accept(cx));
                    if accepted.tls.is_none() {
                        return Poll::Ready(Connection::plain(accepted.tcp, accepted.remote));
                    }
                    self.listen_to(accepted);
                }
            }
        }
    }

    fn listen_to(&mut self, accepted: AcceptedConnection) {
        let Some(permit) = self.silent.admit(&accepted) else { return self.listener.refuse(accepted) };
        let held = Arc::clone(&permit);
        permit.set_handle(self.silent.tasks.spawn(accepted.until_heard().inspect(|_| drop(held))));
    }

    fn start_handshake(&mut self, accepted: AcceptedConnection) {
        let Some(permit) = self.handshakes.admit(&accepted) else { return self.listener.refuse(accepted) };
        let held = Arc::clone(&permit);
        permit.set_handle(self.handshakes.tasks.spawn(accepted.handshake(move |activity| held.set_activity(activity))));
    }
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_accept(cx, &|_| false).map(|connection| Some(Ok(connection)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_fit_into_the_memory_limit() {
        let limits = [Some(64 << 20), Some(512 << 20), Some(2 << 30), Some(u64::MAX), None];
        assert_eq!(limits.map(|limit| handshakes_within(limit).total), [1024, 1024, 4096, 12_288, 12_288]);
    }
}

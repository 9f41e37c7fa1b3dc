//! Accepts connections for servers of tonic and hyper, with TLS or in plaintext.
//!
//! Handshakes run concurrently, each with a timeout and a limit on the bytes that the client may send. Their number is
//! limited too. At that limit, a new handshake displaces (aborts) one from the IP address that has the most, preferably
//! the one that has waited longest for its client. So silent clients cannot lock others out.
//!
//! Connections whose handshake fails are dropped; the stream of connections never ends. Dropping the listener closes
//! the socket and aborts the handshakes in flight.

mod bounds;
mod connection;
mod counters;
mod fair_queue;
mod handshake;
mod listener;
mod lobby;
mod refused;
mod threads;
mod turns;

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
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, JoinSet};
use tokio_stream::Stream;

use bounds::handshakes_within;
pub use connection::Connection;
pub use counters::Counters;
pub use handshake::AcceptedConnection;
pub use listener::Listener;
use refused::open_file_limit;
pub use refused::refusal_delay;
pub use threads::spawn_handshake_threads;

/// Max number of connections that have sent nothing yet, further capped at a quarter of the open-file limit. Each needs
/// only about 1 KiB, so they have a limit of their own and do not displace handshakes.
const SILENT: usize = 8192;

/// A listener that does the TLS handshakes itself, and yields connections that are ready for use.
pub struct Incoming {
    listener: Listener,
    /// Connections that wait for the client's first byte.
    silent: Stage<AcceptedConnection>,
    /// Connections whose TLS handshake is in flight.
    handshakes: Stage<Connection>,
    /// The runtime on which handshakes run. With `None`, it is that of the caller.
    threads: Option<&'static Handle>,
}

/// One stage of connection setup: waiting for the first byte, or the handshake. It runs one task per connection, and
/// limits their number.
struct Stage<T> {
    tasks: JoinSet<Option<T>>,
    limiter: Limiter<Displaceable, AbortHandle>,
}

impl<T: 'static> Stage<T> {
    fn new(bounds: Bounds) -> Self {
        Self { tasks: JoinSet::new(), limiter: Limiter::new(bounds) }
    }

    /// Reserves a slot in this stage, displacing another connection if necessary. `None` if there is no room.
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

    /// Returns the next connection that has completed this stage, or `None` if none is ready yet.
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
    /// Accepts connections from `listener`. If `tls` is `None`, they are in plaintext.
    pub fn new(listener: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        let total = SILENT.min(open_file_limit() / 4);
        let silent = Stage::new(Bounds { total, per_address: total });
        Self {
            listener: Listener::new(listener, tls),
            silent,
            handshakes: Stage::new(handshakes_within(memory_limit())),
            threads: None,
        }
    }

    /// Limits concurrent handshakes. The default is 1,024 for one address, and 1,024 to 12,288 in total, depending on
    /// the memory limit of the container.
    #[must_use]
    pub fn handshakes(mut self, bounds: Bounds) -> Self {
        self.handshakes = Stage::new(bounds);
        self
    }

    /// Runs the handshakes on the threads of [`spawn_handshake_threads`], if the process has them.
    #[must_use]
    pub fn on_handshake_threads(self) -> Self {
        Self { threads: threads::handle(), ..self }
    }

    /// Counters of this listener's handshakes, for metrics.
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.listener.counters)
    }

    /// Sets the timeout of a handshake, counted from the moment the connection is accepted. The default is 20 s. A
    /// client that sends nothing at all times out after a random 50 to 100 % of it.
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

    /// Like [`Self::accept`], but closes a TLS connection without a handshake if `is_refused` returns true for the
    /// client's address. Plaintext connections are not checked.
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

    /// Starts a task that waits for the client's first byte, or refuses the connection if there is no room.
    fn listen_to(&mut self, accepted: AcceptedConnection) {
        let Some(permit) = self.silent.admit(&accepted) else { return self.listener.refuse(accepted) };
        let held = Arc::clone(&permit);
        permit.set_handle(self.silent.tasks.spawn(accepted.until_heard().inspect(|_| drop(held))));
    }

    fn start_handshake(&mut self, accepted: AcceptedConnection) {
        let Some(permit) = self.handshakes.admit(&accepted) else { return self.listener.refuse(accepted) };
        let held = Arc::clone(&permit);
        let ticket = self.listener.lobby.ticket();
        let handshake = async move {
            drop(ticket);
            accepted.handshake(move |activity| held.set_activity(activity)).await
        };
        let _runtime = self.threads.map(Handle::enter);
        permit.set_handle(self.handshakes.tasks.spawn(handshake));
    }
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_accept(cx, &|_| false).map(|connection| Some(Ok(connection)))
    }
}

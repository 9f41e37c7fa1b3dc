//! Accepts connections for servers of tonic and hyper, with TLS or in plaintext.
//!
//! Handshakes run concurrently, each with a time limit. Their number is limited as well. At this limit, a new handshake
//! replaces one of the address with the most: the one that has waited longest for its client. So silent clients cannot
//! keep others out. A client may send only a limited number of bytes in its handshake. Failed handshakes are counted
//! and dropped; the stream of connections never ends. Dropping the listener closes the socket and aborts running
//! handshakes.

mod counters;
mod refused;

use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use client_limits::{Bounds, Displaceable, KeyedSemaphores, Limiter, Newcomer, Permit};
use futures::{FutureExt as _, pending, poll};
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Join, ReadBuf, Take, join};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{Instant, Sleep, sleep, timeout, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::Stream;
use tokio_util::either::Either;
use tonic::transport::server::Connected;

use crate::peer::Peer;
pub use counters::Counters;
pub use refused::refusal_delay;
use refused::{Refused, open_file_limit};

/// Time limit of a handshake. It normally takes milliseconds. If all sidecars reconnect at once, they wait for their
/// turn, and give up after 20 s.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that are read from a client during its handshake. Certificate and signature need about 3 KiB, but TLS allows
/// 64 KiB for each message, which would stay in memory until the message is complete. The limit leaves room for one TLS
/// record (16 KiB) of application data, because the client may send it right after its last handshake message.
const HANDSHAKE_BYTES: u64 = 34 << 10;
/// Limits of concurrent handshakes. Ten thousand sidecars may reconnect at once, and a whole node may share an address.
const HANDSHAKES: Bounds = Bounds { total: 12_288, per_address: 1024 };
/// Limit of connections that have sent nothing yet. Each needs about 1 KiB, so they need not displace handshakes.
/// They get at most a quarter of the open files.
const SILENT: usize = 8192;
/// Handshakes of one address that continue before other tasks run. With fewer, a crowd of honest clients would wait for
/// too long.
const CPU_PERMITS: usize = 16;
/// Pause after `accept` failed because there are no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An accepted connection after its handshake.
#[derive(Debug)]
pub struct Connection {
    io: Either<TcpStream, Box<TlsStream<Metered>>>,
    peer: Peer,
}

/// A TCP connection from which only a limited number of bytes can be read.
type Metered = Join<Take<OwnedReadHalf>, OwnedWriteHalf>;

impl Connection {
    fn plain(tcp: TcpStream, remote: SocketAddr) -> Self {
        Self { io: Either::Left(tcp), peer: Peer::anonymous(remote) }
    }

    /// The other end of the connection.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

/// A listener that leaves the handshake to the caller.
pub struct Listener {
    tcp: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    /// Limits how many handshakes of one address continue before other tasks run.
    cpu_permits: Arc<KeyedSemaphores<IpAddr>>,
    pause: Option<Pin<Box<Sleep>>>,
    refused: Refused,
    handshake_limit: Duration,
    counters: Arc<Counters>,
}

/// An accepted connection before its handshake.
pub struct AcceptedConnection {
    tcp: TcpStream,
    remote: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    cpu_permits: Arc<KeyedSemaphores<IpAddr>>,
    deadline: Instant,
    counters: Arc<Counters>,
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
        Self { listener: Listener::new(listener, tls), silent, handshakes: Stage::new(HANDSHAKES) }
    }

    /// Limits concurrent handshakes. The default is 12,288, and 1,024 for one address.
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

impl Listener {
    /// `tls`: `None` accepts plaintext.
    pub fn new(tcp: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        let (cpu_permits, counters) = (Arc::new(KeyedSemaphores::new(CPU_PERMITS)), Arc::default());
        Self {
            tcp,
            tls,
            cpu_permits,
            pause: None,
            refused: Refused::new(),
            handshake_limit: HANDSHAKE_TIMEOUT,
            counters,
        }
    }

    /// Returns the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> AcceptedConnection {
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    /// Closes a connection after [a delay](refusal_delay).
    pub fn refuse(&mut self, accepted: AcceptedConnection) {
        self.refused.add(accepted.tcp);
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<AcceptedConnection> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(cx));
                self.pause = None;
            }
            match ready!(self.tcp.poll_accept(cx)) {
                Ok((tcp, remote)) => {
                    if let Err(error) = tcp.set_nodelay(true) {
                        tracing::debug!(%error, %remote, "TCP_NODELAY cannot be set");
                    }
                    let (tls, cpu_permits, counters) =
                        (self.tls.clone(), Arc::clone(&self.cpu_permits), self.counters.clone());
                    return Poll::Ready(AcceptedConnection {
                        tcp,
                        remote,
                        tls,
                        cpu_permits,
                        deadline: Instant::now() + self.handshake_limit,
                        counters,
                    });
                }
                Err(error) => self.accept_failed(&error),
            }
        }
    }

    fn accept_failed(&mut self, error: &io::Error) {
        let connection_only = matches!(
            error.kind(),
            io::ErrorKind::ConnectionAborted
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionRefused
                | io::ErrorKind::Interrupted
        );
        if connection_only {
            tracing::debug!(%error, "connection ended before it was accepted");
        } else {
            tracing::warn!(%error, "accepting connections failed, trying again");
            // No event signals that a file descriptor is free again.
            self.pause = Some(Box::pin(sleep(ACCEPT_PAUSE)));
        }
    }
}

impl AcceptedConnection {
    /// Address of the peer.
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Address for limits. An IPv4 address is the same on an IPv6 socket.
    pub fn address(&self) -> IpAddr {
        self.remote.ip().to_canonical()
    }

    /// Waits for the client's first byte, for at least half the time limit of the handshake.
    async fn until_heard(self) -> Option<Self> {
        let under_way = self.counters.begin();
        // It varies, so that a crowd of silent clients does not return at the same moment.
        let limit = (self.deadline - Instant::now()).mul_f64(rand::random_range(0.5..1.0));
        let heard = timeout(limit, self.tcp.peek(&mut [0])).await;
        drop(under_way);
        heard.map_err(|_elapsed| self.counters.time_out(self.remote)).ok().map(|_| self)
    }

    /// Does the handshake within the listener's time limit. Returns `None` if it fails, after counting and logging
    /// that. Calls `tell` with [`Displaceable::ForFairness`] when the client begins to wait for the server, and with
    /// [`Displaceable::Always`] when it no longer does.
    pub async fn handshake(self, tell: impl Fn(Displaceable)) -> Option<Connection> {
        let cpu_permits = self.cpu_permits.of(self.address());
        let Self { tcp, remote, tls, deadline, counters, .. } = self;
        let Some(tls) = tls else { return Some(Connection::plain(tcp, remote)) };
        let _under_way = counters.begin();
        let (reader, writer) = tcp.into_split();
        match timeout_at(deadline, accept(join(reader.take(HANDSHAKE_BYTES), writer), tls, &cpu_permits, tell)).await {
            Ok(Ok(mut stream)) => {
                stream.get_mut().0.reader_mut().set_limit(u64::MAX);
                let certificates = stream.get_ref().1.peer_certificates();
                let peer = Peer::verified(remote, certificates.and_then(<[_]>::first));
                return Some(Connection { io: Either::Right(Box::new(stream)), peer });
            }
            // Probes connect and close at once, so this is logged at a low level.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                tracing::debug!(%error, %remote, "peer left during the TLS handshake, or sent too much");
            }
            Ok(Err(error)) => {
                if let Some(left_out) = counters.failed.add() {
                    tracing::info!(%error, %remote, left_out, "TLS handshake failed");
                } else {
                    tracing::debug!(%error, %remote, "TLS handshake failed");
                }
            }
            Err(_elapsed) => counters.time_out(remote),
        }
        None
    }
}

/// Does the server's part of a handshake.
///
/// Signatures take most of its CPU time: the server makes one, and checks those of the client's certificates. Only a
/// few handshakes of one address continue before other tasks run. So a flood of handshakes delays only its own address.
async fn accept(
    tcp: Metered,
    tls: Arc<ServerConfig>,
    cpu_permits: &Semaphore,
    tell: impl Fn(Displaceable),
) -> io::Result<TlsStream<Metered>> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), tcp).await?;
    let mut rest = pin!(async {
        // This signs before it returns, so it needs a permit, too.
        let signed = hello.into_stream(tls);
        signed.await
    });
    loop {
        tell(Displaceable::ForFairness);
        let cpu_permit = cpu_permits.acquire().await;
        yield_now().await;
        let polled = poll!(&mut rest);
        drop(cpu_permit);
        tell(Displaceable::Always);
        if let Poll::Ready(done) = polled {
            return done;
        }
        // The client's next message wakes this task.
        pending!();
    }
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_accept(cx, &|_| false).map(|connection| Some(Ok(connection)))
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

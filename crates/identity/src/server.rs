//! Accepts connections for servers of tonic and hyper, with TLS or in plaintext.
//!
//! Handshakes run concurrently, each with a time limit. Their number is limited as well. At this limit, a new handshake
//! replaces one of the address with the most: the one that has waited longest for its client. So silent clients cannot
//! keep others out. A client may send only a limited number of bytes in its handshake. Failed handshakes are counted
//! and dropped; the stream of connections never ends. Dropping the listener closes the socket and aborts running
//! handshakes.

mod counters;

use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use client_limits::{Bounds, Displaceable, KeyedSemaphores, Limiter, Newcomer};
use futures::{pending, poll};
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, Join, ReadBuf, Take, join};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{Sleep, sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::Stream;
use tokio_util::either::Either;
use tonic::transport::server::Connected;

use crate::peer::Peer;
pub use counters::Counters;

/// Time limit of a handshake. It normally takes milliseconds. If all sidecars reconnect at once, they wait for their
/// turn, and give up after 20 s.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(20);
/// Bytes that are read from a client during its handshake. Certificate and signature need about 3 KiB, but TLS allows
/// 64 KiB for each message, which would stay in memory until the message is complete. The limit leaves room for one TLS
/// record (16 KiB) of application data, because the client may send it right after its last handshake message.
const HANDSHAKE_BYTES: u64 = 34 << 10;
/// Limits of concurrent handshakes. Ten thousand sidecars may reconnect at once, and a whole node may share an address.
const HANDSHAKES: Bounds = Bounds { total: 12_288, per_address: 1024 };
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
    handshake_limit: Duration,
    counters: Arc<Counters>,
}

/// An accepted connection before its handshake.
pub struct AcceptedConnection {
    tcp: TcpStream,
    remote: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    cpu_permits: Arc<KeyedSemaphores<IpAddr>>,
    limit: Duration,
    counters: Arc<Counters>,
}

/// A listener that does the handshakes.
pub struct Incoming {
    listener: Listener,
    handshakes: JoinSet<Option<Connection>>,
    limiter: Limiter<Displaceable, AbortHandle>,
}

impl Incoming {
    /// `tls`: `None` accepts plaintext.
    pub fn new(listener: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        Self { listener: Listener::new(listener, tls), handshakes: JoinSet::new(), limiter: Limiter::new(HANDSHAKES) }
    }

    /// Limits concurrent handshakes. The default is 12,288, and 1,024 for one address.
    #[must_use]
    pub fn handshakes(mut self, bounds: Bounds) -> Self {
        self.limiter = Limiter::new(bounds);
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
        poll_fn(|cx| self.poll_accept(cx)).await
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Connection> {
        loop {
            if let Poll::Ready(Some(done)) = self.handshakes.poll_join_next(cx) {
                match done {
                    Ok(Some(connection)) => return Poll::Ready(connection),
                    Ok(None) => {}
                    Err(error) if error.is_cancelled() => {}
                    Err(error) => tracing::error!(%error, "task of a TLS handshake panicked"),
                }
                continue;
            }
            let accepted = ready!(self.listener.poll_accept(cx));
            if accepted.tls.is_none() {
                return Poll::Ready(Connection::plain(accepted.tcp, accepted.remote));
            }
            self.start_handshake(accepted);
        }
    }

    fn start_handshake(&mut self, accepted: AcceptedConnection) {
        let newcomer = Newcomer { address: accepted.address(), amount: 1, activity: Displaceable::Always };
        let (permit, displaced) = self.limiter.admit(newcomer);
        // Counts the closed handshakes and, if it got no permit, the new one.
        for _closed in 0..displaced + u64::from(permit.is_none()) {
            if let Some(left_out) = self.listener.counters.displaced.add() {
                tracing::warn!(remote = %accepted.remote, left_out, "too many TLS handshakes, closing some");
            }
        }
        let Some(permit) = permit.map(Arc::new) else { return };
        let held = Arc::clone(&permit);
        permit.set_handle(self.handshakes.spawn(accepted.handshake(move |activity| held.set_activity(activity))));
    }
}

impl Listener {
    /// `tls`: `None` accepts plaintext.
    pub fn new(tcp: TcpListener, tls: Option<Arc<ServerConfig>>) -> Self {
        let (cpu_permits, counters) = (Arc::new(KeyedSemaphores::new(CPU_PERMITS)), Arc::default());
        Self { tcp, tls, cpu_permits, pause: None, handshake_limit: HANDSHAKE_LIMIT, counters }
    }

    /// Returns the next connection. Cancel-safe.
    pub async fn accept(&mut self) -> AcceptedConnection {
        poll_fn(|cx| self.poll_accept(cx)).await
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
                        limit: self.handshake_limit,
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

    /// Does the handshake within the listener's time limit. Returns `None` if it fails, after counting and logging
    /// that. Calls `tell` with [`Displaceable::ForFairness`] when the client begins to wait for the server, and with
    /// [`Displaceable::Always`] when it no longer does.
    pub async fn handshake(self, tell: impl Fn(Displaceable)) -> Option<Connection> {
        let cpu_permits = self.cpu_permits.of(self.address());
        let Self { tcp, remote, tls, limit, counters, .. } = self;
        let Some(tls) = tls else { return Some(Connection::plain(tcp, remote)) };
        let _under_way = counters.begin();
        let (reader, writer) = tcp.into_split();
        match timeout(limit, accept(join(reader.take(HANDSHAKE_BYTES), writer), tls, &cpu_permits, tell)).await {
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
            Err(_elapsed) => {
                if let Some(left_out) = counters.timed_out.add() {
                    tracing::info!(%remote, left_out, "TLS handshake timed out");
                } else {
                    tracing::debug!(%remote, "TLS handshake timed out");
                }
            }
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
        self.poll_accept(cx).map(|connection| Some(Ok(connection)))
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

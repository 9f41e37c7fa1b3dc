//! The server's part of one TLS handshake, within limits of time, bytes and CPU.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use client_limits::Displaceable;
use futures::{pending, poll};
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncReadExt, join};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::connection::{Connection, Metered};
use super::counters::Counters;
use super::turns::Turns;

/// Max number of bytes that are read from a client during its handshake. Certificate and signature need about 3 KiB,
/// but TLS allows 64 KiB for each message, which would stay in memory until the message is complete. The limit leaves
/// room for one TLS record (16 KiB) of application data, because the client may send it right after its last handshake
/// message.
const HANDSHAKE_BYTES: u64 = 34 << 10;
/// Number of permits in each queue of [`Cpu`]: this many handshake steps may compute before other tasks get to run.
/// With a lower value, a crowd of honest clients would wait too long.
const AT_ONCE: usize = 8;

/// The queues of one listener for the steps of handshakes.
#[derive(Clone)]
pub(super) struct Cpu {
    /// For the first step, in which the server signs. The backlog of an overload is here.
    pub(super) new: Turns,
    /// For all further steps, so that a handshake whose signature is made does not wait behind that backlog.
    begun: Turns,
}

impl Cpu {
    pub(super) fn new() -> Self {
        Self { new: Turns::new(AT_ONCE), begun: Turns::new(AT_ONCE) }
    }
}

/// An accepted connection before its handshake.
pub struct AcceptedConnection {
    pub(super) tcp: TcpStream,
    pub(super) remote: SocketAddr,
    pub(super) tls: Option<Arc<ServerConfig>>,
    pub(super) cpu: Cpu,
    pub(super) deadline: Instant,
    pub(super) counters: Arc<Counters>,
}

impl AcceptedConnection {
    /// Address of the peer.
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// The client's IP address, as the key for per-address limits. An IPv4-mapped IPv6 address is converted to IPv4.
    pub fn address(&self) -> IpAddr {
        self.remote.ip().to_canonical()
    }

    /// Waits for the client's first byte, without consuming it. Returns `None` on a timeout, which comes after a random
    /// 50 to 100 % of the time that is left for the handshake.
    pub(super) async fn until_heard(self) -> Option<Self> {
        let in_flight = self.counters.begin();
        // The jitter keeps a crowd of silent clients from all reconnecting at the same moment.
        let limit = (self.deadline - Instant::now()).mul_f64(rand::random_range(0.5..1.0));
        let heard = timeout(limit, self.tcp.peek(&mut [0])).await;
        drop(in_flight);
        heard.map_err(|_elapsed| self.counters.time_out(self.remote)).ok().map(|_| self)
    }

    /// Does the handshake within the listener's timeout. After a failure, logs it and returns `None`.
    ///
    /// `tell` reports which side is waiting, so that a limiter can choose which handshake to abort. It is called with
    /// [`Displaceable::ForFairness`] when the client begins to wait for the server, and with [`Displaceable::Always`]
    /// when the server waits for the client again.
    pub async fn handshake(self, tell: impl Fn(Displaceable)) -> Option<Connection> {
        let address = self.address();
        let Self { tcp, remote, tls, cpu, deadline, counters } = self;
        let Some(tls) = tls else { return Some(Connection::plain(tcp, remote)) };
        let _in_flight = counters.begin();
        let (reader, writer) = tcp.into_split();
        let metered = join(reader.take(HANDSHAKE_BYTES), writer);
        match timeout_at(deadline, accept(metered, tls, (&cpu, address), tell)).await {
            Ok(Ok(mut stream)) => {
                stream.get_mut().0.reader_mut().set_limit(u64::MAX);
                return Some(Connection::with_tls(stream, remote));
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

/// Does the server's part of a handshake with a client at `address`.
///
/// Most of the CPU time goes into signatures: the server makes one, and verifies those of the client's certificates. So
/// before each step, the handshake waits for a permit (a *turn*) from `cpu` and yields to the runtime. Only a few
/// handshakes then run before other tasks do.
async fn accept(
    tcp: Metered,
    tls: Arc<ServerConfig>,
    (cpu, address): (&Cpu, IpAddr),
    tell: impl Fn(Displaceable),
) -> io::Result<TlsStream<Metered>> {
    let mut hello = LazyConfigAcceptor::new(Acceptor::default(), tcp).await?;
    tell(Displaceable::ForFairness);
    let first_turn = async {
        let turn = cpu.new.take(address).await;
        yield_now().await;
        turn
    };
    let mut turn = tokio::select! {
        biased;
        () = until_closed(hello.io.reader_mut().get_mut()) => return Err(io::ErrorKind::UnexpectedEof.into()),
        turn = first_turn => turn,
    };
    let mut rest = pin!(hello.into_stream(tls));
    loop {
        let polled = poll!(&mut rest);
        drop(turn);
        tell(Displaceable::Always);
        if let Poll::Ready(done) = polled {
            return done;
        }
        // The client's next message wakes this task.
        pending!();
        tell(Displaceable::ForFairness);
        turn = cpu.begun.take(address).await;
        yield_now().await;
    }
}

/// Returns when the client has closed the connection. Never returns if unread bytes hide that.
async fn until_closed(tcp: &mut OwnedReadHalf) {
    if matches!(tcp.peek(&mut [0]).await, Ok(1..)) {
        std::future::pending::<()>().await;
    }
}

//! Limits connections to the admin endpoints, which any pod can open. At the limit a new connection replaces one of
//! the address that has most, so that probes are always answered.

use std::future::Future as _;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::serve::Listener;
use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The kubelet needs one or two connections, and each metrics collector one.
const CONNECTIONS: Bounds = Bounds { total: 256, per_address: 64 };

/// A listener with limited connections.
pub(super) struct LimitedListener {
    tcp: TcpListener,
    limiter: Limiter<Displaceable, CancellationToken>,
}

/// An accepted connection. Reading fails once a new one has displaced it.
pub(super) struct Connection {
    tcp: TcpStream,
    /// Ready once a new connection has displaced this one.
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    /// The connection counts against the limits until this is dropped.
    _permit: Permit<Displaceable, CancellationToken>,
}

impl LimitedListener {
    pub(super) fn new(tcp: TcpListener) -> Self {
        Self { tcp, limiter: Limiter::new(CONNECTIONS) }
    }

    fn admit(&self, tcp: TcpStream, remote: SocketAddr) -> Option<Connection> {
        let newcomer = Newcomer { address: remote.ip().to_canonical(), amount: 1, activity: Displaceable::Always };
        let (permit, _displaced) = self.limiter.admit(newcomer);
        let (permit, stop) = (permit?, CancellationToken::new());
        permit.set_handle(stop.clone());
        Some(Connection { tcp, stop: Box::pin(stop.cancelled_owned()), _permit: permit })
    }
}

impl Listener for LimitedListener {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            // Axum's implementation retries after an error, with a pause.
            let (tcp, remote) = Listener::accept(&mut self.tcp).await;
            // Otherwise the end of a long answer may wait 40 ms for an acknowledgement.
            tcp.set_nodelay(true).ok();
            if let Some(connection) = self.admit(tcp, remote) {
                return (connection, remote);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.tcp).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn answers_do_not_wait_for_acknowledgements() {
        let tcp = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = tcp.local_addr().expect("it is bound");
        let mut listener = LimitedListener::new(tcp);
        let ((connection, _), _client) = tokio::join!(listener.accept(), TcpStream::connect(address));
        assert!(connection.tcp.nodelay().expect("it is open"));
    }
}

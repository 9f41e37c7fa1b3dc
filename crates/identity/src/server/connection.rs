//! An accepted connection after its handshake.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, Join, ReadBuf, Take};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::transport::server::Connected;

use crate::peer::Peer;

type Observer = Box<dyn FnOnce(&[u8]) + Send + Sync>;

/// A connection with TLS or in plaintext.
pub struct Connection {
    io: Either<TcpStream, Box<TlsStream<Metered>>>,
    peer: Peer,
    observer: Option<Observer>,
}

/// A TCP connection with a limit on the bytes that can be read. The limit applies during the TLS handshake, and is
/// lifted afterwards.
pub(super) type Metered = Join<Take<OwnedReadHalf>, OwnedWriteHalf>;

impl Connection {
    pub(super) fn with_tls(stream: TlsStream<Metered>, remote: SocketAddr) -> Self {
        let peer = Peer::verified(remote, stream.get_ref().1.peer_certificates().and_then(<[_]>::first));
        Self { io: Either::Right(Box::new(stream)), peer, observer: None }
    }

    pub(super) fn plain(tcp: TcpStream, remote: SocketAddr) -> Self {
        Self { io: Either::Left(tcp), peer: Peer::anonymous(remote), observer: None }
    }

    /// Shows `observer` the bytes that the first read returns.
    #[must_use]
    pub fn showing_first_read(self, observer: impl FnOnce(&[u8]) + Send + Sync + 'static) -> Self {
        Self { observer: Some(Box::new(observer)), ..self }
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

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buf))?;
        self.observer.take().into_iter().for_each(|observe| observe(&buf.filled()[before..]));
        Poll::Ready(Ok(()))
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

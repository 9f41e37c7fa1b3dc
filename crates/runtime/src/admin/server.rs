//! Serves the admin endpoints, which any pod can reach, in bounded memory.
//!
//! When a client address reaches its own limit, one of its connections is closed. At the total limit, a connection of
//! the address that uses the most is closed. So a flood from one client cannot lock out health probes and metrics
//! collectors. Like upstream, the server speaks only HTTP/1.1, because each HTTP/2 connection could carry hundreds of
//! requests.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::ConnectInfo;
use axum::serve::Listener;
use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustix::net::sockopt::{set_socket_recv_buffer_size, set_socket_send_buffer_size};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use crate::BoxError;

/// Limits on open connections. The kubelet needs one or two, and each metrics collector one.
const CONNECTIONS: Bounds = Bounds { total: 256, per_address: 64 };
/// Limits on the bytes of responses that clients have not read yet. A single larger response counts only as
/// `per_address` bytes.
const UNREAD: Bounds = Bounds { total: 32 << 20, per_address: 16 << 20 };
/// Maximum size of a request's headers, in bytes. No route reads a body.
const HEAD: usize = 32 << 10;
/// Size of a connection's receive buffer in the kernel. Linux doubles it.
const RECEIVE_BUFFER: usize = 32 << 10;
/// Size of a connection's send buffer in the kernel. A smaller one would hold only one packet of the loopback
/// interface, and each packet would wait 40 ms for its acknowledgement.
const SEND_BUFFER: usize = 48 << 10;
/// Time for open connections to finish after `stop`.
const GRACE: Duration = Duration::from_secs(5);

/// A limiter that evicts a connection by cancelling its token.
type Holders = Limiter<Displaceable, CancellationToken>;
type Held = Permit<Displaceable, CancellationToken>;

/// Serves `router` over plain HTTP. Its handlers can extract `ConnectInfo<IpAddr>`, the address of the client. After
/// `stop`, open connections have five seconds left.
pub async fn serve_http(mut listener: TcpListener, router: Router, stop: CancellationToken) -> Result<(), BoxError> {
    limit_socket_buffers(&listener)?;
    // Turns the handlers into routes now. Otherwise that would be done for each request.
    let router = router.with_state(());
    let (connections, unread, mut tasks) = (Holders::new(CONNECTIONS), Holders::new(UNREAD), JoinSet::new());
    loop {
        let (tcp, remote) = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(_ended) = tasks.join_next() => continue,
            // Axum's implementation retries after an error, with a pause.
            accepted = Listener::accept(&mut listener) => accepted,
        };
        let (address, close) = (remote.ip().to_canonical(), CancellationToken::new());
        let client = Client { address, close, router: router.clone(), unread: unread.clone() };
        if let Some(held) = client.hold(&connections, 1) {
            tasks.spawn(client.serve(tcp, held, stop.clone()));
        }
    }
    drop(listener);
    let _finished_in_time = timeout(GRACE, async { while tasks.join_next().await.is_some() {} }).await;
    Ok(())
}

struct Client {
    address: IpAddr,
    /// Cancelled when this connection is evicted to make room for another one.
    close: CancellationToken,
    router: Router,
    unread: Holders,
}

/// A response body that counts toward the `UNREAD` limit until hyper has written and dropped it.
struct Unread {
    body: Bytes,
    _held: Option<Held>,
}

impl AsRef<[u8]> for Unread {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Client {
    /// Reserves `amount` in `holders` for this connection, closing other connections if necessary. Returns `None` if no
    /// room can be made.
    fn hold(&self, holders: &Holders, amount: usize) -> Option<Held> {
        let held = holders.admit(Newcomer { address: self.address, amount, activity: Displaceable::Always }).0?;
        held.set_handle(self.close.clone());
        Some(held)
    }

    async fn serve(self, tcp: TcpStream, _held: Held, stop: CancellationToken) {
        // Otherwise the end of a long answer may wait 40 ms for an acknowledgement.
        tcp.set_nodelay(true).ok();
        let mut http = http1::Builder::new();
        // Without `writev`, hyper would copy each body and drop the original, so it would no longer count as unread.
        http.header_read_timeout(None).max_buf_size(HEAD).writev(true);
        let mut served = pin!(http.serve_connection(TokioIo::new(tcp), service_fn(|request| self.answer(request))));
        let until_end = async {
            if stop.run_until_cancelled(served.as_mut()).await.is_none() {
                served.as_mut().graceful_shutdown();
                served.await.ok();
            }
        };
        self.close.run_until_cancelled(until_end).await;
    }

    async fn answer(&self, mut request: Request<Incoming>) -> Result<Response<Full<Bytes>>, axum::Error> {
        request.extensions_mut().insert(ConnectInfo(self.address));
        let Ok(response) = self.router.clone().oneshot(request).await;
        let (head, body) = response.into_parts();
        let body = body.collect().await?.to_bytes();
        let held = (!body.is_empty()).then(|| self.hold(&self.unread, body.len().min(UNREAD.per_address))).flatten();
        Ok(Response::from_parts(head, Full::new(Bytes::from_owner(Unread { body, _held: held }))))
    }
}

/// Gives the connections of `listener` small buffers. The kernel would let those of a client that does not read grow to
/// several MiB, which count for the container's memory.
pub fn limit_socket_buffers(listener: &TcpListener) -> io::Result<()> {
    set_socket_send_buffer_size(listener, SEND_BUFFER)?;
    Ok(set_socket_recv_buffer_size(listener, RECEIVE_BUFFER)?)
}

#[cfg(test)]
mod tests {
    use rustix::net::sockopt::{socket_recv_buffer_size, socket_send_buffer_size};

    use super::*;

    #[tokio::test]
    async fn connections_inherit_the_small_buffers() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        limit_socket_buffers(&listener).unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (tcp, _) = listener.accept().await.unwrap();
        assert_eq!(socket_send_buffer_size(&tcp), Ok(2 * SEND_BUFFER));
        assert_eq!(socket_recv_buffer_size(&tcp), Ok(2 * RECEIVE_BUFFER));
    }
}

//! The server of the Raft port.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures::Stream;
use runtime::{BoxError, CancellationToken, admin};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::server::Connected;

/// Interval of HTTP/2 PINGs, which detect dead connections that were never closed.
const PING_INTERVAL: Duration = Duration::from_secs(2);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for open connections to close during shutdown.
const GRACE: Duration = Duration::from_secs(1);
/// Concurrent requests on one connection. Members need only a few, and tonic has no limit by default.
const STREAMS_PER_CONNECTION: u32 = 64;
/// The largest window of an HTTP/2 connection. h2 ends a connection with too many small unread frames for its window,
/// and a busy replica must not cause that. The windows of the streams still bound the unread bytes.
pub(super) const CONNECTION_WINDOW: u32 = i32::MAX.unsigned_abs();
/// Limits on reset streams, against clients that rapidly open and reset them. These are h2's defaults, which tonic
/// would otherwise disable.
const PENDING_RESETS: usize = 20;
const ERROR_RESETS: usize = 1024;

/// Maximum number of attempts to bind the address, the same as in upstream.
const BIND_TRIES: u32 = 240;
const BIND_WAIT_MS: std::ops::RangeInclusive<u64> = 250..=750;
/// The attempt after which a warning is logged, about 10 s after the first.
const BIND_IS_LATE: u32 = 20;

/// Listens on this member's address. Retries for about two minutes, because the machine may not have that address yet.
pub async fn bind(address: &str) -> Result<TcpListener, BoxError> {
    let mut tries = 0;
    loop {
        tries += 1;
        match listen(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) if tries == BIND_TRIES => {
                return Err(format!("cannot listen on raft address {address}: {error}").into());
            }
            Err(error) if tries == BIND_IS_LATE => {
                tracing::warn!(%error, address, "Raft address cannot be bound yet, trying again");
            }
            Err(error) => tracing::debug!(%error, address, "Raft address cannot be bound"),
        }
        let wait = rand_10::random_range(BIND_WAIT_MS);
        // Polls, because no event signals that the address has become available.
        tokio::time::sleep(Duration::from_millis(wait)).await;
    }
}

/// Makes one attempt to bind `address`. With a DNS name other than `localhost`, the member listens on all addresses,
/// because in a dual-stack cluster its own `/etc/hosts` and its peers' DNS may return different IP families.
async fn listen(address: &str) -> Result<TcpListener, BoxError> {
    let (host, port) = address.rsplit_once(':').ok_or("the port is missing")?;
    let is_literal = host == "localhost" || host.starts_with('[') || host.parse::<IpAddr>().is_ok();
    let listener = admin::listen(if is_literal { host } else { "" }, port.parse()?).await;
    listener.map_err(|error| runtime::error_chain(&error).into())
}

/// Serves `routes`, which are the Raft service and any further services of the application, until `stop` is cancelled.
/// Handlers find `stop` in the extensions of each request.
pub async fn serve<C>(
    routes: Routes,
    incoming: impl Stream<Item = io::Result<C>>,
    stop: CancellationToken,
) -> Result<(), BoxError>
where
    C: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
{
    let (graceful, for_streams) = (stop.clone(), stop.clone());
    let with_stop = move |mut request: tonic::Request<()>| {
        request.extensions_mut().insert(for_streams.clone());
        Ok(request)
    };
    let served = tonic::transport::Server::builder()
        .layer(InterceptorLayer::new(with_stop))
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS))
        .http2_max_local_error_reset_streams(Some(ERROR_RESETS))
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .serve_with_incoming_shutdown(routes, incoming, async move { graceful.cancelled().await });
    let overdue = async {
        stop.cancelled().await;
        // Ends the server if connections are still open after this time.
        tokio::time::sleep(GRACE).await;
    };
    tokio::select! {
        served = served => served.map_err(Into::into),
        () = overdue => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_member_with_a_name_listens_on_both_families() {
        // No IP address for Rust. The C library resolves it to 127.0.0.1 without DNS.
        let listener = bind("127.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        for host in ["127.0.0.1", "::1"] {
            TcpStream::connect((host, port)).await.expect(host);
        }
    }

    #[tokio::test]
    async fn a_member_with_an_ip_address_or_localhost_listens_only_there() {
        for address in ["127.0.0.1:0", "[::1]:0", "localhost:0"] {
            let listener = bind(address).await.expect("a free port");
            assert!(listener.local_addr().expect("bound").ip().is_loopback(), "{address}");
        }
    }
}

//! Graceful shutdown: a webhook server keeps serving until the Kubernetes API server has moved to other replicas.
//!
//! The API server sends requests to an endpoint until its removal has reached every node, and afterwards on open
//! connections. So a server that stops keeps running for some time, and answers with `Connection: close`, which moves
//! clients without losing requests. It stops after a period without requests, or at the latest after [`MAX_TIME`]. The
//! API server may still have connections that it has not used meanwhile, which [`close_idle`] ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{self, AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

/// Minimum time to keep serving after the shutdown has begun. Endpoints are usually updated within a second.
const MIN_TIME: Duration = Duration::from_secs(5);
/// After this long without a request, clients are assumed to have moved to other replicas.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// Maximum time to keep serving after the shutdown has begun. Together with the time that running requests then get, it
/// is below the 30 s after which Kubernetes kills a pod.
const MAX_TIME: Duration = Duration::from_secs(15);
/// Time for a client to close its side of an idle connection.
const LINGER: Duration = Duration::from_secs(2);
/// The response that [`close_idle`] sends, which makes the API server retry its request.
const RETRY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nretry-after: 0\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// Shutdown state of a server. Clones share it.
#[derive(Debug, Clone)]
pub struct GracefulShutdown {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    has_begun: AtomicBool,
    last_request: Mutex<Instant>,
}

impl Default for GracefulShutdown {
    fn default() -> Self {
        Self { inner: Arc::new(Inner { has_begun: AtomicBool::new(false), last_request: Mutex::new(Instant::now()) }) }
    }
}

impl GracefulShutdown {
    pub(crate) fn request_arrived(&self) {
        *self.inner.last_request.lock() = Instant::now();
    }

    /// Whether the shutdown has begun, so that responses must have `Connection: close`.
    pub(crate) fn has_begun(&self) -> bool {
        self.inner.has_begun.load(Ordering::Relaxed)
    }

    /// Starts the shutdown and waits until no request has arrived for 2 s. It waits at least 5 s and at most 15 s.
    pub async fn until_quiet(&self) {
        self.inner.has_begun.store(true, Ordering::Relaxed);
        let start = Instant::now();
        sleep(MIN_TIME).await;
        while start.elapsed() < MAX_TIME {
            let quiet = self.inner.last_request.lock().elapsed();
            if quiet >= QUIET_PERIOD {
                return;
            }
            sleep(QUIET_PERIOD.saturating_sub(quiet).min(MAX_TIME.saturating_sub(start.elapsed()))).await;
        }
    }
}

/// Closes an idle connection after sending a 503 with `Retry-After`, because a request may already be in flight on it.
///
/// The API server does not retry a request whose connection just ends, but it does after `Retry-After`. If it had sent
/// no request, it logs the unsolicited response and drops the connection.
pub(crate) async fn close_idle(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let closed = async {
        stream.write_all(RETRY).await?;
        stream.shutdown().await?;
        // Keep reading until the client closes. A closed socket would answer a request with a TCP reset, which the
        // client may see before the 503.
        io::copy(&mut stream, &mut io::sink()).await.map(drop)
    };
    timeout(LINGER, closed).await?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_server_stops_after_the_shortest_time() {
        let start = Instant::now();
        GracefulShutdown::default().until_quiet().await;
        assert_eq!(start.elapsed(), MIN_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_delay_the_end_up_to_a_limit() {
        let shutdown = GracefulShutdown::default();
        let start = Instant::now();
        let busy = async {
            loop {
                shutdown.request_arrived();
                sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            () = shutdown.until_quiet() => {}
            () = busy => {}
        }
        assert_eq!(start.elapsed(), MAX_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_stops_after_a_quiet_period() {
        let shutdown = GracefulShutdown::default();
        let start = Instant::now();
        let last = async {
            for pause in [4500, 1500] {
                sleep(Duration::from_millis(pause)).await;
                shutdown.request_arrived();
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = shutdown.until_quiet() => {}
            () = last => {}
        }
        assert_eq!(start.elapsed(), Duration::from_secs(8));
    }
}

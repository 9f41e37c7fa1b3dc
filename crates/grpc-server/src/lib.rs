//! A gRPC server with limits, for clients with or without certificates.
//!
//! hyper implements HTTP/2. This crate accepts connections, limits their number for each peer, sets the limits of hyper
//! and h2 explicitly, and reports to the service how each connection ended. During shutdown it closes the connections
//! one after the other, so that ten thousand sidecars do not reconnect at the same moment. The server of tonic does not
//! tell how a connection ended, and closes all of them at once.
//!
//! ```
//! use std::sync::Arc;
//!
//! use grpc_server::{Admission, Connection, RequestBody, Service};
//! use identity::{Peer, server::Incoming};
//! use runtime::{BoxError, CancellationToken};
//!
//! struct Nothing;
//!
//! impl Service for Nothing {
//!     type Connection = Self;
//!
//!     fn connect(&self, _peer: Peer, _stop: CancellationToken) -> Self {
//!         Self
//!     }
//! }
//!
//! impl Connection for Nothing {
//!     type Body = tonic::body::Body;
//!
//!     // A real service passes the request to a server that tonic has generated.
//!     async fn call(self: Arc<Self>, request: http::Request<RequestBody>) -> http::Response<Self::Body> {
//!         tonic::Status::unimplemented(request.uri().path()).into_http()
//!     }
//! }
//!
//! async fn serve(incoming: Incoming, stop: CancellationToken) -> Result<(), BoxError> {
//!     grpc_server::serve(incoming, Nothing, Admission::default().per_peer(4), stop).await
//! }
//! ```

mod admission;
mod anonymous;
mod arriving;
mod counters;
mod erased;
mod last_read;
mod metrics;
mod open;
mod ping_timer;
mod pool;
mod read_ahead;
mod service;
mod unfinished;
mod unknown;
mod write_timeout;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use identity::server::{Connection as Transport, Incoming};
use runtime::{BoxError, CancellationToken};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use admission::{Admitted, Limits};
use arriving::{ArrivingRequests, Reservation};
use erased::{ErasedConnection, refuse};
use ping_timer::PingTimer;
use read_ahead::ReadAhead;
use unfinished::UnfinishedRequests;
use write_timeout::WriteTimeout;

pub use admission::{Admission, CONNECTIONS};
pub use arriving::{PREFIX, announced_length};
pub use counters::Counters;
pub use last_read::LastRead;
pub use pool::{PerTenant, Tenant};
pub use service::{Connection, End, RequestBody, Service};
pub use unknown::UnknownMessages;

/// HTTP/2 flow-control window of a connection and of each stream: the bytes that hyper may buffer before the service
/// reads them. This is the minimum for a connection. A longer message arrives in parts, which [`arriving`] counts.
const WINDOW: u32 = 65_535;
/// The window of a connection on a server that takes bursts. h2 ends a connection whose unread frames, at 256 bytes
/// each, exceed half its window. The window of a stream holds 5,000 results of jobs, which count as 1.2 MiB.
const WINDOW_FOR_BURSTS: u32 = 4 << 20;
/// Maximum size of a request's headers, in bytes. Sidecars send a few hundred.
const HEADERS_LIMIT: u32 = 16 << 10;
/// Bytes that h2 buffers for a stream whose peer does not read.
const SEND_BUFFER: usize = 64 << 10;
/// Maximum number of streams that a peer has reset before the server accepted them. This is h2's default, which
/// prevents the "rapid reset" attack.
const PENDING_RESETS: usize = 20;
/// Number of streams that may be reset for protocol errors of the peer before the connection is closed. This is h2's
/// default.
const ERROR_RESETS: usize = 1024;
/// Maximum time over which the closing of all connections is spread during shutdown.
const SPREAD_LIMIT: Duration = Duration::from_secs(2);
/// Maximum delay between closing one connection and the next during shutdown.
const SPREAD_STEP: Duration = Duration::from_millis(1);
/// Time that running calls get to finish during shutdown, or after their connection was evicted for a newer one.
const GRACE: Duration = Duration::from_secs(5);
/// A connection counts as idle after this long without a call or stream. A client that still needs it has sent its next
/// request by then.
const IDLE: Duration = Duration::from_secs(2);

/// Serves until `stop`. Running calls then have 5 s to finish.
pub async fn serve<S: Service>(
    mut incoming: Incoming,
    service: S,
    admission: Admission,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let mut connections = JoinSet::new();
    // Weak references to the tokens that close the connections. Each connection owns its token.
    let mut stops = Vec::new();
    loop {
        let transport = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            // Ended connections are collected first, because in a flood there is always a new one to accept.
            Some(_ended) = connections.join_next() => {
                if stops.len() > 2 * connections.len() {
                    stops.retain(|stop: &Weak<CancellationToken>| stop.strong_count() > 0);
                }
                continue;
            }
            transport = incoming.accept_unless(|address| admission.refuses(address)) => transport,
        };
        if !service.admits(transport.peer()) {
            continue;
        }
        let Some(admitted) = admission.admit(transport.peer()) else {
            continue;
        };
        let stop = Arc::new(CancellationToken::new());
        stops.push(Arc::downgrade(&stop));
        let connection = Arc::new(service.connect(transport.peer().clone(), (*stop).clone()));
        let accepted = Accepted {
            admitted,
            limits: admission.limits(),
            arriving: Arc::new(admission.arriving_of(transport.peer())),
            unfinished: Arc::new(admission.unfinished_of(transport.peer())),
            stop,
        };
        start(&mut connections, transport, connection, accepted);
    }
    drop(incoming);
    let ending = async {
        close_one_by_one(&stops).await;
        while connections.join_next().await.is_some() {}
    };
    let _finished_in_time = tokio::time::timeout(GRACE, ending).await;
    Ok(())
}

/// Closes the connections one after another, evenly spaced. The spacing may be below the timer's resolution of 1 ms, so
/// this sleeps until absolute deadlines, some of which have already passed.
async fn close_one_by_one(stops: &[Weak<CancellationToken>]) {
    let open: Vec<_> = stops.iter().filter_map(Weak::upgrade).collect();
    let (begun, count) = (Instant::now(), u32::try_from(open.len()).unwrap_or(u32::MAX).max(1));
    let step = SPREAD_STEP.min(SPREAD_LIMIT / count);
    for (position, stop) in (1..).zip(open) {
        stop.cancel();
        sleep_until(begun + step * position).await;
    }
}

/// What the task of a connection needs besides the connection.
struct Accepted {
    admitted: Admitted,
    limits: Limits,
    arriving: Arc<ArrivingRequests>,
    unfinished: Arc<UnfinishedRequests>,
    stop: Arc<CancellationToken>,
}

/// Spawns the task of a connection. It is not generic, so that [`run`] is compiled in this crate and not in each
/// service.
fn start(
    connections: &mut JoinSet<()>,
    transport: Transport,
    connection: Arc<dyn ErasedConnection>,
    accepted: Accepted,
) {
    connections.spawn(run(transport, connection, accepted));
}

async fn run(transport: Transport, connection: Arc<dyn ErasedConnection>, accepted: Accepted) {
    let Accepted { admitted, limits, arriving, unfinished, .. } = &accepted;
    let has_called = AtomicBool::new(false);
    let service = service_fn(|request: http::Request<_>| {
        has_called.store(true, Ordering::Relaxed);
        let unfinished = match unfinished.begin() {
            Ok(unfinished) => unfinished,
            Err(status) => return refuse(status),
        };
        let request = if limits.bursting.contains(&request.uri().path()) {
            arriving.count(request.map(|body| ReadAhead::start(body, Reservation::new(Arc::clone(arriving)))))
        } else {
            arriving.count(request)
        };
        Arc::clone(&connection).answer(request, unfinished, admitted.call())
    });
    let remote = transport.peer().remote_addr();
    let write_limit = limits.keepalive_interval + limits.keepalive_timeout;
    let io = TokioIo::new(WriteTimeout::new(transport, write_limit, connection.last_read()));
    // The end of this block drops the connection, so that it sends nothing after `ended`.
    let end = {
        let mut serving = pin!(builder(limits).serve_connection(io, service));
        let unneeded = until_unneeded(&accepted, &has_called).map(|()| None).boxed();
        let cut_off = until_cut_off(&accepted, &*connection, &has_called).map(Some).boxed();
        // `FuturesUnordered` polls these only when they are woken, and not on each PING and message.
        let mut reasons = FuturesUnordered::from_iter([unneeded, cut_off]);
        loop {
            tokio::select! {
                biased;
                served = &mut serving => break match served {
                    Ok(()) => End::InOrder,
                    Err(error) => {
                        arriving.counters().note_break(&error, remote);
                        End::Broken
                    }
                },
                Some(reason) = reasons.next() => match reason {
                    Some(end) => break end,
                    None => serving.as_mut().graceful_shutdown(),
                },
            }
        }
    };
    connection.ended(end);
}

/// Returns when the connection must close at once.
async fn until_cut_off(accepted: &Accepted, connection: &dyn ErasedConnection, has_called: &AtomicBool) -> End {
    let Accepted { admitted, limits, .. } = accepted;
    tokio::select! {
        biased;
        () = admitted.displaced() => End::Broken,
        () = connection.given_up() => End::Broken,
        // An evicted connection gets a deadline, because a client can delay a graceful shutdown forever.
        () = admitted.has_given_way().then(|()| sleep(GRACE)) => End::Broken,
        // Without this timeout, peers that never send a request would occupy connection slots forever.
        false = sleep(limits.first_request).map(|()| has_called.load(Ordering::Relaxed)) => {
            tracing::debug!("connection closed: no request came");
            End::InOrder
        }
    }
}

/// Returns when the connection should shut down gracefully, so that a request in flight is still answered: the server
/// stops, the connection is evicted, or it is idle and the service closes idle connections.
async fn until_unneeded(accepted: &Accepted, has_called: &AtomicBool) {
    let Accepted { admitted, limits, unfinished, stop, .. } = accepted;
    let is_done = async {
        loop {
            unfinished.until_none_for(IDLE).await;
            admitted.set_idle(true);
            if limits.closes_idle && has_called.load(Ordering::Relaxed) {
                return;
            }
            unfinished.until_next().await;
            admitted.set_idle(false);
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => {}
        () = admitted.has_given_way() => {}
        () = is_done => {}
    }
}

fn builder(limits: &Limits) -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(PingTimer)
        .keep_alive_interval(limits.keepalive_interval)
        .keep_alive_timeout(limits.keepalive_timeout)
        .initial_connection_window_size(if limits.bursting.is_empty() { WINDOW } else { WINDOW_FOR_BURSTS })
        .initial_stream_window_size(WINDOW)
        .max_concurrent_streams(limits.streams)
        .max_header_list_size(HEADERS_LIMIT)
        .max_send_buf_size(SEND_BUFFER)
        .max_pending_accept_reset_streams(PENDING_RESETS)
        .max_local_error_reset_streams(ERROR_RESETS)
        // gRPC does not use it, and h2 would remember the last sixty dates of each connection in 9 KiB.
        .auto_date_header(false);
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connections_end_one_after_another_within_the_limit_however_many_there_are() {
        for (count, expected) in [(100, Duration::from_millis(100)), (10_000, SPREAD_LIMIT)] {
            let open: Vec<_> = (0..count).map(|_| Arc::new(CancellationToken::new())).collect();
            let stops: Vec<_> = open.iter().map(Arc::downgrade).collect();
            let begun = Instant::now();
            close_one_by_one(&stops).await;
            let took = begun.elapsed();
            assert!(open.iter().all(|stop| stop.is_cancelled()));
            assert!(took.abs_diff(expected) < Duration::from_millis(10), "{count}: {took:?}");
        }
    }
}

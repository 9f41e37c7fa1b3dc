//! The server's accept loop and connection tasks: they serve HTTP requests within the [`Limits`], and close connections
//! whose clients are too slow.
//!
//! One task accepts connections. Each connection has its own task.

use std::future::Future;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::ConnectInfo;
use axum::{BoxError, Router};
use client_limits::{Bounds, Displaceable, Newcomer};
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use identity::server::{AcceptedConnection, Listener, refusal_delay};
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout, timeout_at};
use tokio_util::io::InspectReader;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use crate::body::Reader;
use crate::budget::Budget;
use crate::connection::{Connection, Connections};
use crate::deadline::Deadline;
use crate::graceful_shutdown::close_idle;
use crate::phase::Phase;
use crate::reply::{ResponseBody, RunningRequest, text};
use crate::{Counters, GracefulShutdown, Limits};

/// Interval of the check for connections that have exceeded a timeout.
const SWEEP: Duration = Duration::from_secs(1);
/// Maximum buffer size of a connection, in bytes. The API server's request headers need less than 2 KiB.
const BUFFER: usize = 16 << 10;
/// Time for running requests to finish after the server has stopped.
const DRAIN: Duration = Duration::from_secs(5);

/// Serves an axum router. Handlers can extract the client's address as `ConnectInfo<IpAddr>`. A handler's future is
/// dropped at the request's deadline, or when the client closes the connection.
pub struct Server {
    shared: Arc<Shared>,
}

struct Shared {
    router: Router,
    limits: Limits,
    counters: Counters,
    shutdown: GracefulShutdown,
    budget: Budget,
    connections: Connections,
}

impl Server {
    /// Creates a server with these limits.
    pub fn new(router: Router, limits: Limits, counters: Counters) -> Self {
        let budget = Budget::new(limits.bodies, counters.displaced.clone());
        let connections = Connections::new(Bounds { total: limits.connections, per_address: limits.per_address });
        let shutdown = GracefulShutdown::default();
        // Turns the handlers into routes now. Otherwise that would be done for each request.
        let router = router.with_state(());
        Self { shared: Arc::new(Shared { router, limits, counters, shutdown, budget, connections }) }
    }

    /// The graceful shutdown of this server, which [`GracefulShutdown::until_quiet`] starts.
    pub fn graceful_shutdown(&self) -> GracefulShutdown {
        self.shared.shutdown.clone()
    }

    /// Runs until `stop` completes. Then closes idle connections, and gives running requests 5 s to finish. Without
    /// `tls` it serves plain HTTP.
    pub async fn serve(self, listener: TcpListener, tls: Option<Arc<ServerConfig>>, stop: impl Future<Output = ()>) {
        let mut listener = Listener::new(listener, tls);
        let mut tasks = JoinSet::new();
        let drain = CancellationToken::new();
        let mut sweep = interval(SWEEP);
        sweep.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut stop = pin!(stop);
        loop {
            tokio::select! {
                biased;
                () = &mut stop => break,
                Some(ended) = tasks.join_next() => log_panic(ended),
                _ = sweep.tick(), if !tasks.is_empty() => self.close_overdue(),
                accepted = listener.accept() => self.accept(accepted, &mut listener, &mut tasks, &drain),
            }
        }
        drop(listener);
        drain.cancel();
        let drained = async {
            while let Some(ended) = tasks.join_next().await {
                log_panic(ended);
            }
        };
        if timeout(DRAIN, drained).await.is_err() {
            tracing::warn!(open = tasks.len(), "webhook requests did not finish in time, aborting them");
        }
    }

    fn accept(
        &self,
        accepted: AcceptedConnection,
        listener: &mut Listener,
        tasks: &mut JoinSet<()>,
        drain: &CancellationToken,
    ) {
        let Shared { connections, counters, .. } = &*self.shared;
        let address = accepted.address();
        // Delay the handshake if this address is at its connection limit. Otherwise its clients, if they reconnect at
        // once, would evict each other in a tight loop.
        let delay = connections.is_at_limit(address).then(refusal_delay);
        let activity = Phase::Handshake(if delay.is_some() { Displaceable::ForFairness } else { Displaceable::Always });
        let (permit, displaced) = connections.admit(Newcomer { address, amount: 1, activity });
        counters.displaced.inc_by(displaced);
        let Some(permit) = permit else {
            counters.refused.inc();
            return listener.refuse(accepted);
        };
        let connection = Connection::new(permit, counters.clone());
        let client = Client {
            shared: Arc::clone(&self.shared),
            address,
            connection: connection.clone(),
            is_closing: false.into(),
        };
        connection.served_by(tasks.spawn(client.serve(accepted, delay, drain.clone())));
    }

    fn close_overdue(&self) {
        let Shared { connections, counters, limits, .. } = &*self.shared;
        counters.overdue.inc_by(connections.end_overdue(|phase| limits.of(phase)));
    }
}

/// Logs a connection task that panicked. A task that was aborted, to make room or because its client was slow, is not
/// an error.
fn log_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "task of a webhook connection panicked");
    }
}

struct Client {
    shared: Arc<Shared>,
    address: IpAddr,
    connection: Connection,
    /// Whether a response had `Connection: close`, so that no further request follows. The end of that response may not
    /// have been sent yet.
    is_closing: AtomicBool,
}

impl Client {
    async fn serve(self, accepted: AcceptedConnection, delay: Option<Duration>, drain: CancellationToken) {
        let connected_at = Instant::now();
        if let Some(delay) = delay {
            drain.run_until_cancelled(sleep(delay)).await;
            self.connection.enter(Phase::Handshake(Displaceable::Always));
        }
        let handshake = accepted.handshake(|displaceable| self.connection.enter(Phase::Handshake(displaceable)));
        // Boxed, because otherwise the connection would keep the handshake's 11 KiB until it is closed.
        let Some(Some(mut stream)) = drain.run_until_cancelled(Box::pin(handshake)).await else { return };
        self.connection.enter(Phase::Idle);
        // The API server's timeout includes the TLS handshake, so the first request's deadline is moved earlier by that
        // time.
        let handshake_time = Mutex::new(connected_at.elapsed());
        let connection = self.connection.clone();
        let io = TokioIo::new(InspectReader::new(&mut stream, move |bytes: &[u8]| connection.received(bytes)));
        let service = service_fn(|request| {
            let start = self.connection.head_read() - std::mem::take(&mut *handshake_time.lock());
            self.answer(request, start)
        });
        let mut http = http1::Builder::new();
        // `close_overdue` closes slow connections. hyper's timer would close idle ones too.
        http.header_read_timeout(None).max_buf_size(BUFFER);
        let mut served = http.serve_connection(io, service);
        let ended: Result<(), BoxError> = match drain.run_until_cancelled(&mut served).await {
            Some(ended) => ended.map_err(Into::into),
            None if self.has_missed_the_shutdown() => {
                drop(served);
                close_idle(&mut stream).await.map_err(Into::into)
            }
            None => {
                Pin::new(&mut served).graceful_shutdown();
                (&mut served).await.map_err(Into::into)
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "webhook connection ended");
        }
    }

    /// Whether a graceful shutdown has begun, but this idle connection never got a response with `Connection: close`.
    /// Its client may thus still send a request on it.
    fn has_missed_the_shutdown(&self) -> bool {
        self.shared.shutdown.has_begun() && self.connection.is_idle() && !self.is_closing.load(Ordering::Relaxed)
    }

    async fn answer(
        &self,
        mut request: Request<Incoming>,
        start: Instant,
    ) -> Result<Response<ResponseBody>, axum::Error> {
        let Shared { router, limits, counters, shutdown, budget, .. } = &*self.shared;
        shutdown.request_arrived();
        let running = RunningRequest::new(self.connection.clone(), counters.clone());
        let deadline = Deadline::of(request.uri().query(), start);
        let reservation = Arc::new(OnceLock::new());
        let reader = Reader {
            address: self.address,
            limits: *limits,
            budget: budget.clone(),
            counters: counters.clone(),
            connection: self.connection.clone(),
            decide_by: deadline.decide_by,
            reservation: Arc::clone(&reservation),
        };
        request.extensions_mut().insert(ConnectInfo(self.address));
        let routed = router.clone().oneshot(request.map(|body| reader.limit(body)));
        let Ok(response) = timeout_at(deadline.cut_off, routed).await.unwrap_or_else(|_elapsed| {
            counters.late.inc();
            Ok(text(StatusCode::GATEWAY_TIMEOUT, "no answer within the time the request allows"))
        });
        let (mut head, body) = response.into_parts();
        if shutdown.has_begun() {
            self.is_closing.store(true, Ordering::Relaxed);
            head.headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        self.connection.enter(Phase::Write);
        let body = ResponseBody::new(body.collect().await?.to_bytes(), reservation.get().cloned(), running);
        Ok(Response::from_parts(head, body))
    }
}

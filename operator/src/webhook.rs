//! The operator's HTTPS server for webhooks: the conversion webhook for Subscriptions, and the validating webhooks of
//! [`advice`]. They are meant for the API server, but every pod can reach them.
//!
//! Every replica serves them, with the operator's certificate from sentry. Subscriptions that are converted only in
//! part are logged and counted.

pub mod advice;
pub mod crd;
pub mod metrics;
pub mod registration;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, post};
use client_limits::{Bounds, FairSemaphore};
use http::{StatusCode, header};
use runtime::admin::limit_socket_buffers;
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;
use webhook_server::{BodyError, Limits, Server, not_found, read_body, text};

use self::advice::Advisor;
use self::metrics::WebhookMetrics;
use crate::core::conversion::{self, Answer, NoReview, PartialConversion};

/// Max size of one request's body, in bytes. The API server sends all objects of a list in one `ConversionReview`. A
/// single object always fits, because the API server stores none above 3 MiB.
const BODY_LIMIT: usize = 16 << 20;
/// Max total bytes of the bodies of all requests in flight. Their answers take up to three times as much.
const BODIES_LIMIT: usize = 64 << 20;
/// Timeout for reading a request's body, and for writing its answer. A long list needs time to pass the socket's small
/// buffers. The API server waits 30 s in total.
const TRANSFER: Duration = Duration::from_secs(20);
/// Requests of up to this many bytes take well under a millisecond to convert, so that is done directly on the async
/// worker.
const CONVERTED_IN_PLACE: usize = 64 << 10;

/// Serves the webhooks. After `stop`, it keeps answering while clients move to other replicas, and then closes.
pub async fn serve(
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    metrics: WebhookMetrics,
    advisor: Advisor,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let counters = metrics.server.clone();
    let router = Router::new()
        .route("/convert", post(convert).with_state(Arc::new(Conversions::new(metrics))))
        .route("/{topic}/{*token}", any(advice::answer).with_state(Arc::new(advisor)))
        .fallback(not_found);
    limit_socket_buffers(&listener)?;
    let limits = Limits { body_arrives: TRANSFER, write: TRANSFER, ..Limits::new(BODY_LIMIT, BODIES_LIMIT) };
    let server = Server::new(router, limits, counters);
    let shutdown = server.graceful_shutdown();
    let quiet = async {
        stop.cancelled().await;
        shutdown.until_quiet().await;
    };
    server.serve(listener, Some(tls), quiet).await;
    Ok(())
}

async fn convert(
    State(conversions): State<Arc<Conversions>>,
    ConnectInfo(address): ConnectInfo<IpAddr>,
    body: Body,
) -> Result<Response, BodyError> {
    let body = read_body(body).await?;
    if body.len() <= CONVERTED_IN_PLACE {
        return Ok(conversions.convert(&body, address));
    }
    let permit = conversions.large.acquire(address).await;
    let converted = spawn_blocking(move || {
        // The conversion keeps running if the client disconnects.
        let _permit = permit;
        conversions.convert(&body, address)
    });
    Ok(converted.await.unwrap_or_else(|error| {
        tracing::error!(%error, "conversion of Subscriptions panicked");
        text(StatusCode::INTERNAL_SERVER_ERROR, "internal error")
    }))
}

struct Conversions {
    metrics: WebhookMetrics,
    /// Lets large requests convert one at a time, on a blocking thread. A client that floods the webhook delays the API
    /// server by at most one conversion.
    large: FairSemaphore,
    /// Rate-limits log lines by the client's address, because the names in a request may be forged.
    log: LogLimiter<IpAddr>,
}

impl Conversions {
    fn new(metrics: WebhookMetrics) -> Self {
        Self { metrics, large: FairSemaphore::new(Bounds { total: 1, per_address: 1 }), log: LogLimiter::strict() }
    }

    fn convert(&self, body: &[u8], address: IpAddr) -> Response {
        match answer(body) {
            Ok(answer) => self.report(answer, address),
            Err(error) => {
                if let Some(left_out) = self.log.next(address) {
                    tracing::info!(%error, %address, left_out, "request is no ConversionReview");
                }
                StatusCode::BAD_REQUEST.into_response()
            }
        }
    }

    fn report(&self, answer: Answer, address: IpAddr) -> Response {
        for PartialConversion { namespace, name, problem } in &answer.partial {
            self.metrics.converted_in_part(*problem);
            if let Some(left_out) = self.log.next(address) {
                tracing::warn!(namespace, name, %problem, %address, left_out, "Subscription converted only in part");
            }
        }
        if let Some(refusal) = &answer.refusal {
            self.metrics.refused.inc();
            if let Some(left_out) = self.log.next(address) {
                tracing::info!(error = %refusal, %address, left_out, "conversion refused");
            }
        }
        ([(header::CONTENT_TYPE, "application/json")], answer.review).into_response()
    }
}

fn answer(body: &[u8]) -> Result<Answer, NoReview> {
    std::str::from_utf8(body).map_err(|_| NoReview).and_then(conversion::answer)
}

//! The conversion webhook for Subscriptions, and on the same port the webhooks of [`advice`]. Only the API server calls
//! them.
//!
//! Every replica serves them with the operator's SVID. Objects that are converted only in part are logged and
//! counted.

pub mod advice;
pub mod crd;
pub mod metrics;
pub mod registration;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, post};
use bytes::Bytes;
use http::{StatusCode, header};
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use webhook_server::{BodyError, Limits, Server, not_found, read_body, text};

use self::advice::Advisor;
use self::metrics::WebhookMetrics;
use crate::core::conversion::{self, Answer, NoReview, PartialConversion};

/// The API server sends one object at a time, of at most 3 MiB. This also allows reviews with several.
const BODY_LIMIT: usize = 16 << 20;
/// Limit of all requests under way. Their answers take the same again.
const BODIES_LIMIT: usize = 64 << 20;
/// Reviews up to this size take well under a millisecond and are converted on the async worker.
const CONVERTED_IN_PLACE: usize = 64 << 10;
/// Concurrent conversions of larger reviews, on blocking threads.
const CONVERSIONS_AT_ONCE: usize = 2;

/// After `stop`, sends clients to other replicas before it closes.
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
    let server = Server::new(router, Limits::new(BODY_LIMIT, BODIES_LIMIT), counters);
    let shutdown = server.graceful_shutdown();
    let quiet = async {
        stop.cancelled().await;
        shutdown.until_quiet().await;
    };
    server.serve(listener, Some(tls), quiet).await;
    Ok(())
}

async fn convert(State(conversions): State<Arc<Conversions>>, body: Body) -> Result<Response, BodyError> {
    Ok(conversions.convert(read_body(body).await?).await)
}

struct Conversions {
    metrics: WebhookMetrics,
    /// Limits the conversions of large reviews.
    large: Semaphore,
    /// By namespace. Refusals share the key "", because anyone can cause them.
    log: LogLimiter<String>,
}

impl Conversions {
    fn new(metrics: WebhookMetrics) -> Self {
        Self { metrics, large: Semaphore::new(CONVERSIONS_AT_ONCE), log: LogLimiter::strict() }
    }

    async fn convert(&self, body: Bytes) -> Response {
        let answer = if body.len() <= CONVERTED_IN_PLACE {
            Ok(answer(&body))
        } else {
            let _slot = self.large.acquire().await;
            spawn_blocking(move || answer(&body)).await
        };
        match answer {
            Ok(Ok(answer)) => self.report(answer),
            Ok(Err(error)) => {
                if let Some(left_out) = self.log.next(String::new()) {
                    tracing::info!(%error, left_out, "request is no ConversionReview");
                }
                StatusCode::BAD_REQUEST.into_response()
            }
            Err(error) => {
                tracing::error!(%error, "conversion of Subscriptions panicked");
                text(StatusCode::INTERNAL_SERVER_ERROR, "internal error")
            }
        }
    }

    fn report(&self, answer: Answer) -> Response {
        for PartialConversion { namespace, name, problem } in &answer.partial {
            self.metrics.converted_in_part(*problem);
            if let Some(left_out) = self.log.next(namespace.clone()) {
                tracing::warn!(namespace, name, %problem, left_out, "Subscription converted only in part");
            }
        }
        if let Some(refusal) = &answer.refusal {
            self.metrics.refused.inc();
            if let Some(left_out) = self.log.next(String::new()) {
                tracing::info!(error = %refusal, left_out, "conversion refused");
            }
        }
        ([(header::CONTENT_TYPE, "application/json")], answer.review).into_response()
    }
}

fn answer(body: &[u8]) -> Result<Answer, NoReview> {
    std::str::from_utf8(body).map_err(|_| NoReview).and_then(conversion::answer)
}

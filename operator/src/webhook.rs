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

use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header};
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use rustls::ServerConfig;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use webhook_server::{Call, Handler, Limits, Received, Server, text};

use self::advice::Advisor;
use self::metrics::WebhookMetrics;
use crate::core::conversion::{self, Answer, NoReview, PartialConversion};
use crate::log_limit::limited_log;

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
    let webhooks = Webhooks { conversions: Conversions::new(metrics), advisor };
    let server = Server::new(webhooks, Limits::new(BODY_LIMIT, BODIES_LIMIT), counters);
    let shutdown = server.graceful_shutdown();
    let quiet = async {
        stop.cancelled().await;
        shutdown.until_quiet().await;
    };
    server.serve(listener, tls, quiet).await;
    Ok(())
}

struct Webhooks {
    conversions: Conversions,
    advisor: Advisor,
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
        Self { metrics, large: Semaphore::new(CONVERSIONS_AT_ONCE), log: limited_log() }
    }

    async fn convert(&self, body: Received) -> Response<Bytes> {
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
                Response::builder().status(StatusCode::BAD_REQUEST).body(Bytes::new()).expect("a status is a response")
            }
            Err(error) => {
                tracing::error!(%error, "conversion of Subscriptions panicked");
                text(StatusCode::INTERNAL_SERVER_ERROR, "internal error")
            }
        }
    }

    fn report(&self, answer: Answer) -> Response<Bytes> {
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
        let mut response = Response::new(Bytes::from(answer.review));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        response
    }
}

fn answer(body: &[u8]) -> Result<Answer, NoReview> {
    std::str::from_utf8(body).map_err(|_| NoReview).and_then(conversion::answer)
}

impl Handler for Webhooks {
    async fn handle(&self, call: Call) -> Response<Bytes> {
        if let Some(topic) = self.advisor.topic(call.head.uri.path()) {
            return self.advisor.answer(topic, call).await;
        }
        if call.head.uri.path() != "/convert" {
            return text(StatusCode::NOT_FOUND, "404 page not found");
        }
        if call.head.method != Method::POST {
            return text(StatusCode::METHOD_NOT_ALLOWED, "reviews are posted");
        }
        match call.read().await {
            Ok(body) => self.conversions.convert(body).await,
            Err(error) => error.response(),
        }
    }
}

//! The HTTP handlers for admission reviews: `/mutate` injects sidecars into pods, and `/advise` warns about workloads.
//!
//! The HTTPS server limits connections and request bodies. An ordinary review of a pod is answered without waiting. One
//! that needs a lookup of the pod's controller, or a large patch, waits in a fair queue. Advice has a limited share of
//! the CPU, and is skipped under load.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::Bytes;
use http::{HeaderValue, header};
use identity::AnchorsRx;
use literals::duration::GoDuration;
use runtime::log_limiter::{LogLimiter, cut};
use runtime::metrics::Origin;
use tokio::time::Instant;
use webhook_server::{Limits, Server, SpareTime, not_found, read_body};

use crate::args::Config;
use crate::cluster::Cluster;
use crate::core::advice::without_advice;
use crate::core::allowed_users::AllowedUsers;
use crate::core::context::TokenVolume;
use crate::core::controller::Controller;
use crate::core::{Advice, Denial, Installation, Outcome, Ownership, ReviewContext, Reviewed, advise, review};
use crate::events::Notices;
use crate::large_answers::LargeAnswers;
use crate::metrics::{Metrics, Reason};
use crate::owners::{LookupError, Owners};
use crate::permits::Waiter;
use crate::status::BadRequest;

/// Max size of a request body. The API server accepts objects of up to 3 MiB, and a review contains such an object.
const MAX_BODY: usize = 8 * 1024 * 1024;
/// Max total size of the request bodies in memory. One client address may use half of it, which is enough for three
/// reviews with the largest objects.
const MAX_BODIES: usize = 3 * MAX_BODY;
/// Timeout for reading a request's headers, as in upstream, and also for reading its body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The API server's default timeout for a webhook. It also caps a longer `?timeout=` in a request.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(10);
/// Max log lines that the requests of one client address may cause in each `LINES_WINDOW`. This is enough for an API
/// server that creates 100 pods per second.
const MAX_LINES: u32 = 1000;
const LINES_WINDOW: Duration = Duration::from_secs(10);
/// The paths at which the injector's own service account token for sentry may be mounted.
const TOKENS: [&str; 2] =
    ["/var/run/secrets/dapr.io/sentrytoken/token", "/var/run/secrets/kubernetes.io/serviceaccount/token"];

/// The state that the handlers share: settings, caches, queues and metrics.
pub struct Webhook {
    installation: Installation,
    /// Users that may have sidecars injected.
    allowed_users: AllowedUsers,
    /// How to handle workloads whose pods would start without a working sidecar.
    advice: Advice,
    /// Runs advice on a limited share of the CPU, so that it does not delay the reviews of pods.
    spare_time: SpareTime,
    large_answers: LargeAnswers,
    anchors: AnchorsRx,
    pub cluster: Cluster,
    metrics: Metrics,
    pub owners: Owners,
    pub notices: Notices,
    /// Paths of the injector's own token. If one exists, the cluster supports such tokens, and sidecars get a token
    /// volume too.
    pub tokens: Vec<PathBuf>,
    /// Limits log lines, because anyone who reaches the port can send reviews at any rate.
    log_limiter: LogLimiter<IpAddr>,
}

/// The parts of the webhook that talk to the API server.
pub struct ClusterAccess {
    pub cluster: Cluster,
    pub owners: Owners,
    pub notices: Notices,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Endpoint {
    /// `/mutate` adds the sidecar to a pod.
    Mutate,
    /// `/advise` reports problems of a workload.
    Advise,
}

/// Address of the client: an API server, a proxy, or a pod.
type Client = ConnectInfo<IpAddr>;

pub fn server(webhook: Arc<Webhook>, connections: usize) -> Server {
    let limits = Limits {
        connections,
        per_address: connections / 4 * 3,
        head: READ_TIMEOUT,
        body_arrives: READ_TIMEOUT,
        ..Limits::new(MAX_BODY, MAX_BODIES)
    };
    let counters = webhook.metrics.server.clone();
    Server::new(router(webhook), limits, counters)
}

/// The routes of the webhook. They accept any HTTP method, as in upstream.
pub fn router(webhook: Arc<Webhook>) -> Router {
    Router::new()
        .route("/mutate", any(mutate_pod))
        .route("/advise", any(advise_on_workload))
        .fallback(not_found)
        .with_state(webhook)
}

async fn mutate_pod(State(webhook): State<Arc<Webhook>>, client: Client, request: Request) -> Response {
    webhook.metrics.requested();
    webhook.respond(Endpoint::Mutate, client.0, request).await
}

async fn advise_on_workload(
    State(webhook): State<Arc<Webhook>>,
    client: Client,
    request: Request,
) -> impl IntoResponse {
    // Close the connection. Workloads change rarely, so it would only sit idle, and the next review would fail on it if
    // this injector's pod were lost in the meantime.
    ([(header::CONNECTION, "close")], webhook.respond(Endpoint::Advise, client.0, request).await)
}

/// Reads the body of a request, which must not be empty and must have the content type of JSON. An empty body is
/// reported before a wrong content type, as in upstream.
async fn read(request: Request) -> Result<Bytes, BadRequest> {
    let is_json = request.headers().get(header::CONTENT_TYPE).is_some_and(is_json);
    let body = read_body(request.into_body()).await?;
    if body.is_empty() {
        return Err(BadRequest::Empty);
    }
    if is_json { Ok(body) } else { Err(BadRequest::ContentType) }
}

/// Whether the content type is `application/json`, with or without parameters such as a charset.
fn is_json(content_type: &HeaderValue) -> bool {
    content_type.to_str().is_ok_and(|text| text.split(';').next().is_some_and(|kind| kind.trim() == "application/json"))
}

/// How long a review may wait in a queue or for a lookup: three quarters of the API server's `?timeout=`, and at most
/// 7.5 s. The injector must reject the pod well before that timeout, because with the default failure policy the pod is
/// then created without a sidecar.
fn patience(query: Option<&str>) -> Duration {
    let timeout = query.unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("timeout="));
    let timeout = timeout.and_then(|text| text.parse::<GoDuration>().ok()?.to_std());
    timeout.unwrap_or(WEBHOOK_TIMEOUT).min(WEBHOOK_TIMEOUT) * 3 / 4
}

impl Webhook {
    pub fn new(config: &Config, anchors: AnchorsRx, access: ClusterAccess, metrics: Metrics) -> Self {
        let ClusterAccess { cluster, owners, notices } = access;
        Self {
            installation: config.installation.clone(),
            allowed_users: AllowedUsers::new(config.allowed_accounts.clone()),
            advice: config.args.advice,
            spare_time: SpareTime::default(),
            large_answers: LargeAnswers::new(config.args.capacity.max_connections),
            anchors,
            cluster,
            metrics,
            owners,
            notices,
            tokens: TOKENS.map(Into::into).to_vec(),
            log_limiter: LogLimiter::new(MAX_LINES, LINES_WINDOW),
        }
    }

    async fn respond(self: &Arc<Self>, endpoint: Endpoint, address: IpAddr, request: Request) -> Response {
        let arrived = Instant::now();
        let deadline = arrived + patience(request.uri().query());
        let response = match read(request).await {
            Ok(body) => {
                let answer = match endpoint {
                    Endpoint::Mutate => self.mutate(&body, address, deadline).await,
                    Endpoint::Advise => self.advise(&body).await.into(),
                };
                ([(header::CONTENT_TYPE, "application/json")], answer).into_response()
            }
            Err(bad) => {
                if let Some(left_out) = self.log_limiter.next(address) {
                    tracing::warn!(error = %bad, left_out, "request is not an admission review");
                }
                bad.into_response()
            }
        };
        self.metrics.answered(arrived.elapsed());
        response
    }

    /// Reviews a pod. The review is repeated once the pod's controller was looked up, and again with permission for
    /// a large patch, if the previous attempt asked for that.
    async fn mutate(self: &Arc<Self>, body: &Bytes, address: IpAddr, deadline: Instant) -> Bytes {
        let mut ownership = Ownership::Unverified;
        let mut reviewed = self.in_context(ownership, false, |context| review(body, context));
        let waiter = |namespace| Waiter { address, namespace, bytes: body.len(), deadline };
        let unverified = reviewed.unverified.take();
        if let Some(controller) = &unverified {
            ownership = self.ownership(controller, waiter(&controller.namespace)).await;
        }
        if ownership != Ownership::Unverified {
            reviewed = self.in_context(ownership, false, |context| review(body, context));
        }
        if let Outcome::Denied(Denial::Busy { patch }) = reviewed.outcome {
            let (webhook, body) = (Arc::clone(self), body.clone());
            let answer =
                move || webhook.finish(&webhook.in_context(ownership, true, |context| review(&body, context)), address);
            if let Some(answer) = self.large_answers.make(waiter(&reviewed.namespace), patch, answer).await {
                return answer;
            }
        }
        self.finish(&reviewed, address).into()
    }

    async fn ownership(&self, controller: &Controller, waiter: Waiter<'_>) -> Ownership {
        let Err(error) = self.owners.verify(controller, waiter).await else { return Ownership::Verified };
        if let Some(left_out) = self.log_limiter.next(waiter.address) {
            let Controller { kind, namespace, name, .. } = controller;
            tracing::warn!(%error, namespace, kind, name, left_out, "controller of a pod cannot be verified");
        }
        if matches!(error, LookupError::Missing) { Ownership::Missing } else { Ownership::Unverified }
    }

    async fn advise(self: &Arc<Self>, body: &Bytes) -> Vec<u8> {
        let (webhook, shared) = (Arc::clone(self), body.clone());
        let advice = self.spare_time.run(body.len(), move || {
            let reviewed =
                webhook.in_context(Ownership::Template, true, |context| advise(&shared, context, webhook.advice));
            webhook.metrics.advised(&reviewed);
            reviewed.answer
        });
        advice.await.unwrap_or_else(|| without_advice(body)).to_json()
    }

    fn in_context(
        &self,
        ownership: Ownership,
        may_be_large: bool,
        decide: impl FnOnce(&ReviewContext<'_>) -> Reviewed,
    ) -> Reviewed {
        let anchors = self.anchors.borrow().clone();
        let trust_anchors = anchors.as_ref().map(|anchors| String::from_utf8_lossy(anchors.pem()));
        decide(&ReviewContext {
            installation: &self.installation,
            allowed_users: &self.allowed_users,
            trust_anchors: trust_anchors.as_deref(),
            token_volume: self.token_volume(),
            cluster: &self.cluster.state(),
            ownership,
            may_be_large,
        })
    }

    /// Records the final review of a request in metrics, log and Events, and returns the serialized answer.
    fn finish(&self, reviewed: &Reviewed, address: IpAddr) -> Vec<u8> {
        self.report(reviewed, address);
        reviewed.answer.to_json()
    }

    /// Updates the metrics, logs the outcome, and queues the Event for the pod's controller if there is one.
    fn report(&self, reviewed: &Reviewed, address: IpAddr) {
        let Reviewed { outcome, findings, notice, namespace, app_id, .. } = reviewed;
        let origin = Origin { address: Some(address), namespace };
        if let Some(notice) = notice {
            self.notices.send(address, notice.clone());
        }
        self.metrics.reviewed(outcome, findings);
        match outcome {
            Outcome::HasSidecar | Outcome::NotAsked | Outcome::AlmostAsked => return,
            Outcome::Injected => self.metrics.succeeded(app_id, origin),
            Outcome::NotAPod | Outcome::Unlisted { .. } => self.metrics.failed(app_id, Reason::PodPatch, origin),
            Outcome::Denied(_) => self.metrics.failed(app_id, Reason::Patch, origin),
        }
        if let Some(left_out) = self.log_limiter.next(address) {
            log(reviewed, left_out);
        }
    }

    /// Whether sidecars get a token volume. The injector's own token is looked for at each request, because it may be
    /// mounted late.
    fn token_volume(&self) -> TokenVolume {
        if self.tokens.iter().any(|token| token.exists()) { TokenVolume::Project } else { TokenVolume::Omit }
    }
}

/// Logs the outcome of a review. `left_out` is the number of lines about the same client address that the rate limit
/// has suppressed since the last one.
fn log(Reviewed { outcome, namespace, app_id, .. }: &Reviewed, left_out: u64) {
    let namespace = cut(namespace);
    match outcome {
        Outcome::HasSidecar | Outcome::NotAsked | Outcome::AlmostAsked => {}
        Outcome::Injected => tracing::info!(namespace, app_id, left_out, "sidecar injected"),
        Outcome::NotAPod => tracing::warn!(left_out, "request contains no pod"),
        Outcome::Unlisted { username } => {
            tracing::warn!(namespace, app_id, username, left_out, "user is not allowed to have sidecars injected");
        }
        Outcome::Denied(denial) if denial.is_ours() => {
            tracing::error!(error = %denial, namespace, app_id, left_out, "sidecar cannot be injected");
        }
        Outcome::Denied(denial) => tracing::info!(error = %denial, namespace, app_id, left_out, "request refused"),
    }
}

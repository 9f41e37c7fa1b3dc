//! Authenticates pods by their service account tokens, with a TokenReview and the pod's object.

use std::time::Duration;

use client_limits::{Bounds, FairPermit, FairSemaphore};
use identity::{SpiffeId, TrustDomain};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, TokenReviewStatus};
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use runtime::Backoff;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::error::AuthError;
use crate::call_context::CallContext;
use crate::cluster_cache::{ClusterCache, LookupError};
use crate::core::issuance::approval::Caller;
use crate::core::issuance::identity_request::IdentityRequest;
use crate::core::issuance::pod_identity::{
    BoundPod, Pod, Review, ServiceAccount, TokenIdentity, TrustDomainSource, bound_pod, check_identity,
    configured_trust_domain,
};
use crate::core::issuance::refusal::{MAX_TOKEN_BYTES, Refusal};
use crate::metrics::{Metrics, Reason};

/// Audience of tokens for sidecars before 1.0, which upstream still accepts.
const LEGACY_AUDIENCE: &str = "dapr.io/sentry";
/// Keys in a TokenReview's `status.user.extra` that hold the name and the UID of the pod that the token is bound to.
const POD_NAME: &str = "authentication.kubernetes.io/pod-name";
const POD_UID: &str = "authentication.kubernetes.io/pod-uid";
/// Max number of token reviews in flight. At 20 ms each, the total allows 6,400 callers a second, far more than one
/// replica can sign for, without a long queue in the API server. The per-address limit keeps a flood of invalid tokens
/// from one address from delaying other callers.
const REVIEWS: Bounds = Bounds { total: 128, per_address: 16 };
/// Timeout of one authentication attempt. Two attempts fit into a call's deadline of 2.9 s.
const ATTEMPT: Duration = Duration::from_millis(1400);
/// No attempt is started if less than this is left until the call's deadline, because its answer would come too late.
const LEAST_LEFT: Duration = Duration::from_millis(20);
/// Backoff between attempts. A jitter of 25 % is added in either direction.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), longest: Duration::from_millis(400) };
/// Cap on how long a `Retry-After` may pause token reviews. The API server asks for at most this long, but a proxy in
/// front of it may ask for hours.
const LONGEST_PAUSE: Duration = Duration::from_secs(32);

enum AttemptError {
    Refused(Refusal),
    /// A temporary error, so another attempt may succeed. `reason` is the label of the metric
    /// `dapr_sentry_transient_failures`.
    Transient {
        reason: &'static str,
        error: String,
    },
}

impl From<Refusal> for AttemptError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<LookupError> for AttemptError {
    fn from(error: LookupError) -> Self {
        Self::Transient { reason: "lookup", error: runtime::error_chain(&error) }
    }
}

pub struct KubernetesValidator {
    reviews: Api<TokenReview>,
    cluster: ClusterCache,
    sentry: SpiffeId,
    reviews_at_once: FairSemaphore,
    /// No token review is sent before this time, because the API server has asked for a pause with `Retry-After`.
    paused_until: Mutex<Instant>,
    metrics: Metrics,
}

impl std::fmt::Debug for KubernetesValidator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KubernetesValidator").field("sentry", &self.sentry).finish_non_exhaustive()
    }
}

impl KubernetesValidator {
    /// Creates the validator. `sentry` is sentry's own SPIFFE ID, which is the audience that tokens must have, unless
    /// they have the legacy one.
    pub fn new(client: Client, cluster: ClusterCache, sentry: SpiffeId, metrics: Metrics) -> Self {
        let (reviews_at_once, paused_until) = (FairSemaphore::new(REVIEWS), Mutex::new(Instant::now()));
        Self { reviews: Api::all(client), cluster, sentry, reviews_at_once, paused_until, metrics }
    }

    pub(super) async fn authenticate(
        &self,
        requested: &IdentityRequest<'_>,
        token: &str,
        context: CallContext,
    ) -> Result<Caller, AuthError> {
        // Checks that need no API server come first.
        requested.check()?;
        if token.len() > MAX_TOKEN_BYTES {
            return Err(Refusal::TokenTooLong { found: token.len() }.into());
        }
        if timeout_at(context.deadline, self.cluster.ready()).await.is_err() {
            return Err(AuthError::Unavailable("validator not ready".into()));
        }
        let mut failures = 0;
        loop {
            let (reason, error) = match self.limited_attempt(requested, token, context).await {
                Ok(caller) => return Ok(caller),
                Err(AttemptError::Refused(refusal)) => return Err(refusal.into()),
                Err(AttemptError::Transient { reason, error }) => (reason, error),
            };
            self.metrics.retries.get_or_create(&Reason { reason }).inc();
            tracing::debug!(reason, error, "authentication failed, trying again");
            failures += 1;
            let next = Instant::now() + BACKOFF.after(failures).mul_f64(0.75 + 0.5 * rand::random::<f64>());
            if next >= context.deadline {
                // Use up the deadline before failing. The caller would retry at once, and it has only a few attempts.
                sleep_until(context.deadline).await;
                return Err(AuthError::Unavailable(error));
            }
            sleep_until(next).await;
        }
    }

    /// Makes one authentication attempt: waits for a review permit, and then runs the attempt with a timeout.
    async fn limited_attempt(
        &self,
        requested: &IdentityRequest<'_>,
        token: &str,
        context: CallContext,
    ) -> Result<Caller, AttemptError> {
        let overdue =
            || AttemptError::Transient { reason: "overload", error: "waiting for a token review took too long".into() };
        let _permit = self.review_permit(context).await.ok_or_else(overdue)?;
        let left = context.deadline.saturating_duration_since(Instant::now()).min(ATTEMPT);
        if left < LEAST_LEFT {
            return Err(overdue());
        }
        match timeout(left, self.attempt(requested, token)).await {
            Ok(done) => done,
            Err(_) => Err(AttemptError::Transient {
                reason: "timeout",
                error: "token review or pod look-up took too long".into(),
            }),
        }
    }

    async fn review_permit(&self, context: CallContext) -> Option<FairPermit> {
        let _waiting = Waiting::begin(&self.metrics.waiting);
        let permit = timeout_at(context.deadline, self.reviews_at_once.acquire(context.address)).await.ok()?;
        timeout_at(context.deadline, self.end_of_pause()).await.ok()?;
        Some(permit)
    }

    /// Waits until `paused_until` has passed. It loops, because reviews in flight may extend the pause meanwhile.
    async fn end_of_pause(&self) {
        loop {
            let until = *self.paused_until.lock();
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }

    /// Pauses all token reviews if the API server's error says how many seconds to wait before a retry.
    fn pause_after(&self, error: &kube::Error) {
        let kube::Error::Api(status) = error else { return };
        let seconds = status.details.as_ref().map_or(0, |details| details.retry_after_seconds);
        let mut until = self.paused_until.lock();
        *until = (*until).max(Instant::now() + Duration::from_secs(seconds.into()).min(LONGEST_PAUSE));
    }

    async fn attempt(&self, requested: &IdentityRequest<'_>, token: &str) -> Result<Caller, AttemptError> {
        let review = self.review(token).await?;
        let account = ServiceAccount::of_review(&review, &self.audiences())?;
        let identity = TokenIdentity { account, pod: bound_pod(&review, token)? };
        let pod = self.pod(&identity).await?;
        let source = check_identity(&pod, &identity, requested, self.sentry.namespace().as_str())?;
        Ok(Caller {
            trust_domain: self.trust_domain(source, requested.namespace).await?,
            service_account: Some(identity.account.name),
            pod: Some(identity.pod.name),
            images: pod.images,
        })
    }

    fn audiences(&self) -> [String; 2] {
        [LEGACY_AUDIENCE.into(), self.sentry.to_string()]
    }

    async fn review(&self, token: &str) -> Result<Review, AttemptError> {
        let review = TokenReview {
            spec: TokenReviewSpec { audiences: Some(self.audiences().into()), token: Some(token.into()) },
            ..TokenReview::default()
        };
        match self.reviews.create(&PostParams::default(), &review).await.inspect_err(|error| self.pause_after(error)) {
            Ok(review) => Ok(verdict(review.status.unwrap_or_default())),
            // These codes refer to the request itself, so another attempt would fail too.
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 413 | 422) => {
                Err(Refusal::ReviewRefused(status.message.clone()).into())
            }
            Err(error) => Err(AttemptError::Transient {
                reason: "token_review",
                error: format!("token review failed: {}", runtime::error_chain(&error)),
            }),
        }
    }

    /// Looks up the token's pod. Asks the API server if the cache lacks the pod, or still has an earlier pod with the
    /// same name but another UID.
    async fn pod(&self, TokenIdentity { account, pod: bound }: &TokenIdentity) -> Result<Pod, AttemptError> {
        if let Some(pod) = self.cluster.cached_pod(&account.namespace, &bound.name).filter(|pod| bound.is(pod)) {
            return Ok(pod);
        }
        Ok(self.cluster.live_pod(&account.namespace, &bound.name).await?.ok_or(Refusal::NoSuchPod)?)
    }

    async fn trust_domain(&self, source: TrustDomainSource, namespace: &str) -> Result<TrustDomain, AttemptError> {
        match source {
            TrustDomainSource::ControlPlane => Ok(self.sentry.trust_domain().clone()),
            TrustDomainSource::Public => Ok(TrustDomain::public()),
            TrustDomainSource::Configuration(name) => {
                let configured = self.cluster.trust_domain_of(namespace, &name).await?;
                Ok(configured_trust_domain(&configured.ok_or(Refusal::NoSuchConfiguration)?)?)
            }
        }
    }
}

fn verdict(status: TokenReviewStatus) -> Review {
    let user = status.user.unwrap_or_default();
    let extra = user.extra.unwrap_or_default();
    let text = |name: &str| extra.get(name).and_then(|values| values.first()).cloned();
    Review {
        authenticated: status.authenticated.unwrap_or_default(),
        error: status.error.unwrap_or_default(),
        audiences: status.audiences.unwrap_or_default(),
        username: user.username.unwrap_or_default(),
        pod: text(POD_NAME).map(|name| BoundPod { name, uid: text(POD_UID).unwrap_or_default() }),
    }
}

/// Guard that counts a call in the gauge of calls waiting for a token review, until it is dropped.
struct Waiting<'a>(&'a Gauge);

impl<'a> Waiting<'a> {
    fn begin(gauge: &'a Gauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

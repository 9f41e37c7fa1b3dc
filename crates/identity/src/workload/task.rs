//! The background task that keeps a service's SVID (its certificate and key) and its trust anchors up to date.
//!
//! One loop reloads the trust anchors, and another requests and renews the SVID. They run concurrently, because the
//! second loop may need new anchors before it can trust sentry. Both end on `stop`. The second also ends the task if
//! the request for the first SVID fails permanently.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::ClientConfig;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::{AnchorsRx, PeerRule, Svid, TrustAnchors, tls};

use super::fetch::fetch;
use super::rotation::{expired, until_next_check};
use super::{FetchError, Timing, WorkloadOptions, anchor_file};

/// The request for the first SVID failed permanently, for example because sentry refused it.
#[derive(Debug, thiserror::Error)]
#[error("failed to retrieve the initial identity: {0}")]
pub struct WorkloadError(#[from] pub FetchError);

type OnReady = Box<dyn FnOnce() + Send>;

/// Renews the identity of a workload.
pub struct Task {
    options: WorkloadOptions,
    svid: watch::Sender<Option<Arc<Svid>>>,
    anchors: watch::Sender<Option<Arc<TrustAnchors>>>,
    on_ready: Option<OnReady>,
}

impl std::fmt::Debug for Task {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Task").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Task {
    pub(super) fn new(
        options: WorkloadOptions,
        svid: watch::Sender<Option<Arc<Svid>>>,
        anchors: watch::Sender<Option<Arc<TrustAnchors>>>,
    ) -> Self {
        Self { options, svid, anchors, on_ready: None }
    }

    /// Registers a callback that runs once, when the first SVID is available.
    #[must_use]
    pub fn on_ready(mut self, call: impl FnOnce() + Send + 'static) -> Self {
        self.on_ready = Some(Box::new(call));
        self
    }

    /// Runs until stopped. Fails if the request for the first SVID fails permanently, for example because sentry
    /// refuses it or the token is unreadable.
    pub async fn run(self, stop: CancellationToken) -> Result<(), WorkloadError> {
        let Self { options, svid, anchors, on_ready } = self;
        let renewal = Renewal::new(&options, &svid, anchors.subscribe());
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            never = anchor_file::follow(&options.trust_anchors, options.timing.anchors_poll, &anchors) => match never {},
            ended = renewal.run(on_ready) => match ended {
                Err(error) => Err(error.into()),
                Ok(never) => match never {},
            },
        }
    }
}

/// Requests and renews the SVID.
struct Renewal<'a> {
    options: &'a WorkloadOptions,
    timing: Timing,
    svid: &'a watch::Sender<Option<Arc<Svid>>>,
    anchors: AnchorsRx,
    tls: Arc<ClientConfig>,
}

impl<'a> Renewal<'a> {
    fn new(options: &'a WorkloadOptions, svid: &'a watch::Sender<Option<Arc<Svid>>>, anchors: AnchorsRx) -> Self {
        let sentry = PeerRule::Exactly(options.sentry_id());
        let tls = tls::client_anonymous(anchors.clone(), sentry);
        Self { options, timing: options.timing, svid, anchors, tls }
    }

    async fn run(mut self, on_ready: Option<OnReady>) -> Result<std::convert::Infallible, FetchError> {
        let mut svid = self.first().await?;
        if let Some(call) = on_ready {
            call();
        }
        loop {
            self.until_due(&svid).await;
            svid = self.next(&svid).await;
        }
    }

    /// Requests the first SVID, and retries after transient errors. These do not end the process: it stays unready, and
    /// a restart would not help.
    async fn first(&mut self) -> Result<Arc<Svid>, FetchError> {
        // This cannot fail: the sender lives in the same task, so the channel stays open.
        let _ = self.anchors.wait_for(Option::is_some).await;
        loop {
            match self.fetch().await {
                Ok(svid) => return Ok(svid),
                Err(error) if error.is_transient() => {
                    tracing::warn!(%error, "sentry has not issued the first certificate yet, trying again");
                    // The backoff is short, because the service cannot start without a certificate.
                    sleep(self.timing.min_request_interval).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Requests the next SVID, and retries until that succeeds. The old one remains in use meanwhile.
    async fn next(&mut self, old: &Svid) -> Arc<Svid> {
        loop {
            let renewed = timeout(self.timing.renewal_limit, self.fetch()).await;
            match renewed.unwrap_or(Err(FetchError::Late)) {
                Ok(svid) => return svid,
                Err(error) => {
                    if expired(SystemTime::now(), old.not_after()) {
                        tracing::error!(%error, "certificate has expired and cannot be renewed");
                    } else {
                        tracing::warn!(%error, "certificate cannot be renewed yet, the old one is still valid");
                    }
                    // The backoff is longer than for the first SVID, because the old certificate normally lasts for
                    // hours.
                    sleep(self.timing.renewal_retry).await;
                }
            }
        }
    }

    /// Requests an SVID, verifies it as a peer would, and publishes it. The current anchors are first marked as seen,
    /// so that only a later change of them triggers another renewal.
    async fn fetch(&mut self) -> Result<Arc<Svid>, FetchError> {
        let anchors = self.anchors.borrow_and_update().clone();
        let svid = Arc::new(fetch(self.options, &self.tls).await?);
        let newest = self.anchors.borrow().clone().or(anchors);
        self.options.verify(&svid, newest.as_deref())?;
        tracing::info!(id = %svid.id(), not_after = svid.not_after(), "certificate issued by sentry");
        self.svid.send_replace(Some(Arc::clone(&svid)));
        Ok(svid)
    }

    /// Waits until half of the SVID's lifetime has passed or the trust anchors change, but at least for
    /// `min_request_interval`. An SVID that is not valid yet is due after that minimum.
    async fn until_due(&mut self, svid: &Svid) {
        let least = Instant::now() + self.timing.min_request_interval;
        loop {
            let wait = until_next_check(SystemTime::now(), svid.validity(), self.timing.clock_check);
            if wait.is_zero() {
                break;
            }
            tokio::select! {
                biased;
                changed = self.anchors.changed() => {
                    if changed.is_ok() {
                        tracing::info!("trust anchors changed, renewing the certificate");
                    }
                    break;
                }
                // Sleep only until the next check, because a timer does not notice when the wall clock jumps.
                () = sleep(wait) => {}
            }
        }
        sleep_until(least).await;
    }
}

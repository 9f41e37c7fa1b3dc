//! Keeps the trust anchors in the `caBundle` of the injector's webhook configurations.
//!
//! Without the right CA bundle the API server does not trust the injector, and new pods get no sidecar.
//! The bundle is written when the trust anchors are first known, when they change, and when somebody else replaces it
//! with one that lacks any of them. A watch detects that last case. Without the permission to watch, the bundle is
//! rewritten periodically, which is harmless because the API server ignores a patch that changes nothing. Failed writes
//! are retried, and never end the process.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::StreamExt;
use futures::stream::BoxStream;
use identity::{AnchorsRx, TrustAnchors, covers};
use kube::Api;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event, watcher};
use runtime::health::Target;
use runtime::{Backoff, BoxError, CancellationToken};
use tokio::time::{Instant, sleep, timeout};

use crate::metrics::Metrics;

/// Name of both the first mutating and the validating webhook configuration.
pub const WEBHOOK: &str = "dapr-sidecar-injector";
/// Time limit of one write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff between retries of a failed write.
const WRITE_BACKOFF: Backoff = Backoff { first: Duration::from_millis(500), longest: Duration::from_secs(15) };
/// Backoff between repairs while another writer keeps overwriting the bundle. The first repair is immediate.
const REPAIR_BACKOFF: Backoff = Backoff { first: Duration::from_millis(200), longest: Duration::from_secs(5) };
/// After this long without a repair, [`REPAIR_BACKOFF`] is reset.
const REPAIR_QUIET: Duration = Duration::from_mins(1);
/// How often the bundle is rewritten if the webhook configuration cannot be watched.
const REWRITE_INTERVAL: Duration = Duration::from_secs(30);

/// Keeps the trust anchors in one webhook configuration.
pub struct CaBundle {
    api: Api<DynamicObject>,
    name: String,
    anchors: AnchorsRx,
    ready: Option<Target>,
    metrics: Metrics,
    /// Whether the warning about a failed watch was already logged. It is logged only once.
    has_warned: bool,
}

/// Why the bundle must be written.
enum Cause {
    AnchorsChanged,
    ObjectDiffers,
    TimePassed,
}

impl CaBundle {
    /// `api` and `name` select the webhook configuration. The health target `ready` becomes ready after the first
    /// successful write.
    pub fn new(
        api: Api<DynamicObject>,
        name: &str,
        anchors: AnchorsRx,
        ready: Option<Target>,
        metrics: Metrics,
    ) -> Self {
        Self { api, name: name.into(), anchors, ready, metrics, has_warned: false }
    }

    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        stop.clone().run_until_cancelled_owned(self.keep()).await;
        Ok(())
    }

    async fn keep(&mut self) {
        let mut changes = self.watch();
        let mut repairs = Repairs::default();
        while let Some(anchors) = self.first_anchors().await {
            self.write(&anchors).await;
            match self.next_cause(&mut changes, &anchors).await {
                None => break,
                Some(Cause::AnchorsChanged) => tracing::info!("trust anchors changed"),
                Some(Cause::TimePassed) => {
                    tracing::debug!(name = self.name, "writing the trust anchors again");
                    // Try the watch again, because an API server that has just started may deny permissions that do
                    // exist.
                    changes = self.watch();
                }
                Some(Cause::ObjectDiffers) => {
                    tracing::warn!(name = self.name, "webhook configuration lacks the trust anchors, writing them");
                    sleep(repairs.pause(Instant::now())).await;
                }
            }
        }
        // The trust anchors' channel is closed, so the identity task has ended. That task makes the process exit.
        std::future::pending::<()>().await;
    }

    fn watch(&self) -> ChangeSource {
        let named = watcher::Config::default().fields(&format!("metadata.name={}", self.name));
        ChangeSource::Watch(watcher(self.api.clone(), named).default_backoff().boxed())
    }

    /// Waits until the bundle must be written. Returns `None` if the anchors cannot change any more.
    async fn next_cause(&mut self, changes: &mut ChangeSource, anchors: &TrustAnchors) -> Option<Cause> {
        loop {
            tokio::select! {
                biased;
                changed = self.anchors.changed() => return changed.ok().map(|()| Cause::AnchorsChanged),
                check = changes.next(anchors) => match check {
                    Check::NoChange => {}
                    Check::Outdated => return Some(Cause::ObjectDiffers),
                    Check::TimePassed => return Some(Cause::TimePassed),
                    Check::WatchFailed { error } => {
                        if !std::mem::replace(&mut self.has_warned, true) {
                            tracing::warn!(
                                name = self.name,
                                error,
                                "webhook configuration cannot be watched, writing the trust anchors regularly"
                            );
                        }
                        *changes = ChangeSource::Timer;
                    }
                },
            }
        }
    }

    /// Returns the current trust anchors, and waits if there are none yet. `None` if the identity task has ended before
    /// that.
    async fn first_anchors(&mut self) -> Option<Arc<TrustAnchors>> {
        let anchors = self.anchors.wait_for(Option::is_some).await.ok()?;
        anchors.clone()
    }

    /// Writes the bundle, and repeats that until it succeeds.
    async fn write(&self, anchors: &TrustAnchors) {
        let mut failures = 0;
        loop {
            let written = timeout(WRITE_TIMEOUT, write(&self.api, &self.name, anchors.pem())).await;
            self.metrics.ca_bundle_written(matches!(written, Ok(Ok(()))));
            match written {
                Ok(Ok(())) => {
                    self.ready.iter().for_each(Target::ready);
                    return;
                }
                Ok(Err(error)) => tracing::warn!(
                    %error,
                    name = self.name,
                    "cannot write the trust anchors into the webhook configuration, trying again"
                ),
                Err(_elapsed) => tracing::warn!(
                    name = self.name,
                    "writing the trust anchors into the webhook configuration timed out, trying again"
                ),
            }
            failures += 1;
            sleep(WRITE_BACKOFF.after(failures)).await;
        }
    }
}

/// Sets the `caBundle` of the first webhook with a JSON patch. Its operation `add` also replaces an existing value.
async fn write(api: &Api<DynamicObject>, name: &str, pem: &[u8]) -> Result<(), kube::Error> {
    let patch: json_patch::Patch = serde_json::from_value(serde_json::json!([{
        "op": "add",
        "path": "/webhooks/0/clientConfig/caBundle",
        "value": STANDARD.encode(pem),
    }]))
    .map_err(kube::Error::SerdeError)?;
    let patch = Patch::Json::<DynamicObject>(patch);
    api.patch_metadata(name, &PatchParams::default(), &patch).await.map(|_| ())
}

/// The backoff state of repairs. It keeps two writers that disagree from overwriting each other in a tight loop.
#[derive(Debug, Default)]
struct Repairs {
    last: Option<Instant>,
    /// Number of repairs since the backoff was last reset.
    count: u32,
}

impl Repairs {
    /// Returns how long to wait before the repair.
    fn pause(&mut self, now: Instant) -> Duration {
        if self.last.is_none_or(|last| now - last >= REPAIR_QUIET) {
            self.count = 0;
        }
        let pause = REPAIR_BACKOFF.after(self.count);
        self.count += 1;
        self.last = Some(now + pause);
        pause
    }
}

/// How the injector learns that somebody else may have changed the webhook configuration.
enum ChangeSource {
    Watch(BoxStream<'static, watcher::Result<Event<DynamicObject>>>),
    Timer,
}

/// What a `ChangeSource` has found out about the bundle in the webhook configuration.
enum Check {
    NoChange,
    Outdated,
    /// There is no watch, and the periodic rewrite is due.
    TimePassed,
    WatchFailed {
        error: String,
    },
}

impl ChangeSource {
    async fn next(&mut self, anchors: &TrustAnchors) -> Check {
        match self {
            Self::Watch(events) => observe(events.next().await, anchors),
            Self::Timer => {
                sleep(REWRITE_INTERVAL).await;
                Check::TimePassed
            }
        }
    }
}

fn observe(event: Option<watcher::Result<Event<DynamicObject>>>, anchors: &TrustAnchors) -> Check {
    match event {
        Some(Ok(Event::Apply(object) | Event::InitApply(object))) => compare(&object, anchors),
        Some(Ok(Event::Delete(_) | Event::Init | Event::InitDone)) => Check::NoChange,
        Some(Err(error)) if is_final(&error) => Check::WatchFailed { error: error.to_string() },
        // The watcher reconnects by itself.
        Some(Err(error)) => {
            tracing::debug!(%error, "watch of a webhook configuration interrupted");
            Check::NoChange
        }
        None => Check::WatchFailed { error: "the watch ended".to_owned() },
    }
}

fn compare(object: &DynamicObject, anchors: &TrustAnchors) -> Check {
    let bundle = object.data.pointer("/webhooks/0/clientConfig/caBundle").and_then(|bundle| bundle.as_str());
    let bundle = bundle.and_then(|bundle| STANDARD.decode(bundle).ok());
    if bundle.is_some_and(|bundle| covers(&bundle, anchors.pem())) { Check::NoChange } else { Check::Outdated }
}

/// Whether the watcher's own retries are pointless, for example because the permission is missing.
fn is_final(error: &watcher::Error) -> bool {
    const REFUSALS: [u16; 4] = [401, 403, 404, 405];
    match error {
        watcher::Error::InitialListFailed(error)
        | watcher::Error::WatchStartFailed(error)
        | watcher::Error::WatchFailed(error) => {
            matches!(error, kube::Error::Api(status) if REFUSALS.contains(&status.code))
        }
        watcher::Error::WatchError(status) => REFUSALS.contains(&status.code),
        watcher::Error::NoResourceVersion => true,
    }
}

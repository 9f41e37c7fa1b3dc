//! The informer's loop: runs the list and watch requests that [`Schedule`] decides on, passes the changes to the
//! caller, and reports its health and failures.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use kube::Client;
use kube::core::WatchEvent;
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::collection::{Collection, Key, Object, WATCH_SECONDS};
use crate::discovery;
use crate::failure::{Failure, FailureKind};
use crate::health::{Counts, State, WatchHealth};
use crate::listing::{ANSWER_TIMEOUT, Listed, list_pages};
use crate::schedule::{Next, Outcome, Progress, Schedule};

/// Client-side timeout of a watch. The server is asked to end the watch 10 s earlier, so if this expires the connection
/// is dead.
const WATCH_TIMEOUT: Duration = Duration::from_secs(WATCH_SECONDS as u64 + 10);
/// Idle timeout of a watch, which applies once it has delivered a bookmark. The server sends one about every minute.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(2);
/// A watch that stays open for this long counts as working, which resets the backoff.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// How long the discovery API must keep confirming that a resource that was listed before is gone, until
/// [`Event::Absent`] is sent. The caller may then delete all its objects, so a brief outage must not count.
const GONE_FOR: Duration = Duration::from_secs(30);
/// Interval at which a persisting failure is logged again.
const LOG_AGAIN: Duration = Duration::from_mins(10);

/// A change of the collection. The resulting state stays valid until the next event, even while requests fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event<T> {
    /// An object was created or updated.
    Apply(T),
    /// An object was deleted, or the caller's `map` returned `None` for it.
    Delete(Key),
    /// The complete list of objects, which replaces all that were known before.
    Reset(Vec<T>),
    /// The resource type does not exist, for example because its CRD is not installed, and the discovery API confirms
    /// that. Sent once; the next [`Event::Reset`] means that it exists again.
    Absent,
}

/// Lists and watches one collection.
pub struct Informer {
    client: Client,
    collection: Collection,
    counts: Arc<Counts>,
    health: watch::Sender<WatchHealth>,
    /// Whether the caller works without this informer, so that its failures are no reason for a warning.
    is_optional: bool,
}

impl fmt::Debug for Informer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Informer").field("collection", &self.collection).finish_non_exhaustive()
    }
}

impl Informer {
    /// `client` should not retry by itself, because the informer does.
    pub fn new(client: Client, collection: Collection) -> Self {
        Self {
            client,
            collection,
            counts: Arc::default(),
            health: watch::Sender::new(WatchHealth::new()),
            is_optional: false,
        }
    }

    /// Logs failures only at the level debug, because the caller has another way to read the objects.
    pub(crate) fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }

    /// Adds requests and failures to shared counters.
    #[must_use]
    pub fn counted_in(mut self, counts: Arc<Counts>) -> Self {
        self.counts = counts;
        self
    }

    /// Current health. Can be read while [`Informer::run`] runs.
    pub fn health(&self) -> watch::Receiver<WatchHealth> {
        self.health.subscribe()
    }

    /// Lists and watches the collection until `stop`. `map` converts objects; an object for which it returns `None`
    /// counts as not existing. `on_event` receives the changes. The future may be dropped at any time.
    pub async fn run<T: Send>(
        self,
        map: impl FnMut(&Object<'_>) -> Option<T> + Send,
        on_event: impl FnMut(Event<T>) + Send,
        stop: CancellationToken,
    ) {
        let running = RunningInformer {
            informer: self,
            map,
            on_event,
            schedule: Schedule::default(),
            known: Known::Nothing,
            version: String::new(),
            gone_since: None,
            logged: Logged { at: Instant::now(), is_polling: false },
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = running.run() => {}
        }
    }
}

/// What the caller was last told about the collection as a whole: nothing yet, a complete list, or that the resource
/// does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Known {
    Nothing,
    Listed,
    Absent,
}

/// What the log last said about the informer's state, to avoid repeating it.
struct Logged {
    /// When a state was last entered or logged.
    at: Instant,
    /// Whether the fallback from watching to periodic lists has been logged since the last working watch.
    is_polling: bool,
}

struct RunningInformer<M, E> {
    informer: Informer,
    map: M,
    on_event: E,
    schedule: Schedule,
    known: Known,
    /// The `resourceVersion` up to which the caller knows all changes; empty if the server gives none.
    version: String,
    /// Since when the discovery API has been confirming that the resource does not exist.
    gone_since: Option<Instant>,
    logged: Logged,
}

impl<T: Send, M: FnMut(&Object<'_>) -> Option<T> + Send, E: FnMut(Event<T>) + Send> RunningInformer<M, E> {
    /// Lists and watches forever.
    async fn run(mut self) {
        let mut next = Next::List;
        loop {
            let outcome = match next {
                Next::List => self.list().await,
                Next::Watch => self.watch().await,
            };
            let step = self.schedule.next_step(&outcome, !self.version.is_empty(), rand::random());
            self.record(&outcome);
            // Normally there is no pause between a list and its watch, or after a steady watch has ended.
            sleep(step.pause).await;
            next = step.next;
        }
    }

    async fn list(&mut self) -> Outcome {
        self.informer.counts.list_begins();
        match list_pages(&self.informer.client, &self.informer.collection, &mut self.map).await {
            Ok(Listed { objects, version }) => {
                self.version = version;
                (self.known, self.gone_since) = (Known::Listed, None);
                self.informer.health.send_modify(|health| health.is_synced = true);
                self.mark_alive();
                (self.on_event)(Event::Reset(objects));
                Outcome::Listed
            }
            Err(failure) if failure.kind == FailureKind::NotFound => self.not_found(failure).await,
            Err(failure) => Outcome::ListFailed(failure),
        }
    }

    /// Handles a 404 of a list. That status may also come from a proxy or from a server that is not ready, so the
    /// discovery API is asked whether the resource really is gone.
    async fn not_found(&mut self, failure: Failure) -> Outcome {
        if self.known == Known::Absent {
            self.mark_alive();
            return Outcome::Absent;
        }
        let is_gone = discovery::confirms_absence(&self.informer.client, &self.informer.collection).await;
        if !matches!(is_gone, Ok(true)) {
            self.gone_since = None;
        }
        match is_gone {
            Ok(true) => {
                let since = *self.gone_since.get_or_insert_with(Instant::now);
                if self.known == Known::Listed && since.elapsed() < GONE_FOR {
                    return Outcome::ListFailed(failure);
                }
                self.known = Known::Absent;
                self.version.clear();
                self.informer.health.send_modify(|health| health.is_synced = true);
                self.mark_alive();
                (self.on_event)(Event::Absent);
                Outcome::Absent
            }
            Ok(false) => Outcome::ListFailed(failure),
            Err(unknown) => {
                let text = format!("{}; discovery does not confirm it: {}", failure.text, unknown.text);
                Outcome::ListFailed(Failure::new(FailureKind::Unexpected, text))
            }
        }
    }

    async fn watch(&mut self) -> Outcome {
        self.informer.counts.watch_begins();
        let request = match self.informer.collection.watch(&self.version) {
            Ok(request) => request,
            Err(error) => return Outcome::WatchRefused(error.into()),
        };
        let begun = timeout(ANSWER_TIMEOUT, self.informer.client.request_events::<Box<RawValue>>(request)).await;
        let events = match begun {
            Ok(Ok(events)) => events,
            Ok(Err(error)) => return Outcome::WatchRefused(error.into()),
            Err(_elapsed) => return Outcome::WatchRefused(Failure::no_answer_within(ANSWER_TIMEOUT)),
        };
        self.mark_alive();
        self.informer.health.send_modify(|health| health.has_open_watch = true);
        let (mut events, mut progress) = (pin!(events), Progress::Nothing);
        // This timer delays nothing. It only signals that the watch has lasted long enough to count as working.
        let mut steady = pin!(sleep(STEADY_AFTER));
        let ends_at = Instant::now() + WATCH_TIMEOUT;
        let (mut dead_at, mut has_bookmarks) = (ends_at, false);
        let failure = loop {
            let event = tokio::select! {
                biased;
                () = &mut steady, if progress < Progress::Steady => {
                    progress = Progress::Steady;
                    self.note_progress(progress);
                    continue;
                }
                event = events.try_next() => event,
                () = sleep_until(dead_at) => {
                    break Some(Failure::new(FailureKind::NoResponse, "the watch stayed silent past its timeout"));
                }
            };
            has_bookmarks |= matches!(event, Ok(Some(WatchEvent::Bookmark(_))));
            if has_bookmarks {
                dead_at = ends_at.min(Instant::now() + SILENCE_TIMEOUT);
            }
            match event {
                Ok(Some(event)) => match self.pass_on(event) {
                    Ok(true) if progress < Progress::Delivered => {
                        progress = Progress::Delivered;
                        self.note_progress(progress);
                    }
                    Ok(_) => {}
                    Err(failure) => break Some(failure),
                },
                Ok(None) => break None,
                Err(error) => break Some(error.into()),
            }
            self.mark_alive();
        };
        self.informer.health.send_modify(|health| health.has_open_watch = false);
        Outcome::WatchEnded(progress, failure)
    }

    /// Passes a watch event to the caller, and records its version. Returns true for a change of an object, and false
    /// for a bookmark.
    fn pass_on(&mut self, event: WatchEvent<Box<RawValue>>) -> Result<bool, Failure> {
        let (json, exists) = match event {
            WatchEvent::Added(json) | WatchEvent::Modified(json) => (json, true),
            WatchEvent::Deleted(json) => (json, false),
            WatchEvent::Bookmark(bookmark) => {
                self.version = bookmark.metadata.resource_version;
                return Ok(false);
            }
            WatchEvent::Error(status) => return Err(status.as_ref().into()),
        };
        if let Some(object) = Object::of(&json) {
            let mapped = if exists { (self.map)(&object) } else { None };
            if !object.version.is_empty() {
                self.version = object.version;
            }
            (self.on_event)(mapped.map_or(Event::Delete(object.key), Event::Apply));
        }
        Ok(true)
    }

    fn note_progress(&mut self, progress: Progress) {
        self.schedule.note_progress(progress);
        self.enter(State::Watching);
    }

    /// Records that the API server has just confirmed that the known objects are current.
    fn mark_alive(&self) {
        self.informer.health.send_modify(|health| health.alive_at = Instant::now());
    }

    /// Updates health and log after a request.
    fn record(&mut self, outcome: &Outcome) {
        if let Some(failure) = outcome.failure() {
            self.informer.counts.failed();
            self.informer.health.send_modify(|health| {
                health.is_forbidden = failure.kind == FailureKind::Forbidden;
                health.last_error = Some(failure.text.as_str().into());
            });
            tracing::debug!(collection = %self.name(), error = failure.text, "list or watch failed");
        } else if *outcome == Outcome::WatchEnded(Progress::Nothing, None) {
            self.informer.counts.failed();
            let text = "watch ended at once, without an event";
            self.informer.health.send_modify(|health| health.last_error = Some(text.into()));
        }
        if *outcome == Outcome::Absent {
            self.enter(State::Absent);
        } else if self.schedule.is_failing() {
            self.enter(State::Failing);
        } else if self.schedule.is_polling() {
            self.enter(State::Polling);
        }
    }

    /// Updates the state in [`WatchHealth`]. Logs the start and end of failures and of polling, and repeats a lasting
    /// failure every [`LOG_AGAIN`].
    fn enter(&mut self, state: State) {
        let before = self.informer.health.borrow().state;
        let was_logged = state == before && (state != State::Failing || self.logged.at.elapsed() < LOG_AGAIN);
        if was_logged {
            return;
        }
        self.informer.health.send_modify(|health| health.state = state);
        self.logged.at = Instant::now();
        let was_polling = self.logged.is_polling;
        self.logged.is_polling = state == State::Polling || (was_polling && state != State::Watching);
        let error = self.informer.health.borrow().last_error.clone().unwrap_or_default();
        let collection = self.name();
        match state {
            _ if self.informer.is_optional => {}
            State::Failing => {
                tracing::warn!(
                    %collection, error = &*error,
                    "cannot list or watch, retrying; the last known state stays valid"
                );
            }
            State::Polling if !was_polling => {
                tracing::warn!(%collection, error = &*error, "cannot watch, listing regularly instead");
            }
            State::Watching | State::Polling if before != State::Starting => {
                tracing::info!(%collection, "objects are kept up to date again");
            }
            _ => {}
        }
    }

    fn name(&self) -> String {
        let collection = &self.informer.collection;
        match collection.namespace() {
            Some(namespace) => format!("{namespace}/{}", collection.plural()),
            None => collection.plural().to_owned(),
        }
    }
}

//! The health of an informer, which lists and watches Kubernetes objects: whether its objects are up to date, what
//! failed last, and how many requests it has made.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// State of an informer. A successful list does not yet change it to `Watching`: that needs a watch that has delivered
/// a change, or has stayed open for 10 s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum State {
    /// The initial state, until the first watch works or another state applies. The first list may already be complete.
    Starting,
    /// A watch delivers all changes.
    Watching,
    /// Watching is forbidden, so the collection is listed regularly.
    Polling,
    /// The resource does not exist.
    Absent,
    /// Lists or watches fail.
    Failing,
}

/// The health of an informer. The last known objects stay valid in every state.
#[derive(Debug, Clone)]
pub struct WatchHealth {
    /// What the informer does at the moment.
    pub state: State,
    /// Whether the caller has received a complete list at least once, or was told that the resource does not exist.
    pub is_synced: bool,
    /// Whether a watch is open at this moment, so that a change would be reported at once.
    pub has_open_watch: bool,
    /// When the API server last confirmed that the known objects are current; at first, when the informer was created.
    pub alive_at: Instant,
    /// Whether the last failure was a missing permission or an unsupported verb. It is kept after the informer has
    /// recovered.
    pub is_forbidden: bool,
    /// The text of the last failure. It is kept after the informer has recovered.
    pub last_error: Option<Arc<str>>,
}

impl WatchHealth {
    pub(crate) fn new() -> Self {
        let alive_at = Instant::now();
        Self {
            state: State::Starting,
            is_synced: false,
            has_open_watch: false,
            alive_at,
            is_forbidden: false,
            last_error: None,
        }
    }

    /// Time since the API server last confirmed that the known objects are current. A quiet watch does so about
    /// once a minute.
    pub fn stale_for(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.alive_at)
    }
}

/// Counters of requests. Several informers may share them.
#[derive(Debug, Default)]
pub struct Counts {
    lists: AtomicU64,
    watches: AtomicU64,
    failures: AtomicU64,
}

impl Counts {
    /// Number of lists that were started. A list with several pages counts once.
    pub fn lists(&self) -> u64 {
        self.lists.load(Ordering::Relaxed)
    }

    /// Number of watches that were started, including those that the server refused.
    pub fn watches(&self) -> u64 {
        self.watches.load(Ordering::Relaxed)
    }

    /// Number of failed lists and watches, including watches that ended early without an event.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    pub(crate) fn list_begins(&self) {
        self.lists.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn watch_begins(&self) {
        self.watches.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn failed(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }
}

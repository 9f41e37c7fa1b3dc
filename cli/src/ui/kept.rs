//! Reads the cluster in the background, and keeps the latest results, so that a slow cluster delays a page by at most
//! `PATIENCE`. A *reader* is a task that repeats one such *reading*. Only the visit of a page starts it, and it ends by
//! itself when the visits end.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// Max number of keys in one `Kept`. The least recently visited one is evicted to make room for a new one.
const SLOTS: usize = 20;
/// For how long a visit that starts a reader waits, if there is no result or only a stale one. Other visits never wait.
const PATIENCE: Duration = Duration::from_secs(1);
/// The age from which a reading is stale. Pages then warn of its age.
pub const STALE: SignedDuration = SignedDuration::from_mins(1);

pub struct Latest<T> {
    /// The result of the last successful reading.
    pub value: Option<Arc<T>>,
    /// When the reading of `value` began, or else the last attempt. `None` while the first one is still running.
    pub time: Option<Timestamp>,
    /// Why the last attempt has failed; `None` if it has succeeded.
    pub error: Option<String>,
}

struct Slot<T> {
    latest: watch::Sender<Latest<T>>,
    visited: watch::Sender<Instant>,
    /// At most one task, which ends if the slot is dropped.
    reader: JoinSet<()>,
}

/// A cache whose values are refreshed by one background task per key, for as long as pages keep visiting that key.
pub struct Kept<T> {
    slots: Mutex<HashMap<String, Slot<T>>>,
    /// The min time between the beginnings of two readings. A slow reading is followed by a pause of its own length.
    period: Duration,
    /// For how long after the last visit further readings begin.
    linger: Duration,
}

impl<T: Send + Sync + 'static> Kept<T> {
    pub fn new(period: Duration, linger: Duration) -> Self {
        Self { slots: Mutex::default(), period, linger }
    }

    pub fn forget(&self, key: &str) {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }

    /// Starts the reader of `key` unless it runs, and returns a future of the latest result, which need not be awaited.
    /// `read` gets the former result.
    pub fn visit<R, F>(&self, key: &str, read: R) -> impl Future<Output = Latest<T>> + use<T, R, F>
    where
        R: Fn(Option<Arc<T>>) -> F + Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        let oldest = slots.iter().min_by_key(|(_, slot)| *slot.visited.borrow()).map(|(key, _)| key.clone());
        if let Some(oldest) = oldest.filter(|_| slots.len() >= SLOTS && !slots.contains_key(key)) {
            slots.remove(&oldest);
        }
        let slot = slots.entry(key.into()).or_insert_with(|| Slot {
            latest: watch::Sender::new(Latest { value: None, time: None, error: None }),
            visited: watch::Sender::new(Instant::now()),
            reader: JoinSet::new(),
        });
        slot.visited.send_replace(Instant::now());
        slot.reader.try_join_next();
        let (latest, visited, &Self { period, linger, .. }) = (slot.latest.clone(), slot.visited.subscribe(), self);
        let (mut changes, has_rested) = (latest.subscribe(), slot.reader.is_empty());
        if has_rested {
            slot.reader.spawn(async move {
                loop {
                    let (time, began, former) = (Some(Timestamp::now()), Instant::now(), latest.borrow().value.clone());
                    let result = Box::pin(read(former)).await;
                    latest.send_modify(|it| match result {
                        Ok(value) => *it = Latest { value: Some(Arc::new(value)), time, error: None },
                        Err(error) if it.value.is_some() => it.error = Some(format!("{error:#}")),
                        Err(error) => (it.time, it.error) = (time, Some(format!("{error:#}"))),
                    });
                    // The pause is at least as long as the reading, so that a slow cluster gets time to recover.
                    sleep(period.saturating_sub(began.elapsed()).max(began.elapsed())).await;
                    if visited.borrow().elapsed() >= linger {
                        break;
                    }
                }
            });
        }
        async move {
            if has_rested && changes.borrow().time.is_none_or(|time| Timestamp::now().duration_since(time) >= STALE) {
                let _ = timeout(PATIENCE, changes.changed()).await;
            }
            let Latest { value, time, error } = &*changes.borrow();
            Latest { value: value.clone(), time: *time, error: error.clone() }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_or_failed_reading_leaves_the_former_and_reading_ends_with_the_visits() {
        static READS: AtomicU32 = AtomicU32::new(0);
        let kept = Kept::new(Duration::from_secs(10), Duration::from_secs(100));
        let read = |_| async {
            if READS.fetch_add(1, Relaxed) > 0 {
                sleep(Duration::from_secs(20)).await;
                anyhow::bail!("late");
            }
            Ok("first")
        };
        for (pause, error) in [(0, None), (15, None), (20, Some("late"))] {
            sleep(Duration::from_secs(pause)).await;
            let (began, latest) = (Instant::now(), kept.visit("", read).await);
            assert_eq!((*latest.value.unwrap(), latest.error.as_deref(), Instant::now()), ("first", error, began));
        }
        sleep(Duration::from_hours(1)).await;
        assert_eq!(READS.load(Relaxed), 5, "they begin after 0, 10, 50, 90 and 130 s");
    }
}

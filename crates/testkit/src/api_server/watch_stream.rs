//! Streams the events of one watch on the fake API server: the changes after a resource version, and periodic
//! bookmarks, until the watch times out or a test ends it.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::world::{Change, Form, Place, World};

/// How often a watch sends a bookmark event when it has no changes to send.
pub(super) const BOOKMARK_EVERY: Duration = Duration::from_mins(1);

pub(super) struct WatchStream {
    pub(super) world: Arc<Mutex<World>>,
    pub(super) changed: watch::Receiver<()>,
    /// The resource version up to which changes have been sent.
    pub(super) position: u64,
    /// The sequence number of this watch, which decides whether a test has ended it or made it hang. See
    /// `World::last_watch`.
    pub(super) number: u64,
    pub(super) end_at: Instant,
    pub(super) bookmark_at: Instant,
    pub(super) place: Place,
    pub(super) form: Form,
}

enum Next {
    Event(Value),
    Wait,
    End,
}

impl WatchStream {
    pub(super) fn events(self) -> impl Stream<Item = Value> {
        stream::unfold(Some(self), |watching| async move { watching?.next().await })
    }

    async fn next(mut self) -> Option<(Value, Option<Self>)> {
        loop {
            match self.poll() {
                Next::Event(event) => {
                    let is_last = event["type"] == "ERROR";
                    return Some((event, (!is_last).then_some(self)));
                }
                Next::End => return None,
                Next::Wait => {
                    let is_dead = self.number <= self.world.lock().dead;
                    let wake_at = self.bookmark_at.min(self.end_at);
                    tokio::select! {
                        changed = self.changed.changed() => changed.ok()?,
                        () = sleep_until(wake_at), if !is_dead && !self.world.lock().is_stopped => {}
                    }
                }
            }
        }
    }

    fn poll(&mut self) -> Next {
        let world = self.world.lock();
        if world.is_stopped || self.number <= world.dead {
            return Next::Wait;
        }
        if self.number <= world.ended || Instant::now() >= self.end_at {
            return Next::End;
        }
        if self.position < world.oldest {
            let error =
                json!({"kind": "Status", "code": 410, "reason": "Expired", "message": "too old resource version"});
            return Next::Event(json!({"type": "ERROR", "object": error}));
        }
        let is_mine = |change: &&Change| {
            change.revision > self.position
                && change.plural == self.place.plural
                && self.place.namespace.as_ref().is_none_or(|namespace| *namespace == change.namespace)
        };
        if let Some(change) = world.changes.iter().find(is_mine) {
            self.position = change.revision;
            return Next::Event(json!({"type": change.kind, "object": self.form.of(&change.object)}));
        }
        self.position = world.revision;
        if Instant::now() < self.bookmark_at {
            return Next::Wait;
        }
        self.bookmark_at = Instant::now() + BOOKMARK_EVERY;
        let metadata = json!({"resourceVersion": self.position.to_string()});
        Next::Event(json!({"type": "BOOKMARK", "object": {"kind": "Fake", "apiVersion": "v1", "metadata": metadata}}))
    }
}

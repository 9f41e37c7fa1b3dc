//! The events that sidecars have not read yet.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::task::Context;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::event_queue::EventQueue;
use crate::core::distribution::object_version::Event;
use crate::core::distribution::sidecars::{Sidecar, StreamId};

/// Events that wait until the connection takes them.
#[derive(Debug)]
pub struct StreamQueue {
    pub kind: ApiKind,
    events: Mutex<EventQueue>,
    waker: AtomicWaker,
}

impl StreamQueue {
    pub fn new(kind: ApiKind) -> Self {
        Self { kind, events: Mutex::default(), waker: AtomicWaker::new() }
    }

    /// Returns whether the event was merged into a waiting one. To be followed by [`StreamQueue::wake`].
    pub fn push(&self, event: Event) -> bool {
        self.events.lock().push(event)
    }

    /// The next event. If there is none, the task is woken when one arrives.
    pub fn pop(&self, cx: &Context<'_>) -> Option<Event> {
        self.waker.register(cx.waker());
        self.events.lock().pop()
    }

    pub fn wake(&self) {
        self.waker.wake();
    }
}

/// The queues of the streams of a namespace.
#[derive(Clone, Copy)]
pub struct Queues<'a>(pub(super) &'a HashMap<StreamId, Arc<StreamQueue>>);

impl Queues<'_> {
    /// Number of the events that the sidecar has not read.
    pub fn waiting(self, sidecar: &Sidecar) -> usize {
        let streams = ApiKind::ALL.into_iter().flat_map(|kind| sidecar.streams(kind));
        streams.filter_map(|stream| self.0.get(&stream)).map(|queue| queue.events.lock().len()).sum()
    }

    /// Names of the objects that those of a kind are about.
    pub fn names(self, sidecar: &Sidecar, kind: ApiKind) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for queue in sidecar.streams(kind).filter_map(|stream| self.0.get(&stream)) {
            names.extend(queue.events.lock().names().map(ToOwned::to_owned));
        }
        names
    }
}

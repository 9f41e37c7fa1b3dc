//! The queue of each update stream of a sidecar. The namespace's index pushes events, and the task of the sidecar's
//! connection pops them when it can send more.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::task::Context;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use crate::core::api_kind::ApiKind;
use crate::core::distribution::event_queue::EventQueue;
use crate::core::distribution::object_version::Event;
use crate::core::distribution::sidecars::{Sidecar, StreamId};

/// The events of one stream that its connection has not taken yet, and the waker of that connection's task.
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

    /// Queues an event. Returns whether it was merged into a queued event of the same object, as happens when the queue
    /// is full. The caller must call [`StreamQueue::wake`] afterwards.
    pub fn push(&self, event: Event) -> bool {
        self.events.lock().push(event)
    }

    /// Takes the next event, if there is one. Registers the task of `cx` to be woken when another arrives.
    pub fn pop(&self, cx: &Context<'_>) -> Option<Event> {
        self.waker.register(cx.waker());
        self.events.lock().pop()
    }

    pub fn wake(&self) {
        self.waker.wake();
    }
}

/// A view of the queues of all streams in a namespace, for the diagnostic pages.
#[derive(Clone, Copy)]
pub struct Queues<'a>(pub(super) &'a HashMap<StreamId, Arc<StreamQueue>>);

impl Queues<'_> {
    /// Number of events that are queued for the sidecar, over all its streams.
    pub fn waiting(self, sidecar: &Sidecar) -> usize {
        let streams = ApiKind::ALL.into_iter().flat_map(|kind| sidecar.streams(kind));
        streams.filter_map(|stream| self.0.get(&stream)).map(|queue| queue.events.lock().len()).sum()
    }

    /// Names of the objects of `kind` for which an event is queued for the sidecar.
    pub fn names(self, sidecar: &Sidecar, kind: ApiKind) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for queue in sidecar.streams(kind).filter_map(|stream| self.0.get(&stream)) {
            names.extend(queue.events.lock().names().map(ToOwned::to_owned));
        }
        names
    }
}

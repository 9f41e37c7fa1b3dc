//! The events of one stream, from the index to the connection of the sidecar.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use super::{ResourceStore, Shard};
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::event_queue::EventQueue;
use crate::core::index::{Caller, Sent};
use crate::core::object_version::Event;
use crate::core::sidecars::{Sidecar, StreamId};

/// Events that wait until the connection takes them.
#[derive(Debug)]
pub struct StreamQueue {
    pub kind: ApiKind,
    events: Mutex<EventQueue>,
    waker: AtomicWaker,
}

impl StreamQueue {
    fn new(kind: ApiKind) -> Self {
        Self { kind, events: Mutex::default(), waker: AtomicWaker::new() }
    }

    /// Returns whether the event was merged into a waiting one. To be followed by [`StreamQueue::wake`].
    pub fn push(&self, event: Event) -> bool {
        self.events.lock().push(event)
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

/// Dropping it closes the stream.
pub struct EventStream {
    store: Arc<ResourceStore>,
    shard: Arc<Shard>,
    queue: Arc<StreamQueue>,
    caller: Caller,
    stream: StreamId,
}

impl EventStream {
    pub(super) fn open(store: Arc<ResourceStore>, kind: ApiKind, caller: Caller, connection: u64) -> Self {
        let stream = StreamId { connection, number: store.next_stream.fetch_add(1, Ordering::Relaxed) };
        let shard = store.shard(&caller.namespace);
        let queue = Arc::new(StreamQueue::new(kind));
        shard.state.lock().stream_queues.insert(stream, Arc::clone(&queue));
        store.change_shard(&caller.namespace, &shard, |index, now| index.subscribe(kind, &caller.sidecar, stream, now));
        Self { store, shard, queue, caller, stream }
    }

    pub fn kind(&self) -> ApiKind {
        self.queue.kind
    }

    pub fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Event> {
        self.queue.waker.register(cx.waker());
        let Some(event) = self.queue.events.lock().pop() else {
            return Poll::Pending;
        };
        let now = self.store.now();
        if self.kind().is_remembered() {
            let sent = Sent { stream: self.stream, event: &event, now };
            self.shard.state.lock().index.sent(self.kind(), &self.caller.sidecar, sent);
        }
        self.store.metrics.event_sent(self.kind(), now.saturating_sub(event.at));
        Poll::Ready(event)
    }
}

impl Drop for EventStream {
    fn drop(&mut self) {
        self.shard.state.lock().stream_queues.remove(&self.stream);
        let Self { store, shard, queue, caller, stream } = self;
        store.change_shard(&caller.namespace, shard, |index, now| {
            index.unsubscribe(queue.kind, &caller.sidecar, *stream, now)
        });
    }
}

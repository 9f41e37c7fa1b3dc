//! One update stream of a sidecar. It is registered with the namespace's index, and hands the queued events to the
//! sidecar's connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use super::stream_queue::StreamQueue;
use super::{ResourceStore, Shard};
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::index::{Caller, Sent};
use crate::core::distribution::object_version::Event;
use crate::core::distribution::sidecars::StreamId;

/// The receiving end of a stream's queue of events. Dropping it removes the stream from the index.
pub struct EventStream {
    store: Arc<ResourceStore>,
    shard: Arc<Shard>,
    queue: Arc<StreamQueue>,
    caller: Caller,
    stream: StreamId,
}

impl ResourceStore {
    /// Opens an update stream of `kind` for the caller. `connection` is the number that identifies the sidecar's
    /// connection.
    pub fn subscribe(self: &Arc<Self>, kind: ApiKind, caller: Caller, connection: u64) -> EventStream {
        EventStream::open(Arc::clone(self), kind, caller, connection)
    }
}

impl EventStream {
    fn open(store: Arc<ResourceStore>, kind: ApiKind, caller: Caller, connection: u64) -> Self {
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
        let Some(event) = self.queue.pop(cx) else {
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

//! The input queues of the hub, which is the task that owns a replica's sidecar streams, and the handles that fill
//! them.
//!
//! A *link* between a follower and the leader carries the follower's lease requests and the messages of all its
//! streams. So links have their own queue, and the hub alternates between it and the queue of streams. In the queue of
//! streams, each namespace has a limited number of permits. However many streams a namespace has, it can put only that
//! many inputs ahead of another namespace.

use std::sync::Arc;

use client_limits::KeyedSemaphores;
use proto::placement::absences::{AbsenceList, ListAbsences};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::timeout;

use super::shutdown::{COMMIT_TIMEOUT, REPORT_TIMEOUT, Stage};
use super::{Gate, Input, NamespaceSummary};

/// Capacity of each queue, and the number of permits of each namespace. Senders wait when either is used up.
const CAPACITY: usize = 1024;

pub(super) struct Inbox {
    links: mpsc::Receiver<Input>,
    streams: mpsc::Receiver<(Input, OwnedSemaphorePermit)>,
    /// Whether the last input came from a stream, so that the queue of links has priority next.
    is_turn_of_links: bool,
}

#[derive(Clone, Debug)]
pub struct HubHandle {
    links: mpsc::Sender<Input>,
    streams: mpsc::Sender<(Input, OwnedSemaphorePermit)>,
    permits: Arc<KeyedSemaphores<Arc<str>>>,
    accepts: watch::Receiver<bool>,
    gate: watch::Receiver<Gate>,
}

/// Sends the inputs of one namespace's streams.
#[derive(Debug)]
pub struct NamespaceHandle {
    streams: mpsc::Sender<(Input, OwnedSemaphorePermit)>,
    permits: Arc<Semaphore>,
}

impl Inbox {
    pub fn new(accepts: watch::Receiver<bool>, gate: watch::Receiver<Gate>) -> (Self, HubHandle) {
        let (to_links, links) = mpsc::channel(CAPACITY);
        let (to_streams, streams) = mpsc::channel(CAPACITY);
        let permits = Arc::new(KeyedSemaphores::new(CAPACITY));
        let handle = HubHandle { links: to_links, streams: to_streams, permits, accepts, gate };
        (Self { links, streams, is_turn_of_links: false }, handle)
    }

    /// Waits for the next input, alternating between both queues. Inputs of streams are taken only once the future
    /// `room` has completed, which lets the caller apply backpressure to them.
    pub async fn next(&mut self, room: impl Future<Output = ()>) -> Option<Input> {
        let Self { links, streams, is_turn_of_links } = self;
        if std::mem::take(is_turn_of_links)
            && let Ok(input) = links.try_recv()
        {
            return Some(input);
        }
        let stream = async {
            room.await;
            streams.recv().await
        };
        tokio::select! {
            biased;
            Some((input, _permit)) = stream => {
                *is_turn_of_links = true;
                Some(input)
            }
            Some(input) = links.recv() => Some(input),
            else => None,
        }
    }

    /// Takes all inputs that are in the queues now.
    pub fn drain(&mut self) -> Vec<Input> {
        let Self { links, streams, .. } = self;
        let mut inputs: Vec<_> = (0..links.len()).map_while(|_| links.try_recv().ok()).collect();
        inputs.extend((0..streams.len()).map_while(|_| streams.try_recv().ok()).map(|(input, _permit)| input));
        inputs
    }
}

impl HubHandle {
    /// Waits briefly until hosts that have left are removed from the tables, and then makes the hub refuse new streams
    /// and start no more rounds of table updates. Call it before transferring Raft leadership.
    pub async fn leave(&self) {
        let (done, is_done) = oneshot::channel();
        self.send(Input::Enter(Stage::Committing { _done: done })).await;
        drop(timeout(COMMIT_TIMEOUT, is_done).await);
        self.send(Input::Enter(Stage::Leaving)).await;
    }

    /// Ends all streams. Call it after the transfer of leadership, while the link to the leader still works.
    pub async fn end_streams(&self) {
        let (done, is_done) = oneshot::channel();
        self.send(Input::Enter(Stage::Reporting { _done: done })).await;
        drop(timeout(REPORT_TIMEOUT, is_done).await);
    }

    /// Sends an input that does not come from a sidecar's stream. Does nothing during shutdown, when the hub has ended.
    pub async fn send(&self, input: Input) {
        // Reserve a slot first, to keep this future small: one that waits in `send` would store the input twice.
        if let Ok(permit) = self.links.reserve().await {
            permit.send(input);
        }
    }

    /// Returns the handle through which the streams of `namespace` send their inputs.
    pub fn of_namespace(&self, namespace: Arc<str>) -> NamespaceHandle {
        NamespaceHandle { streams: self.streams.clone(), permits: self.permits.of(namespace) }
    }

    /// Whether this replica accepts new streams, which it does while its lease is valid. A follower gets that lease
    /// from the leader, and the leader has it while a quorum confirms its leadership.
    pub fn accepts(&self) -> watch::Receiver<bool> {
        self.accepts.clone()
    }

    /// The protocols of sidecars that this replica may serve.
    pub fn gate(&self) -> watch::Receiver<Gate> {
        self.gate.clone()
    }

    /// Asks the hub for all namespaces with their hosts. Returns `None` on a follower.
    pub async fn summaries(&self) -> Option<Vec<NamespaceSummary>> {
        let (reply, summaries) = oneshot::channel();
        self.send(Input::Summarize(reply)).await;
        summaries.await.ok().flatten()
    }

    /// Asks the hub which sidecars have lost their stream and not reconnected. Returns `None` on a follower, and during
    /// shutdown.
    pub async fn absences(&self, request: ListAbsences) -> Option<AbsenceList> {
        let (reply, list) = oneshot::channel();
        self.send(Input::ListAbsences(request, reply)).await;
        list.await.ok()
    }
}

impl NamespaceHandle {
    /// Sends an input once the namespace has a free permit. Does nothing during shutdown, when the hub has ended.
    pub async fn send(&self, input: Input) {
        let Ok(of_namespace) = Arc::clone(&self.permits).acquire_owned().await else { return };
        if let Ok(permit) = self.streams.reserve().await {
            permit.send((input, of_namespace));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;
    use tokio::task::JoinSet;

    use super::*;
    use crate::core::StreamId;
    use crate::status::Ending;

    /// An input of a stream that can be recognised by `seq`.
    fn of_stream(seq: u64) -> Input {
        Input::Closed { stream: StreamId { replica: 1, seq }, ending: Ending::HalfClosed }
    }

    fn of_link(link: u64) -> Input {
        Input::LeaderDisconnected { link }
    }

    /// The number in an input, and whether it comes from a link.
    fn number(input: Option<Input>) -> (u64, bool) {
        match input {
            Some(Input::Closed { stream, .. }) => (stream.seq, false),
            Some(Input::LeaderDisconnected { link }) => (link, true),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn links_and_streams_are_served_in_turn() {
        let (mut inbox, hub) = Inbox::new(watch::channel(true).1, Gate::always_open());
        let streams = hub.of_namespace("a".into());
        for count in 0..3 {
            streams.send(of_stream(count)).await;
            hub.send(of_link(count)).await;
        }
        for count in 0..3 {
            assert_eq!(number(inbox.next(ready(())).await), (count, false));
            assert_eq!(number(inbox.next(ready(())).await), (count, true));
        }
    }

    #[tokio::test]
    async fn a_namespace_with_many_streams_delays_others_by_its_permits_only() {
        const MODEST: u64 = u64::MAX;
        let (mut inbox, hub) = Inbox::new(watch::channel(true).1, Gate::always_open());
        let mut busy = JoinSet::new();
        for seq in 0..10 * CAPACITY as u64 {
            let streams = hub.of_namespace("busy".into());
            busy.spawn(async move {
                loop {
                    streams.send(of_stream(seq)).await;
                }
            });
        }
        while inbox.streams.len() < CAPACITY {
            tokio::task::yield_now().await;
        }
        let modest = hub.of_namespace("modest".into());
        let mut earlier = 0;
        let served = async {
            while number(inbox.next(ready(())).await).0 != MODEST {
                earlier += 1;
            }
        };
        tokio::join!(biased; modest.send(of_stream(MODEST)), served);
        assert!(earlier < 2 * CAPACITY, "{earlier}");
    }

    #[tokio::test]
    async fn links_are_served_while_streams_wait_for_room() {
        let (mut inbox, hub) = Inbox::new(watch::channel(true).1, Gate::always_open());
        hub.of_namespace("a".into()).send(of_stream(1)).await;
        hub.send(of_link(2)).await;
        assert_eq!(number(inbox.next(pending()).await), (2, true));
        assert!(inbox.next(pending()).now_or_never().is_none());
        assert_eq!(number(inbox.next(ready(())).await), (1, false));
    }

    #[tokio::test]
    async fn inputs_of_both_queues_are_taken_at_once() {
        let (mut inbox, hub) = Inbox::new(watch::channel(true).1, Gate::always_open());
        hub.of_namespace("a".into()).send(of_stream(1)).await;
        hub.send(of_link(2)).await;
        let taken: Vec<_> = inbox.drain().into_iter().map(|input| number(Some(input)).0).collect();
        assert_eq!(taken, [2, 1]);
    }
}

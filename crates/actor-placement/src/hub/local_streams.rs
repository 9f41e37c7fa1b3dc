//! The sidecar streams that are connected to this replica, whether it leads or not, and their send queues for the
//! leader's *orders* (LOCK, UPDATE, UNLOCK).
//!
//! There are two kinds of leases here. The replica's lease, which a leader renews, lets it keep its streams. A
//! sidecar's lease, which this replica renews, lets that sidecar run actors.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tonic::Code;

use super::Gate;
use super::context::Context;
use super::translator::{Delivery, Translator};
use crate::core::{
    Grant, Message, Moment, Outgoing, Protocol, Renewals, ReplicaLease, ReplicaStreams, StreamId, StreamState,
};
use crate::metrics::OfReason;
use crate::outbox::{NotQueued, Outbox};
use crate::status::Ending;
use crate::wire;

pub(super) struct LocalStreams {
    context: Arc<Context>,
    lease: ReplicaLease,
    /// Whether new streams are accepted.
    accepts: watch::Sender<bool>,
    streams: ReplicaStreams,
    /// The send queue of each open stream.
    outboxes: HashMap<StreamId, Outbox>,
    translator: Translator,
    /// The leases of the sidecars.
    renewals: Renewals<Bytes>,
    /// Streams whose send queue may still contain orders.
    behind: BTreeSet<StreamId>,
}

impl LocalStreams {
    pub fn new(context: Arc<Context>, accepts: watch::Sender<bool>) -> Self {
        let (streams, outboxes, behind) = (ReplicaStreams::default(), HashMap::new(), BTreeSet::new());
        let translator = Translator::new(context.metrics.in_scheduler.clone());
        Self {
            context,
            lease: ReplicaLease::default(),
            accepts,
            streams,
            outboxes,
            translator,
            renewals: Renewals::default(),
            behind,
        }
    }

    /// Renews the replica's lease, counting from `asked`. On a follower, that is when it sent the request that the
    /// leader granted. On the leader, it is when its leadership was last confirmed.
    pub fn renew_lease(&mut self, asked: Moment) {
        self.lease.renew(asked);
    }

    pub fn revoke_lease(&mut self) {
        self.lease.revoke();
    }

    /// Age of the replica's lease. If it has none, the uptime of the process.
    pub fn lease_age(&self, now: Moment) -> Duration {
        self.lease.age(now).unwrap_or_else(|| self.context.clock.uptime())
    }

    /// Tells the gRPC service whether to accept new streams, which it may while the replica's lease is valid.
    pub fn publish(&self, now: Moment) {
        let accepts = self.lease.is_valid(now);
        self.accepts.send_if_modified(|known| std::mem::replace(known, accepts) != accepts);
    }

    /// If the replica's lease and its grace period have expired, ends all streams, and also forgets ended streams that
    /// were remembered for the next leader. Returns whether it ended any open stream.
    pub fn end_without_lease(&mut self, now: Moment) -> bool {
        if !self.lease.is_over(now) {
            return false;
        }
        // Publish before ending the streams, so that a sidecar that reconnects at once is refused.
        self.publish(now);
        let loses_streams = !self.outboxes.is_empty();
        self.end_open(&Ending::LostLeadership);
        self.streams.clear();
        loses_streams
    }

    pub fn count(&self) -> usize {
        self.outboxes.len()
    }

    pub fn count_leased(&self) -> usize {
        self.renewals.count()
    }

    /// Number of open streams that got no lease, because the previous leases of their hosts kept expiring.
    pub fn count_withdrawn(&self) -> usize {
        self.renewals.count_withdrawn()
    }

    pub fn contains(&self, stream: StreamId) -> bool {
        self.outboxes.contains_key(&stream)
    }

    /// Whether the sidecar of this stream stops its actors by itself when the replica becomes unreachable, because it
    /// has a lease, or uses the scheduler's protocol and so sends pings.
    pub fn notices_silence(&self, stream: StreamId) -> bool {
        let sends_pings = |outbox: &Outbox| outbox.protocol() == Protocol::Rendezvous;
        self.renewals.contains(stream) || self.outboxes.get(&stream).is_some_and(sends_pings)
    }

    pub fn namespace(&self, stream: StreamId) -> Option<&Arc<str>> {
        self.streams.namespace(stream)
    }

    pub fn of_namespace(&self, namespace: &Arc<str>) -> impl Iterator<Item = StreamId> {
        self.outboxes.keys().copied().filter(move |stream| self.streams.namespace(*stream) == Some(namespace))
    }

    /// All streams by namespace, for a new leader.
    pub fn announce(&mut self, now: Moment) -> BTreeMap<Arc<str>, Vec<StreamState>> {
        self.streams.announce(now)
    }

    /// The open streams whose protocol `gate` does not allow.
    pub fn shut_out(&self, gate: Gate) -> BTreeSet<StreamId> {
        self.outboxes.iter().filter(|(_, outbox)| !gate.admits(outbox.protocol())).map(|(stream, _)| *stream).collect()
    }

    /// Adds a stream, and records in `state` whether its sidecar gets a lease. Refuses the stream and returns false if
    /// the replica's own lease is not valid, or if `gate` does not allow its protocol.
    pub fn open(&mut self, namespace: Arc<str>, state: &mut StreamState, outbox: Outbox, gate: Gate) -> bool {
        if !self.lease.is_valid(state.opened) || !gate.admits(outbox.protocol()) {
            outbox.end(&Ending::NotLeader { node: self.context.consensus.name().to_owned() });
            return false;
        }
        if outbox.protocol() == Protocol::Rendezvous {
            // A failure is ignored: it means that the stream has ended, which its reader reports.
            let _queued = outbox.send(self.translator.open(state.opened, state.stream, namespace.clone()));
        }
        state.host.leased = self.context.options.settings.leases && self.lease_to(&namespace, state);
        self.outboxes.insert(state.stream, outbox);
        self.streams.opened(namespace, state.clone());
        true
    }

    /// Tries to give a new stream's sidecar a lease, and returns whether it got one.
    fn lease_to(&mut self, namespace: &Arc<str>, state: &StreamState) -> bool {
        let grant = self.renewals.open(namespace, state);
        if grant == Grant::Withdrawn {
            self.context.metrics.withdrawn_leases.inc();
            if let Some(left_out) = self.context.log_limiter.next(namespace.clone()) {
                tracing::warn!(
                    %namespace, app_id = %state.host.id, host = %state.host.name, left_out,
                    "a sidecar gets no lease, because its previous leases expired despite renewals: check that \
                     dapr.io/actors-disseminate-timeout is at least 10s, and that the pod gets enough CPU"
                );
            }
        }
        grant == Grant::Leased
    }

    /// Records a message of a sidecar. Returns whether to pass it on to the leader, which needs neither
    /// acknowledgements of lease renewals nor the repeated reports of daprd 1.16.
    pub fn receive(&mut self, stream: StreamId, message: &Message) -> bool {
        let now = self.context.clock.now();
        !self.renewals.answers_renewal(now, stream, message.operation) && self.streams.received(stream, message)
    }

    /// Puts an order into the send queue of a stream. If the queue is full, the stream is ended, and the caller must
    /// then call `forget` or `remember_end`.
    pub fn deliver(&mut self, stream: StreamId, delivery: &mut Delivery) -> Result<(), NotQueued> {
        let Some(outbox) = self.outboxes.get(&stream) else { return Err(NotQueued) };
        let now = self.context.clock.now();
        let frame = self.translator.translate(now, stream, delivery);
        let queued = match self.renewals.order(now, stream, delivery.order, frame.clone()) {
            // An UPDATE stops the timer of the lease, so it must not arrive without the renewal after it.
            Some(orders) if orders.len() > 1 => outbox.send_together(orders.into_iter().map(encoded)),
            _ => outbox.send(frame),
        };
        if queued.is_ok() {
            self.streams.sent(now, stream, delivery.order);
            self.behind.insert(stream);
            return Ok(());
        }
        self.context.metrics.ended.get_or_create(&OfReason { reason: "overflow" }).inc();
        if let Some(namespace) = self.streams.namespace(stream)
            && let Some(left_out) = self.context.log_limiter.next(namespace.clone())
        {
            tracing::info!(%namespace, ?stream, left_out, "stream ended: its client does not read");
        }
        if let Some(outbox) = self.remove(stream) {
            outbox.end(&Ending::Overflow);
        }
        Err(NotQueued)
    }

    /// Sends the periodic LOCKs that keep sidecars from timing out: lease renewals, and repeats for sidecars of the
    /// scheduler's protocol that are waiting for an UNLOCK.
    pub fn lock_again(&mut self, now: Moment) {
        let has_room = |stream| self.outboxes.get(&stream).is_some_and(|outbox| !outbox.is_behind());
        let renewals = self.renewals.due(now, has_room).into_iter();
        let renewals = renewals.map(|(stream, version)| (stream, wire::renewal(version)));
        for (stream, frames) in self.translator.lock_again(now).chain(renewals) {
            // If the queue is full, the next order ends the stream.
            let _queued = self.outboxes.get(&stream).map(|outbox| outbox.send(frames));
        }
    }

    fn remove(&mut self, stream: StreamId) -> Option<Outbox> {
        self.translator.close(stream);
        self.renewals.remove(stream);
        self.outboxes.remove(&stream)
    }

    /// The streams that still have orders in their send queue, by namespace.
    pub fn unwritten(&mut self) -> BTreeMap<Arc<str>, Vec<StreamId>> {
        let outboxes = &self.outboxes;
        self.behind.retain(|stream| outboxes.get(stream).is_some_and(Outbox::is_behind));
        let of = |stream: &StreamId| Some((self.streams.namespace(*stream)?.clone(), *stream));
        by_namespace(self.behind.iter().filter_map(of))
    }

    /// If the sidecar itself closed the stream, checks whether its lease may have expired. A silent connection does not
    /// count: the server's keepalive ends that long before any supported lease timer could.
    pub fn note_expiry(&mut self, stream: StreamId, ending: &Ending) {
        if matches!(ending, Ending::HalfClosed | Ending::Transport(Code::Cancelled, _)) {
            self.renewals.closed_by_sidecar(self.context.clock.now(), stream);
        }
    }

    /// Ends the send queue of a stream whose connection is over. The caller must then call `forget` or `remember_end`.
    /// Returns false if placement had already ended the stream.
    pub fn close(&mut self, stream: StreamId, ending: &Ending) -> bool {
        let Some(outbox) = self.remove(stream) else { return false };
        if *ending == Ending::Failed {
            self.context.metrics.ended.get_or_create(&OfReason { reason: "failed" }).inc();
        }
        outbox.end(ending);
        true
    }

    /// Forgets a stream that has ended and whose end need not be announced to a leader.
    pub fn forget(&mut self, stream: StreamId) {
        self.streams.forget(stream);
    }

    /// Remembers that a stream has ended, so that this is announced to each new leader until one has received it.
    pub fn remember_end(&mut self, stream: StreamId) {
        self.streams.remember_end(self.context.clock.now(), stream);
    }

    /// Forgets the ended streams whose end was reported before `until`. Call it when a leader has confirmed all
    /// messages that were sent before that time.
    pub fn forget_ends(&mut self, until: Moment) {
        self.streams.forget_ends(until);
    }

    /// Ends and forgets a stream on the leader's command. Returns false if the stream is on another replica, or has
    /// already ended.
    pub fn end(&mut self, stream: StreamId, ending: &Ending) -> bool {
        self.streams.forget(stream);
        let Some(outbox) = self.remove(stream) else { return false };
        outbox.end(ending);
        true
    }

    /// Whether a leader has yet to learn that a sidecar has closed its stream.
    pub fn has_unreported_ends(&self) -> bool {
        self.streams.has_ends()
    }

    /// Ends and forgets the open streams. Those that their sidecars have closed are still announced to a leader.
    pub fn end_open(&mut self, ending: &Ending) {
        for stream in self.outboxes.keys().copied().collect::<Vec<_>>() {
            self.end(stream, ending);
        }
    }
}

fn encoded(outgoing: Outgoing<Bytes>) -> Bytes {
    match outgoing {
        Outgoing::Order(frame) => frame,
        Outgoing::Renewal(version) => wire::renewal(version),
    }
}

pub(super) fn by_namespace(streams: impl Iterator<Item = (Arc<str>, StreamId)>) -> BTreeMap<Arc<str>, Vec<StreamId>> {
    let mut namespaces: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (namespace, stream) in streams {
        namespaces.entry(namespace).or_default().push(stream);
    }
    namespaces
}

//! The streams that this replica carries, whether it leads or not: the queues of their orders, and the lease that lets
//! the replica keep them.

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
    outboxes: HashMap<StreamId, Outbox>,
    translator: Translator,
    renewals: Renewals<Bytes>,
    /// Streams whose queue may still contain orders.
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

    /// `asked`: when the leader was asked, or when this replica was last proven to be the leader.
    pub fn renew_lease(&mut self, asked: Moment) {
        self.lease.renew(asked);
    }

    pub fn revoke_lease(&mut self) {
        self.lease.revoke();
    }

    /// Age of the lease, or the time without any.
    pub fn lease_age(&self, now: Moment) -> Duration {
        self.lease.age(now).unwrap_or_else(|| self.context.clock.uptime())
    }

    /// Publishes whether new streams are accepted.
    pub fn publish(&self, now: Moment) {
        let accepts = self.lease.is_valid(now);
        self.accepts.send_if_modified(|known| std::mem::replace(known, accepts) != accepts);
    }

    /// Ends all streams if the lease has expired, and forgets those that ended before. Returns whether any were open.
    pub fn end_without_lease(&mut self, now: Moment) -> bool {
        if !self.lease.is_over(now) {
            return false;
        }
        // First, so that a sidecar that reconnects at once is refused.
        self.publish(now);
        let loses_streams = !self.outboxes.is_empty();
        self.end_all(&Ending::LostLeadership);
        loses_streams
    }

    pub fn count(&self) -> usize {
        self.outboxes.len()
    }

    pub fn count_leased(&self) -> usize {
        self.renewals.count()
    }

    pub fn count_withdrawn(&self) -> usize {
        self.renewals.count_withdrawn()
    }

    pub fn contains(&self, stream: StreamId) -> bool {
        self.outboxes.contains_key(&stream)
    }

    /// Whether the sidecar of this stream stops its actors by itself when it hears nothing any more.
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

    /// Open streams that the gate does not admit.
    pub fn shut_out(&self, gate: Gate) -> BTreeSet<StreamId> {
        self.outboxes.iter().filter(|(_, outbox)| !gate.admits(outbox.protocol())).map(|(stream, _)| *stream).collect()
    }

    /// Adds a stream, and notes in `state` whether it is leased. Refuses it without a valid lease of this replica or at
    /// a closed gate, and returns false.
    pub fn open(&mut self, namespace: Arc<str>, state: &mut StreamState, outbox: Outbox, gate: Gate) -> bool {
        if !self.lease.is_valid(state.opened) || !gate.admits(outbox.protocol()) {
            outbox.end(&Ending::NotLeader { node: self.context.consensus.name().to_owned() });
            return false;
        }
        if outbox.protocol() == Protocol::Rendezvous {
            // The stream may have ended. Its reader reports that.
            let _queued = outbox.send(self.translator.open(state.opened, state.stream, namespace.clone()));
        }
        state.host.leased = self.context.options.settings.leases && self.lease_to(&namespace, state);
        self.outboxes.insert(state.stream, outbox);
        self.streams.opened(namespace, state.clone());
        true
    }

    fn lease_to(&mut self, namespace: &Arc<str>, state: &StreamState) -> bool {
        let grant = self.renewals.open(namespace, state);
        if grant == Grant::Withdrawn {
            self.context.metrics.withdrawn_leases.inc();
            if let Some(left_out) = self.context.log_limiter.next(namespace.clone()) {
                tracing::warn!(
                    %namespace, app_id = %state.host.id, host = %state.host.name, left_out,
                    "a sidecar gets no lease, because its last one expired while it was renewed: \
                     check that dapr.io/actors-disseminate-timeout is at least 10s, and that the pod gets enough CPU"
                );
            }
        }
        grant == Grant::Leased
    }

    /// Records a message of a sidecar. Returns whether the leader needs it.
    pub fn receive(&mut self, stream: StreamId, message: &Message) -> bool {
        let now = self.context.clock.now();
        !self.renewals.answers_renewal(now, stream, message.operation) && self.streams.received(stream, message)
    }

    /// Puts an order into the queue of a stream. If the queue is full, ends the stream; the caller must forget it.
    pub fn deliver(&mut self, stream: StreamId, delivery: &mut Delivery) -> Result<(), NotQueued> {
        let Some(outbox) = self.outboxes.get(&stream) else { return Err(NotQueued) };
        let now = self.context.clock.now();
        let frame = self.translator.translate(now, stream, delivery);
        let queued = match self.renewals.order(now, stream, delivery.order, frame.clone()) {
            Some(orders) => outbox.send_all(orders.into_iter().map(encoded)),
            None => outbox.send(frame),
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

    /// Keeps sidecars from giving up their streams: those that wait for an UNLOCK, and the leased ones.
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

    /// Streams whose orders are not written yet.
    pub fn unwritten(&mut self) -> BTreeMap<Arc<str>, Vec<StreamId>> {
        let outboxes = &self.outboxes;
        self.behind.retain(|stream| outboxes.get(stream).is_some_and(Outbox::is_behind));
        let of = |stream: &StreamId| Some((self.streams.namespace(*stream)?.clone(), *stream));
        by_namespace(self.behind.iter().filter_map(of))
    }

    /// Notes an end that may be the expiry of a lease. Not for a silent connection: the server's keepalive ends that
    /// in the same way, long before any supported timer.
    pub fn note_expiry(&mut self, stream: StreamId, ending: &Ending) {
        if matches!(ending, Ending::HalfClosed | Ending::Transport(Code::Cancelled, _)) {
            self.renewals.closed_by_sidecar(self.context.clock.now(), stream);
        }
    }

    /// Ends the queue of a stream that its sidecar closed; the caller must forget the stream. Returns false if
    /// placement has ended the stream before.
    pub fn close(&mut self, stream: StreamId, ending: &Ending) -> bool {
        let Some(outbox) = self.remove(stream) else { return false };
        if *ending == Ending::Failed {
            self.context.metrics.ended.get_or_create(&OfReason { reason: "failed" }).inc();
        }
        outbox.end(ending);
        true
    }

    /// The stream has ended, and the leader knows that.
    pub fn forget(&mut self, stream: StreamId) {
        self.streams.forget(stream);
    }

    /// The stream has ended. This is reported to each new leader, until one has received it.
    pub fn remember_end(&mut self, stream: StreamId) {
        self.streams.remember_end(self.context.clock.now(), stream);
    }

    /// A leader has received all ends that were reported before `until`.
    pub fn forget_ends(&mut self, until: Moment) {
        self.streams.forget_ends(until);
    }

    /// Ends a stream as the leader decided. Returns false if it is not here, or has ended before.
    pub fn end(&mut self, stream: StreamId, ending: &Ending) -> bool {
        self.streams.forget(stream);
        let Some(outbox) = self.remove(stream) else { return false };
        outbox.end(ending);
        true
    }

    pub fn end_all(&mut self, ending: &Ending) {
        for (stream, outbox) in self.outboxes.drain() {
            self.translator.close(stream);
            self.renewals.remove(stream);
            outbox.end(ending);
        }
        self.streams.clear();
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

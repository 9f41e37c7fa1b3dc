//! What a replica remembers of the sidecar streams that are connected to it.
//!
//! The leader decides about every stream, and sends it the orders LOCK, UPDATE and UNLOCK. The replica that has the
//! connection forwards the messages, and remembers what a new leader needs: the actor types that the host last
//! reported, whether it was sent a LOCK without an UNLOCK, and the table version of its last UNLOCK. Acknowledgements
//! are not remembered, because an UNLOCK implies that the table was acknowledged. But daprd 1.16, which acknowledges
//! nothing, may be unlocked before the other streams have the table. And the leader does not wait for a host that is
//! still draining after a timeout.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::command::{OrderId, OrderKind};
use crate::core::moment::Moment;
use crate::core::sidecar::host::{Host, SidecarVersion};
use crate::core::sidecar::message::{Message, Operation};
use crate::core::sidecar::stream::StreamId;

/// A stream as its replica describes it to a new leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamState {
    pub stream: StreamId,
    /// The host, with the actor types that it reported last.
    pub host: Host,
    pub sidecar_version: SidecarVersion,
    /// When the replica accepted the stream.
    pub opened: Moment,
    /// Version of the last LOCK that was sent; 0 if none was.
    pub lock: u64,
    /// When that LOCK was sent, if no UNLOCK followed.
    pub locked: Option<Moment>,
    /// Version of the table with which the stream was last unlocked.
    pub table: Option<u64>,
    /// Whether the sidecar has closed the stream. Such a stream is remembered until a leader is known to have learned
    /// of its end.
    pub ended: bool,
}

impl StreamState {
    pub fn new(stream: StreamId, host: Host, sidecar_version: SidecarVersion, opened: Moment) -> Self {
        Self { stream, host, sidecar_version, opened, lock: 0, locked: None, table: None, ended: false }
    }
}

/// The streams of one replica, with their namespaces.
#[derive(Clone, Debug, Default)]
pub struct ReplicaStreams {
    streams: BTreeMap<StreamId, (Arc<str>, StreamState)>,
    /// The entries of `streams` that have ended, and when each end happened or was last announced to a leader.
    ends: BTreeMap<StreamId, Moment>,
}

impl ReplicaStreams {
    /// Adds a stream whose first message was accepted.
    pub fn opened(&mut self, namespace: Arc<str>, stream: StreamState) {
        self.streams.insert(stream.stream, (namespace, stream));
    }

    /// Records a later message of a stream, and returns whether to forward it to the leader. Unchanged reports of daprd
    /// 1.16, which repeats its report every second, are not forwarded.
    pub fn received(&mut self, stream: StreamId, message: &Message) -> bool {
        let Some((_, state)) = self.streams.get_mut(&stream).filter(|(_, s)| !s.ended) else { return false };
        let reports = match message.operation {
            Operation::Report => true,
            Operation::Unknown => state.sidecar_version == SidecarVersion::V116,
            Operation::Lock | Operation::Update | Operation::Unlock | Operation::Other => false,
        };
        let repeats = state.sidecar_version == SidecarVersion::V116 && state.host.entities == message.entities;
        if reports {
            state.host.entities.clone_from(&message.entities);
        }
        !repeats
    }

    /// Records that an order was put into the send queue of the stream.
    pub fn sent(&mut self, now: Moment, stream: StreamId, order: OrderId) {
        let Some((_, state)) = self.streams.get_mut(&stream) else { return };
        match order.kind {
            OrderKind::Lock => {
                state.lock = order.version;
                state.locked = Some(now);
            }
            OrderKind::Update => {}
            OrderKind::Unlock => {
                state.locked = None;
                state.table = Some(order.version);
            }
        }
    }

    /// Removes a stream that has ended and whose end need not be announced to a leader.
    pub fn forget(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
        self.ends.remove(&stream);
    }

    /// Marks a stream as ended, but keeps it, so that the end is announced to each new leader until one has received
    /// it.
    pub fn remember_end(&mut self, now: Moment, stream: StreamId) {
        if let Some((_, state)) = self.streams.get_mut(&stream) {
            state.ended = true;
            // A new leader needs only the name of the host.
            state.host.entities = Vec::new();
            self.ends.insert(stream, now);
        }
    }

    /// Removes the ended streams whose end was reported before `until`. Call it when a leader has confirmed all
    /// messages that were sent before that time.
    pub fn forget_ends(&mut self, until: Moment) {
        let Self { streams, ends } = self;
        ends.retain(|stream, reported| {
            let is_received = *reported < until;
            if is_received {
                streams.remove(stream);
            }
            !is_received
        });
    }

    pub fn has_ends(&self) -> bool {
        !self.ends.is_empty()
    }

    pub fn namespace(&self, stream: StreamId) -> Option<&Arc<str>> {
        self.streams.get(&stream).filter(|(_, s)| !s.ended).map(|(namespace, _)| namespace)
    }

    /// Returns all streams by namespace, to announce them to a new leader. Ended streams that are still remembered are
    /// included, and count as reported at `now`.
    pub fn announce(&mut self, now: Moment) -> BTreeMap<Arc<str>, Vec<StreamState>> {
        self.ends.values_mut().for_each(|reported| *reported = now);
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (namespace, state) in self.streams.values() {
            all.entry(namespace.clone()).or_default().push(state.clone());
        }
        all
    }

    pub fn clear(&mut self) {
        self.streams.clear();
        self.ends.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::at(Duration::from_millis(ms))
    }

    fn state(seq: u64, sidecar_version: SidecarVersion) -> StreamState {
        let name: Arc<str> = format!("h{seq}").into();
        let host = Host { id: name.clone(), name, port: 0, api_level: 20, leased: false, entities: vec!["a".into()] };
        StreamState::new(StreamId { replica: 1, seq }, host, sidecar_version, at(0))
    }

    fn one(sidecar_version: SidecarVersion) -> (ReplicaStreams, StreamId) {
        let (mut streams, stream) = (ReplicaStreams::default(), state(1, sidecar_version));
        let id = stream.stream;
        streams.opened("ns".into(), stream);
        (streams, id)
    }

    fn told(streams: &mut ReplicaStreams, now: Moment) -> Vec<StreamState> {
        streams.announce(now).into_values().flatten().collect()
    }

    #[test]
    fn a_leader_is_told_of_the_lock_and_of_the_table_before_it() {
        let (mut streams, id) = one(SidecarVersion::V118);
        let orders = [(OrderKind::Lock, 1), (OrderKind::Update, 1), (OrderKind::Unlock, 1), (OrderKind::Lock, 2)];
        for (kind, version) in orders {
            streams.sent(at(version), id, OrderId { kind, version });
        }
        streams.sent(at(3), id, OrderId { kind: OrderKind::Update, version: 2 });
        let stream = &told(&mut streams, at(4))[0];
        assert_eq!((stream.lock, stream.locked, stream.table), (2, Some(at(2)), Some(1)));
    }

    #[test]
    fn a_heartbeat_of_1_16_is_passed_on_only_if_its_types_changed() {
        let (mut streams, id) = one(SidecarVersion::V116);
        let mut passed = |entity: &str| {
            let message = Message { operation: Operation::Unknown, version: None, entities: vec![entity.into()] };
            streams.received(id, &message)
        };
        assert_eq!(["a", "b", "b", "a"].map(&mut passed), [false, true, false, true]);
    }

    #[test]
    fn a_leader_is_told_of_the_types_reported_last_and_acknowledgements_change_none() {
        let (mut streams, id) = one(SidecarVersion::V118);
        let say = |operation, entities: &[&str]| Message {
            operation,
            version: None,
            entities: entities.iter().map(|e| Arc::from(*e)).collect(),
        };
        assert!(streams.received(id, &say(Operation::Report, &["b"])));
        assert!(streams.received(id, &say(Operation::Lock, &[])));
        assert_eq!(told(&mut streams, at(1))[0].host.entities, [Arc::from("b")]);
    }

    #[test]
    fn an_end_is_announced_until_a_leader_has_received_it() {
        let (mut streams, id) = one(SidecarVersion::V117);
        streams.remember_end(at(1), id);
        assert_eq!(streams.namespace(id), None);
        streams.forget_ends(at(1));
        assert!(told(&mut streams, at(5))[0].ended);
        streams.forget_ends(at(5));
        assert!(told(&mut streams, at(6))[0].ended, "it was announced again at that time");
        streams.forget_ends(at(7));
        assert!(told(&mut streams, at(8)).is_empty());
        let (mut streams, id) = one(SidecarVersion::V117);
        streams.forget_ends(at(9));
        assert_eq!(told(&mut streams, at(9)).len(), 1, "it is open");
        streams.remember_end(at(9), id);
        streams.forget(id);
        assert!(told(&mut streams, at(9)).is_empty());
    }
}

//! Converts between the types of `core` and the protobuf messages of *links*, over which followers forward the streams
//! of their sidecars to the leader. Points in time are sent as ages, so the replicas need no common clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
pub use proto::placement::links::to_follower::Message as LeaderMessage;
pub use proto::placement::links::to_leader::Message as FollowerMessage;
pub use proto::placement::links::{Announce, End, Orders, Received, Stream, Streams, ToFollower, ToLeader};

use crate::core::{Host, Message, Moment, Operation, OrderId, OrderKind, SidecarVersion, StreamId, StreamState};

/// Maximum bytes of streams in one `Announce` message. A long list is split, so that messages of other namespaces can
/// be handled between its parts.
const ANNOUNCED_AT_ONCE: usize = 256 << 10;

/// The index of an operation in this list is its number on the wire, so only append to it.
const OPERATIONS: [Operation; 6] =
    [Operation::Unknown, Operation::Report, Operation::Lock, Operation::Update, Operation::Unlock, Operation::Other];

/// The index of an order kind in this list is its number on the wire, so only append to it.
const ORDERS: [OrderKind; 3] = [OrderKind::Lock, OrderKind::Update, OrderKind::Unlock];

/// The wire number of a value: its index in `among`.
fn number<T: PartialEq>(of: &T, among: &[T]) -> u32 {
    among.iter().position(|one| one == of).and_then(|at| u32::try_from(at).ok()).unwrap_or(u32::MAX)
}

/// The value with this wire number, or `None` if the number is unknown.
fn at<T: Copy>(number: u32, among: &[T]) -> Option<T> {
    usize::try_from(number).ok().and_then(|at| among.get(at).copied())
}

fn texts(entities: &[Arc<str>]) -> Vec<String> {
    entities.iter().map(ToString::to_string).collect()
}

pub fn describe(now: Moment, namespace: &Arc<str>, state: &StreamState) -> Stream {
    let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    Stream {
        seq: state.stream.seq,
        namespace: namespace.to_string(),
        name: state.host.name.to_string(),
        id: state.host.id.to_string(),
        port: state.host.port,
        api_level: state.host.api_level,
        leased: state.host.leased,
        entities: texts(&state.host.entities),
        sidecar_version: number(&state.sidecar_version, &SidecarVersion::ALL),
        lock: state.lock,
        locked_ms: state.locked.map(|since| millis(now - since)),
        table: state.table,
        ended: state.ended,
        opened_ms: millis(now - state.opened),
    }
}

/// Decodes a stream of the follower `replica`, with its namespace. Returns `None` if this replica does not know the
/// sidecar version.
pub fn read_stream(stream: Stream, now: Moment, replica: u64) -> Option<(Arc<str>, StreamState)> {
    let sidecar_version = at(stream.sidecar_version, &SidecarVersion::ALL)?;
    let host = Host {
        name: stream.name.into(),
        id: stream.id.into(),
        port: stream.port,
        api_level: stream.api_level,
        leased: stream.leased,
        entities: stream.entities.into_iter().map(Arc::from).collect(),
    };
    let since = |ms| Moment::at(now.since_origin().saturating_sub(Duration::from_millis(ms)));
    let state = StreamState {
        stream: StreamId { replica, seq: stream.seq },
        host,
        sidecar_version,
        opened: since(stream.opened_ms),
        lock: stream.lock,
        locked: stream.locked_ms.map(since),
        table: stream.table,
        ended: stream.ended,
    };
    Some((stream.namespace.into(), state))
}

/// Encodes all streams of a follower, which it announces on a new link, as messages of limited size. Returns at least
/// one message.
pub fn announce(now: Moment, replica: u64, streams: &BTreeMap<Arc<str>, Vec<StreamState>>) -> Vec<Announce> {
    let mut parts = vec![Announce { replica, streams: Vec::new() }];
    let mut filled = 0;
    let all = streams.iter().flat_map(|(namespace, streams)| streams.iter().map(move |s| (namespace, s)));
    for stream in all.map(|(namespace, state)| describe(now, namespace, state)) {
        let bytes = stream.encoded_len();
        if filled > 0 && filled + bytes > ANNOUNCED_AT_ONCE {
            parts.push(Announce { replica, streams: Vec::new() });
            filled = 0;
        }
        filled += bytes;
        if let Some(part) = parts.last_mut() {
            part.streams.push(stream);
        }
    }
    parts
}

pub fn read_announce(announce: Announce, now: Moment) -> BTreeMap<Arc<str>, Vec<StreamState>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (namespace, state) in announce.streams.into_iter().filter_map(|s| read_stream(s, now, announce.replica)) {
        all.entry(namespace).or_default().push(state);
    }
    all
}

pub fn received(seq: u64, message: &Message) -> Received {
    let operation = number(&message.operation, &OPERATIONS);
    Received { seq, operation, version: message.version, entities: texts(&message.entities) }
}

pub fn read_received(received: Received) -> Message {
    Message {
        operation: at(received.operation, &OPERATIONS).unwrap_or(Operation::Other),
        version: received.version,
        entities: received.entities.into_iter().map(Arc::from).collect(),
    }
}

pub fn orders(seqs: Vec<u64>, order: OrderId, frame: Bytes) -> Orders {
    Orders { seqs, kind: number(&order.kind, &ORDERS), version: order.version, frame }
}

/// Decodes the kind and version of an order. Returns `None` if this replica does not know the kind.
pub fn read_order(orders: &Orders) -> Option<OrderId> {
    at(orders.kind, &ORDERS).map(|kind| OrderId { kind, version: orders.version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_of_a_stream_does_not_depend_on_the_clocks() {
        let (here, there) = (Moment::at(Duration::from_secs(90)), Moment::at(Duration::from_secs(7)));
        for sidecar_version in SidecarVersion::ALL {
            let host = Host {
                name: "10.0.0.5:50002".into(),
                id: "app".into(),
                port: 3,
                api_level: 20,
                leased: sidecar_version == SidecarVersion::V118,
                entities: vec!["a".into(), "b".into()],
            };
            let state = StreamState {
                lock: 7,
                locked: Some(Moment::at(Duration::from_secs(88))),
                table: Some(6),
                ..StreamState::new(
                    StreamId { replica: 9, seq: 4 },
                    host,
                    sidecar_version,
                    Moment::at(Duration::from_secs(86)),
                )
            };
            let announced = BTreeMap::from([(Arc::from("ns"), vec![state.clone()])]);
            let bytes = announce(here, 9, &announced)[0].encode_to_vec();
            let heard = read_announce(Announce::decode(bytes.as_slice()).expect("it was encoded"), there);
            let (opened, locked) = (Moment::at(Duration::from_secs(3)), Some(Moment::at(Duration::from_secs(5))));
            assert_eq!(heard, BTreeMap::from([(Arc::from("ns"), vec![StreamState { opened, locked, ..state }])]));
        }
    }

    #[test]
    fn many_streams_are_announced_in_several_messages() {
        let now = Moment::default();
        let state = |seq| {
            let entities = (0..1000).map(|index| format!("{index:060}").into()).collect();
            let host = Host { name: "h".into(), id: "app".into(), port: 0, api_level: 20, leased: false, entities };
            StreamState::new(StreamId { replica: 9, seq }, host, SidecarVersion::V118, now)
        };
        let streams = BTreeMap::from([(Arc::from("ns"), (0..20).map(state).collect::<Vec<_>>())]);
        let parts = announce(now, 9, &streams);
        assert!(parts.len() > 4 && parts.iter().all(|part| part.encoded_len() <= ANNOUNCED_AT_ONCE + 20));
        let heard = parts.into_iter().flat_map(|part| read_announce(part, now).remove("ns").unwrap());
        assert_eq!(heard.collect::<Vec<_>>(), streams["ns"]);
        assert_eq!(announce(now, 9, &BTreeMap::new()).len(), 1, "a follower without streams connects as well");
    }

    #[test]
    fn messages_and_orders_survive_encoding() {
        for operation in OPERATIONS {
            let message = Message { operation, version: Some(0), entities: vec!["a".into()] };
            assert_eq!(read_received(received(1, &message)), message);
        }
        for kind in ORDERS {
            let order = OrderId { kind, version: 5 };
            assert_eq!(read_order(&orders(vec![1], order, Bytes::new())), Some(order));
        }
        assert_eq!(read_order(&Orders { kind: 9, ..Orders::default() }), None);
    }
}

//! Messages between followers and the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use crate::core::{Host, Message, Moment, Operation, OrderId, OrderKind, SidecarVersion, StreamId, StreamState};

#[derive(Clone, PartialEq, prost::Message)]
pub struct ToLeader {
    #[prost(oneof = "FollowerMessage", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    pub message: Option<FollowerMessage>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum FollowerMessage {
    /// First message of a link: the follower's id and its streams. Further ones contain more streams.
    #[prost(message, tag = "1")]
    Announce(Announce),
    #[prost(message, tag = "2")]
    Opened(Stream),
    /// A sidecar sent another message.
    #[prost(message, tag = "3")]
    Received(Received),
    /// A sidecar closed this stream.
    #[prost(uint64, tag = "4")]
    Closed(u64),
    /// Asks for a lease. Contains the follower's own time in microseconds.
    #[prost(uint64, tag = "5")]
    Ask(u64),
    /// The order, without its frame, is in the queues of these streams.
    #[prost(message, tag = "6")]
    Delivered(Orders),
    /// Orders still wait to be written to these streams.
    #[prost(message, tag = "7")]
    Unwritten(Streams),
    /// This stream was [cut](crate::core::Cut) in one of the two ways. Only the scheduler sends these.
    #[prost(uint64, tag = "8")]
    Silent(u64),
    #[prost(uint64, tag = "9")]
    Broken(u64),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Streams {
    #[prost(uint64, repeated, tag = "1")]
    pub seqs: Vec<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Announce {
    #[prost(uint64, tag = "1")]
    pub replica: u64,
    #[prost(message, repeated, tag = "2")]
    pub streams: Vec<Stream>,
}

/// A stream as its replica describes it, see [`StreamState`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Stream {
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    #[prost(string, tag = "2")]
    pub namespace: String,
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(string, tag = "4")]
    pub id: String,
    #[prost(int64, tag = "5")]
    pub port: i64,
    #[prost(uint32, tag = "6")]
    pub api_level: u32,
    #[prost(string, repeated, tag = "7")]
    pub entities: Vec<String>,
    /// Index in [`SidecarVersion::ALL`].
    #[prost(uint32, tag = "8")]
    pub sidecar_version: u32,
    #[prost(uint64, tag = "9")]
    pub lock: u64,
    /// Milliseconds since the LOCK, if no UNLOCK followed.
    #[prost(uint64, optional, tag = "10")]
    pub locked_ms: Option<u64>,
    /// Version of the table with which the stream was last unlocked.
    #[prost(uint64, optional, tag = "11")]
    pub table: Option<u64>,
    /// The sidecar closed the stream.
    #[prost(bool, tag = "12")]
    pub ended: bool,
    /// Milliseconds since the stream was opened.
    #[prost(uint64, tag = "13")]
    pub opened_ms: u64,
}

/// A message of a sidecar after its first one, which is in [`Stream`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Received {
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    /// Index in `OPERATIONS`.
    #[prost(uint32, tag = "2")]
    pub operation: u32,
    #[prost(uint64, optional, tag = "3")]
    pub version: Option<u64>,
    #[prost(string, repeated, tag = "4")]
    pub entities: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ToFollower {
    #[prost(oneof = "LeaderMessage", tags = "1, 2, 3")]
    pub message: Option<LeaderMessage>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum LeaderMessage {
    #[prost(message, tag = "1")]
    Orders(Orders),
    #[prost(message, tag = "2")]
    End(End),
    /// Grants a lease. Contains the time of [`FollowerMessage::Ask`].
    #[prost(uint64, tag = "3")]
    Granted(u64),
}

/// One order for many streams.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Orders {
    #[prost(uint64, repeated, tag = "1")]
    pub seqs: Vec<u64>,
    /// Index in `ORDERS`.
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The encoded gRPC message for sidecars.
    #[prost(bytes = "bytes", tag = "4")]
    pub frame: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct End {
    #[prost(uint64, repeated, tag = "1")]
    pub seqs: Vec<u64>,
    #[prost(int32, tag = "2")]
    pub code: i32,
    #[prost(string, tag = "3")]
    pub text: String,
}

/// Size of one announcement. Smaller ones let messages of other namespaces pass between them.
const ANNOUNCED_AT_ONCE: usize = 256 << 10;

/// Operations by number. Append only.
const OPERATIONS: [Operation; 6] =
    [Operation::Unknown, Operation::Report, Operation::Lock, Operation::Update, Operation::Unlock, Operation::Other];

/// Orders by number. Append only.
const ORDERS: [OrderKind; 3] = [OrderKind::Lock, OrderKind::Update, OrderKind::Unlock];

fn number<T: PartialEq>(of: &T, among: &[T]) -> u32 {
    among.iter().position(|one| one == of).and_then(|at| u32::try_from(at).ok()).unwrap_or(u32::MAX)
}

fn at<T: Copy>(number: u32, among: &[T]) -> Option<T> {
    usize::try_from(number).ok().and_then(|at| among.get(at).copied())
}

fn texts(entities: &[Arc<str>]) -> Vec<String> {
    entities.iter().map(ToString::to_string).collect()
}

impl Stream {
    pub fn describe(now: Moment, namespace: &Arc<str>, state: &StreamState) -> Self {
        let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        Self {
            seq: state.stream.seq,
            namespace: namespace.to_string(),
            name: state.host.name.to_string(),
            id: state.host.id.to_string(),
            port: state.host.port,
            api_level: state.host.api_level,
            entities: texts(&state.host.entities),
            sidecar_version: number(&state.sidecar_version, &SidecarVersion::ALL),
            lock: state.lock,
            locked_ms: state.locked.map(|since| millis(now - since)),
            table: state.table,
            ended: state.ended,
            opened_ms: millis(now - state.opened),
        }
    }

    /// `None` if this replica does not know the version of the sidecar.
    pub fn into_state(self, now: Moment, replica: u64) -> Option<(Arc<str>, StreamState)> {
        let sidecar_version = at(self.sidecar_version, &SidecarVersion::ALL)?;
        let host = Host {
            name: self.name.into(),
            id: self.id.into(),
            port: self.port,
            api_level: self.api_level,
            entities: self.entities.into_iter().map(Arc::from).collect(),
        };
        let since = |ms| Moment::at(now.since_origin().saturating_sub(Duration::from_millis(ms)));
        let state = StreamState {
            stream: StreamId { replica, seq: self.seq },
            host,
            sidecar_version,
            opened: since(self.opened_ms),
            lock: self.lock,
            locked: self.locked_ms.map(since),
            table: self.table,
            ended: self.ended,
        };
        Some((self.namespace.into(), state))
    }
}

impl Announce {
    /// Splits the announcement into messages of limited size; returns at least one.
    pub fn of(now: Moment, replica: u64, streams: &BTreeMap<Arc<str>, Vec<StreamState>>) -> Vec<Self> {
        let mut parts = vec![Self { replica, streams: Vec::new() }];
        let mut filled = 0;
        let all = streams.iter().flat_map(|(namespace, streams)| streams.iter().map(move |s| (namespace, s)));
        for stream in all.map(|(namespace, state)| Stream::describe(now, namespace, state)) {
            let bytes = stream.encoded_len();
            if filled > 0 && filled + bytes > ANNOUNCED_AT_ONCE {
                parts.push(Self { replica, streams: Vec::new() });
                filled = 0;
            }
            filled += bytes;
            if let Some(part) = parts.last_mut() {
                part.streams.push(stream);
            }
        }
        parts
    }

    pub fn into_streams(self, now: Moment) -> BTreeMap<Arc<str>, Vec<StreamState>> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (namespace, state) in self.streams.into_iter().filter_map(|s| s.into_state(now, self.replica)) {
            all.entry(namespace).or_default().push(state);
        }
        all
    }
}

impl Received {
    pub fn new(seq: u64, message: &Message) -> Self {
        let operation = number(&message.operation, &OPERATIONS);
        Self { seq, operation, version: message.version, entities: texts(&message.entities) }
    }

    pub fn into_message(self) -> Message {
        Message {
            operation: at(self.operation, &OPERATIONS).unwrap_or(Operation::Other),
            version: self.version,
            entities: self.entities.into_iter().map(Arc::from).collect(),
        }
    }
}

impl Orders {
    pub fn new(seqs: Vec<u64>, order: OrderId, frame: Bytes) -> Self {
        Self { seqs, kind: number(&order.kind, &ORDERS), version: order.version, frame }
    }

    /// `None` if this replica does not know the order.
    pub fn order(&self) -> Option<OrderId> {
        at(self.kind, &ORDERS).map(|kind| OrderId { kind, version: self.version })
    }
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
            let bytes = Announce::of(here, 9, &announced)[0].encode_to_vec();
            let heard = Announce::decode(bytes.as_slice()).expect("it was encoded").into_streams(there);
            let (opened, locked) = (Moment::at(Duration::from_secs(3)), Some(Moment::at(Duration::from_secs(5))));
            assert_eq!(heard, BTreeMap::from([(Arc::from("ns"), vec![StreamState { opened, locked, ..state }])]));
        }
    }

    #[test]
    fn many_streams_are_announced_in_several_messages() {
        let now = Moment::default();
        let state = |seq| {
            let entities = (0..1000).map(|index| format!("{index:060}").into()).collect();
            let host = Host { name: "h".into(), id: "app".into(), port: 0, api_level: 20, entities };
            StreamState::new(StreamId { replica: 9, seq }, host, SidecarVersion::V118, now)
        };
        let streams = BTreeMap::from([(Arc::from("ns"), (0..20).map(state).collect::<Vec<_>>())]);
        let parts = Announce::of(now, 9, &streams);
        assert!(parts.len() > 4 && parts.iter().all(|part| part.encoded_len() <= ANNOUNCED_AT_ONCE + 20));
        let heard = parts.into_iter().flat_map(|part| part.into_streams(now).remove("ns").unwrap());
        assert_eq!(heard.collect::<Vec<_>>(), streams["ns"]);
        assert_eq!(Announce::of(now, 9, &BTreeMap::new()).len(), 1, "a follower without streams connects as well");
    }

    #[test]
    fn messages_and_orders_survive_encoding() {
        for operation in OPERATIONS {
            let message = Message { operation, version: Some(0), entities: vec!["a".into()] };
            assert_eq!(Received::new(1, &message).into_message(), message);
        }
        for kind in ORDERS {
            let order = OrderId { kind, version: 5 };
            assert_eq!(Orders::new(vec![1], order, Bytes::new()).order(), Some(order));
        }
        assert_eq!(Orders { kind: 9, ..Orders::default() }.order(), None);
    }
}

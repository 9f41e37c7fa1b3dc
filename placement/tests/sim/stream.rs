//! One stream between a simulated sidecar and the real service. Messages are encoded as in the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use actor_placement::core::{Entry, Operation, Order, Protocol, SidecarVersion, StreamId, Table};
use actor_placement::grpc::{PlacementService, RING_PATH};
use bytes::{BufMut, Bytes, BytesMut};
use grpc_server::{LastRead, PREFIX, announced_length};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use identity::Peer;
use prost::Message as _;
use proto::placement::v1::{Host as WireHost, PlacementOrder, PlacementTables};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;
use tonic::body::Body;

use super::rendezvous::{Session, request};
use super::world::Report;
use crate::sidecar::{Merged, Sidecar};

/// Takes the sidecar's messages. Dropping it half-closes the stream.
pub type Up = mpsc::UnboundedSender<WireHost>;

/// What an order is to the simulated sidecar.
#[derive(Clone, Debug)]
pub enum Heard {
    Order(Order),
    Merged(Merged),
}

/// The sidecar's end of a stream.
pub struct Client {
    pub stream: StreamId,
    pub peer: Option<Peer>,
    pub protocol: Protocol,
    pub last_read: LastRead,
}

/// Opens a stream and reports its orders. Returns when the stream ends.
pub async fn carry(
    service: PlacementService,
    Client { stream, peer, protocol, last_read }: Client,
    messages: mpsc::UnboundedReceiver<WireHost>,
    reports: mpsc::UnboundedSender<Report>,
) {
    let mut session = (protocol == Protocol::Rendezvous).then(Session::default);
    let frame = move |host| if protocol == Protocol::Rendezvous { encode(&request(host)) } else { encode(&host) };
    let frames = UnboundedReceiverStream::new(messages).map(move |host| Ok::<_, Infallible>(Frame::data(frame(host))));
    let (body, peer) =
        (Body::new(StreamBody::new(frames)), peer.unwrap_or_else(|| Peer::anonymous(([127, 0, 0, 1], 1).into())));
    let response = if session.is_some() {
        service.answer_rendezvous(&peer, body, last_read).await
    } else {
        let request = http::Request::post(RING_PATH).header(http::header::CONTENT_TYPE, "application/grpc");
        service.answer(&peer, request.body(body).expect("a request"), last_read).await
    };
    let mut body = response.into_body();
    let (mut why, mut data) = (String::new(), BytesMut::new());
    while let Some(Ok(frame)) = body.frame().await {
        match frame.into_data() {
            Ok(chunk) => data.extend_from_slice(&chunk),
            Err(end) => {
                let status = end.trailers_ref().and_then(Status::from_header_map);
                why.extend(status.as_ref().map(Status::message));
                break;
            }
        }
        while let Some(length) = announced_length(&data).filter(|length| data.len() >= PREFIX + length) {
            let message = data.split_to(PREFIX + length).split_off(PREFIX);
            let order = match &mut session {
                Some(session) => Heard::Merged(session.obey(prost::Message::decode(message).expect("an order"))),
                None => Heard::Order(order(PlacementOrder::decode(message).expect("an order"))),
            };
            drop(reports.send(Report::Ordered(stream, order)));
        }
    }
    drop(reports.send(Report::Ended(stream, why)));
}

fn encode(host: &impl prost::Message) -> Bytes {
    let mut bytes = BytesMut::with_capacity(PREFIX + host.encoded_len());
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(host.encoded_len()).expect("it is small"));
    bytes.extend_from_slice(&host.encode_to_vec());
    bytes.freeze()
}

fn order(wire: PlacementOrder) -> Order {
    match wire.operation.as_str() {
        "lock" => Order::Lock(wire.version),
        "unlock" => Order::Unlock(wire.version),
        _ => update(wire.version, wire.tables.expect("an update has tables")),
    }
}

/// A table, perhaps with further actor types that have no hosts. If no type has hosts, all belong to one that does not exist.
fn update(version: u64, tables: PlacementTables) -> Order {
    let without_hosts = tables.entries.iter().filter(|(_, hosts)| hosts.load_map.is_empty());
    let types: BTreeSet<Arc<str>> = without_hosts.map(|(name, _)| name.as_str().into()).collect();
    if types.is_empty() {
        return Order::Update(Arc::new(table(version, tables)));
    }
    if types.len() < tables.entries.len() {
        return Order::NewTypes { version, table: Arc::new(table(version, tables)), types };
    }
    let entities = types.into_iter().collect();
    let nobody = Entry { id: "nobody".into(), port: 0, api_level: 0, leased: false, entities };
    Order::Types(Arc::new(Table { version, hosts: BTreeMap::from([("nobody".into(), Arc::new(nobody))]) }))
}

/// Converts actor types with hosts into hosts with actor types.
fn table(version: u64, tables: PlacementTables) -> Table {
    let mut hosts: BTreeMap<Arc<str>, Entry> = BTreeMap::new();
    for (actor_type, types) in tables.entries {
        for (name, host) in types.load_map {
            let entry = hosts.entry(name.into()).or_insert_with(|| Entry {
                id: host.id.into(),
                port: host.port,
                api_level: 0,
                leased: false,
                entities: Vec::new(),
            });
            entry.entities.push(actor_type.as_str().into());
        }
    }
    Table { version, hosts: hosts.into_iter().map(|(name, entry)| (name, Arc::new(entry))).collect() }
}

/// A sidecar's report: its first message, sent again after changes, and by 1.16 every second.
pub fn report(sidecar: &Sidecar, namespace: &str) -> WireHost {
    let operation = i32::from(sidecar.version != SidecarVersion::V116);
    WireHost {
        name: sidecar.name.to_string(),
        id: sidecar.name.to_string(),
        namespace: namespace.to_owned(),
        entities: sidecar.types.iter().map(ToString::to_string).collect(),
        api_level: 20,
        operation,
        ..WireHost::default()
    }
}

pub fn acknowledgement(sidecar: &Sidecar, namespace: &str, what: (Operation, u64)) -> WireHost {
    let operation = match what.0 {
        Operation::Lock => 2,
        Operation::Update => 3,
        _ => 4,
    };
    WireHost {
        id: sidecar.name.to_string(),
        namespace: namespace.to_owned(),
        operation,
        version: Some(what.1),
        ..WireHost::default()
    }
}

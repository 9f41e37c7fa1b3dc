//! Decodes and encodes the messages of `ReportActorTypes`, the scheduler's protocol for sidecars, in which they find
//! actors by rendezvous hashing. An *order* is a LOCK, UPDATE or UNLOCK that is sent to them.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use proto::placement::v1::{Host as WireHost, HostOperation};
use proto::scheduler::v1::report_actor_types_request::Msg;
use proto::scheduler::v1::{
    HashAlgorithm, Operation, PlacementHost, PlacementOrder, PlacementTable, PlacementTables, ReportActorTypesRequest,
};

use super::{PREFIX, framed};
use crate::core::{Order, Table};
use crate::status::Ending;

/// An operation number that does not exist. A message that this release does not understand is given this operation, so
/// that the reader ignores it.
const UNKNOWN: i32 = -1;

/// An encoded `PlacementTable` for each actor type. Equal tables have equal bytes.
pub type TypeTables = BTreeMap<String, Bytes>;

/// Converts the messages of one stream into the equivalent messages of the placement service's protocol, so that the
/// same code handles both.
#[derive(Debug, Default)]
pub struct Requests {
    /// Address, app id and namespace of the first report.
    host: Option<[String; 3]>,
}

impl Requests {
    pub fn read(&mut self, request: ReportActorTypesRequest) -> Result<WireHost, Ending> {
        match (request.msg, &self.host) {
            (Some(Msg::Report(report)), _) => {
                let host = [report.address, report.app_id, report.namespace];
                if host.iter().any(String::is_empty) {
                    return Err(Ending::Invalid("host address, app ID and namespace must be provided"));
                }
                if *self.host.get_or_insert_with(|| host.clone()) != host {
                    return Err(Ending::Unexpected("a stream cannot change its address, app ID or namespace"));
                }
                let ([name, id, namespace], operation) = (host, HostOperation::Report.into());
                Ok(WireHost { name, id, namespace, operation, entities: report.actor_types, ..WireHost::default() })
            }
            (_, None) => Err(Ending::Invalid("first message must be a host report")),
            (None, _) => Ok(WireHost { operation: UNKNOWN, ..WireHost::default() }),
            (Some(Msg::Ack(ack)), Some([_, id, namespace])) => {
                let operation = match ack.operation() {
                    Operation::Lock => HostOperation::Lock.into(),
                    Operation::Update => HostOperation::Update.into(),
                    Operation::Unlock => HostOperation::Unlock.into(),
                    Operation::Unknown => UNKNOWN,
                };
                let (id, namespace) = (id.clone(), namespace.clone());
                Ok(WireHost { id, namespace, operation, version: Some(ack.seq), ..WireHost::default() })
            }
        }
    }
}

/// Encodes an order of the leader. An UPDATE contains the tables of all actor types, and is not sent as it is: each
/// replica reduces it to the changes that each of its streams needs.
pub fn frame(order: &Order, namespace: &str) -> Bytes {
    match order {
        Order::Lock(round) => lock(namespace, *round, Vec::new()),
        Order::Unlock(round) => unlock(namespace, *round),
        Order::Types(table) | Order::NewTypes { table, .. } | Order::Update(table) => {
            let tables = Some(PlacementTables { entries: by_type(table), ..PlacementTables::default() });
            framed(&PlacementOrder { tables, ..PlacementOrder::default() })
        }
    }
}

/// Decodes the tables in the [`frame`] of an UPDATE. They are slices of `frame`, not copies.
pub fn tables_in(frame: &Bytes) -> TypeTables {
    let order = PlacementOrder::decode(frame.slice(PREFIX.min(frame.len())..));
    order.ok().and_then(|order| order.tables).unwrap_or_default().entries
}

pub fn lock(namespace: &str, round: u64, actor_types: Vec<String>) -> Bytes {
    framed(&PlacementOrder { actor_types, ..order(Operation::Lock, namespace, round) })
}

pub fn update(namespace: &str, round: u64, entries: TypeTables) -> Bytes {
    let versions = entries.keys().map(|name| (name.clone(), round)).collect();
    let tables = Some(PlacementTables { entries, hash_algorithm: HashAlgorithm::Rendezvous.into() });
    framed(&PlacementOrder { versions, tables, ..order(Operation::Update, namespace, round) })
}

pub fn unlock(namespace: &str, round: u64) -> Bytes {
    framed(&order(Operation::Unlock, namespace, round))
}

fn order(operation: Operation, namespace: &str, seq: u64) -> PlacementOrder {
    PlacementOrder { operation: operation.into(), namespace: namespace.to_owned(), seq, ..PlacementOrder::default() }
}

fn by_type(table: &Table) -> TypeTables {
    let types = table.by_type().into_iter().map(|(actor_type, hosts)| {
        let hosts = hosts.into_iter().map(|(name, entry)| {
            (name.to_string(), PlacementHost { address: name.to_string(), app_id: entry.id.to_string() })
        });
        (actor_type.to_string(), PlacementTable { hosts: hosts.collect() }.encode_to_vec().into())
    });
    types.collect()
}

#[cfg(test)]
mod tests {
    use proto::scheduler::v1::{ActorHost, PlacementOrderAck};

    use super::*;

    fn report(address: &str, namespace: &str) -> ReportActorTypesRequest {
        let (address, namespace) = (address.to_owned(), namespace.to_owned());
        let host = ActorHost { address, app_id: "app".into(), namespace, actor_types: vec!["a".into()] };
        ReportActorTypesRequest { msg: Some(Msg::Report(host)) }
    }

    #[test]
    fn a_stream_begins_with_a_complete_report_and_keeps_its_host() {
        let ack = PlacementOrderAck { operation: Operation::Update.into(), seq: 7 };
        let (ack, mut requests) = (ReportActorTypesRequest { msg: Some(Msg::Ack(ack)) }, Requests::default());
        for first in [ack.clone(), report("", "ns"), ReportActorTypesRequest::default()] {
            assert!(matches!(requests.read(first), Err(Ending::Invalid(_))));
        }
        assert_eq!(requests.read(report("h:1", "ns")).unwrap().entities, ["a"]);
        let read = requests.read(ack).unwrap();
        assert_eq!((read.operation(), read.version, &*read.namespace), (HostOperation::Update, Some(7), "ns"));
        let newer = requests.read(ReportActorTypesRequest::default()).unwrap();
        assert_eq!(crate::wire::operation(&newer), crate::core::Operation::Other);
        for later in [report("h:1", "other"), report("h:2", "ns")] {
            assert!(matches!(requests.read(later), Err(Ending::Unexpected(_))));
        }
    }
}

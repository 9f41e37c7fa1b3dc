//! Converts between the types of `core` and the protobuf messages of `ReportDaprStatus`, the placement service's
//! protocol for sidecars. An *order* is a LOCK, UPDATE or UNLOCK that is sent to them.

pub mod rendezvous;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use proto::placement::v1::{Host as WireHost, HostOperation, PlacementOrder, PlacementTable, PlacementTables};

use crate::core::{Claim, Entry, Host, Message, Operation, Order, Table};

/// Length of the prefix of a gRPC message, in bytes: the compression flag and the message length.
const PREFIX: usize = 5;

pub fn operation(host: &WireHost) -> Operation {
    match HostOperation::try_from(host.operation) {
        Ok(HostOperation::Unknown) => Operation::Unknown,
        Ok(HostOperation::Report) => Operation::Report,
        Ok(HostOperation::Lock) => Operation::Lock,
        Ok(HostOperation::Update) => Operation::Update,
        Ok(HostOperation::Unlock) => Operation::Unlock,
        Err(_) => Operation::Other,
    }
}

pub fn claim(host: &WireHost) -> Claim<'_> {
    Claim {
        name: &host.name,
        app_id: &host.id,
        namespace: &host.namespace,
        operation: operation(host),
        versioned: host.version.is_some(),
        entities: &host.entities,
    }
}

pub fn host(wire: &WireHost) -> Host {
    let entities = wire.entities.iter().map(|e| e.as_str().into()).collect();
    let (name, id) = (wire.name.as_str().into(), wire.id.as_str().into());
    Host { name, id, port: wire.port, api_level: wire.api_level, leased: false, entities }.normalised()
}

/// Converts a message that follows the first one of a stream. The host's name and ids are dropped, because they cannot
/// change.
pub fn message(wire: WireHost) -> Message {
    let operation = operation(&wire);
    let entities = wire.entities.into_iter().map(Arc::from).collect();
    Message { operation, version: wire.version, entities }
}

/// Encodes an order as a gRPC message. All streams that get the order share these bytes.
pub fn frame(order: &Order, replication_factor: i64) -> Bytes {
    let (operation, tables) = match order {
        Order::Lock(_) => ("lock", None),
        Order::Unlock(_) => ("unlock", None),
        Order::Types(table) => ("update", Some(without_hosts(tables(table, replication_factor)))),
        Order::NewTypes { version, table, types } => {
            let mut tables = PlacementTables { version: version.to_string(), ..tables(table, replication_factor) };
            tables.entries.extend(types.iter().map(|name| (name.to_string(), PlacementTable::default())));
            ("update", Some(tables))
        }
        Order::Update(table) => ("update", Some(tables(table, replication_factor))),
    };
    framed(&PlacementOrder { tables, operation: operation.to_owned(), version: order.version() })
}

/// Encodes a lease renewal: a repeated LOCK, which restarts the timer after which a sidecar stops its actors.
pub fn renewal(version: u64) -> Bytes {
    frame(&Order::Lock(version), 0)
}

fn framed(wire: &impl prost::Message) -> Bytes {
    let length = wire.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    bytes.extend_from_slice(&wire.encode_to_vec());
    bytes.freeze()
}

/// Builds the tables of an UPDATE with only what sidecars read: the name, app id and port of each host. Upstream also
/// repeats the actor types for each host.
fn tables(table: &Table, replication_factor: i64) -> PlacementTables {
    let entries = table.by_type().into_iter().map(|(entity, hosts)| {
        let load_map = hosts.into_iter().map(|(name, entry)| (name.to_string(), table_host(name, entry))).collect();
        (entity.to_string(), PlacementTable { load_map, ..PlacementTable::default() })
    });
    PlacementTables {
        entries: entries.collect::<BTreeMap<_, _>>(),
        version: table.version.to_string(),
        api_level: 0,
        replication_factor,
    }
}

/// Keeps all actor types but removes their hosts. A daprd 1.18 sidecar sees that as a change of every type, whatever
/// table it had.
fn without_hosts(mut tables: PlacementTables) -> PlacementTables {
    tables.entries.values_mut().for_each(|hosts| hosts.load_map.clear());
    tables
}

fn table_host(name: &str, entry: &Entry) -> WireHost {
    WireHost { name: name.to_owned(), id: entry.id.to_string(), port: entry.port, ..WireHost::default() }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    fn entry(id: &str, entities: &[&str]) -> Arc<Entry> {
        let entities = entities.iter().map(|e| Arc::from(*e)).collect();
        Arc::new(Entry { id: id.into(), port: 0, api_level: 20, leased: false, entities })
    }

    #[test]
    fn an_update_names_each_host_under_each_of_its_types_with_equal_key_and_name() {
        let hosts =
            BTreeMap::from([(Arc::from("h1:1"), entry("a", &["x", "y"])), (Arc::from("h2:1"), entry("b", &["y"]))]);
        let frame = frame(&Order::Update(Arc::new(Table { version: 7, hosts })), 100);
        assert_eq!(frame[0], 0);
        assert_eq!(frame[1..5], u32::try_from(frame.len() - 5).unwrap().to_be_bytes());
        let order = PlacementOrder::decode(&frame[5..]).unwrap();
        assert_eq!((order.operation.as_str(), order.version), ("update", 7));
        let tables = order.tables.unwrap();
        assert_eq!((tables.version.as_str(), tables.api_level, tables.replication_factor), ("7", 0, 100));
        let names =
            |t: &str| tables.entries[t].load_map.iter().map(|(k, h)| (k == &h.name, h.id.clone())).collect::<Vec<_>>();
        assert_eq!(names("x"), [(true, "a".into())]);
        assert_eq!(names("y"), [(true, "a".into()), (true, "b".into())]);
    }

    #[test]
    fn the_types_of_a_table_are_an_update_without_hosts() {
        let hosts = BTreeMap::from([(Arc::from("h1:1"), entry("a", &["x", "y"]))]);
        let order = frame(&Order::Types(Arc::new(Table { version: 7, hosts })), 100);
        let order = PlacementOrder::decode(&order[5..]).unwrap();
        assert_eq!((order.operation.as_str(), order.version), ("update", 7));
        let tables = order.tables.unwrap();
        assert_eq!((tables.version.as_str(), tables.replication_factor), ("7", 100));
        assert_eq!(tables.entries.keys().collect::<Vec<_>>(), ["x", "y"]);
        assert!(tables.entries.values().all(|hosts| hosts.load_map.is_empty()));
    }

    #[test]
    fn new_types_are_added_without_hosts_to_the_last_table_under_the_version_of_the_round() {
        let table = Arc::new(Table { version: 7, hosts: BTreeMap::from([(Arc::from("h1:1"), entry("a", &["x"]))]) });
        let order = frame(&Order::NewTypes { version: 8, table, types: ["y".into()].into() }, 100);
        let order = PlacementOrder::decode(&order[5..]).unwrap();
        let tables = order.tables.unwrap();
        assert_eq!((order.operation.as_str(), order.version, tables.version.as_str()), ("update", 8, "8"));
        let hosts: Vec<_> = tables.entries.iter().map(|(name, hosts)| (name.as_str(), hosts.load_map.len())).collect();
        assert_eq!(hosts, [("x", 1), ("y", 0)]);
    }

    #[test]
    fn locks_and_unlocks_carry_the_version_and_no_table() {
        let order = PlacementOrder::decode(&frame(&Order::Lock(3), 100)[5..]).unwrap();
        assert_eq!((order.operation.as_str(), order.version, order.tables), ("lock", 3, None));
        let order = PlacementOrder::decode(&frame(&Order::Unlock(3), 100)[5..]).unwrap();
        assert_eq!((order.operation.as_str(), order.version, order.tables), ("unlock", 3, None));
    }

    #[test]
    fn a_table_within_its_bound_is_no_larger_than_what_a_sidecar_takes() {
        let types: Vec<_> = (0..100).map(|index| format!("type-{index}")).collect();
        let types: Vec<_> = types.iter().map(String::as_str).collect();
        let host = |index: usize| (Arc::from(format!("10.244.100.{index}:50002")), entry("some-app", &types));
        let table = |hosts| Table { version: u64::MAX, hosts: (0..hosts).map(host).collect() };
        let alone = frame(&Order::Update(Arc::new(table(1))), i64::MAX).len();
        let counted = table(1).hosts.iter().map(|(name, entry)| entry.table_bytes(name)).sum::<usize>();
        assert!(alone < counted + 1024 && counted < 2 * alone, "{alone} bytes were counted as {counted}");
        assert!(frame(&Order::Update(Arc::new(table(200))), i64::MAX).len() < 200 * counted);
    }

    #[test]
    fn an_empty_table_still_carries_version_and_factor() {
        let order = PlacementOrder::decode(&frame(&Order::Update(Arc::new(Table::default())), 7)[5..]).unwrap();
        let tables = order.tables.unwrap();
        assert_eq!((tables.version.as_str(), tables.replication_factor, tables.entries.len()), ("0", 7, 0));
    }
}

//! Parses orders without building them. Tables are only measured, so that a thousand sidecars in one process can each
//! read a table of a thousand hosts.

use std::collections::BTreeMap;

use prost::Message;
use proto::placement::v1::HostOperation;
use proto::scheduler::v1::Operation;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TableSize {
    pub types: usize,
    /// Hosts of the actor type with the most.
    pub hosts: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Order {
    /// LOCK, UPDATE or UNLOCK.
    pub operation: HostOperation,
    pub version: u64,
    /// The size of the sidecar's table after an UPDATE.
    pub table: TableSize,
}

/// Parses an order. Returns `None` if the message is invalid.
pub fn parse(message: &[u8]) -> Option<Order> {
    let CountedOrder { tables, operation, version } = CountedOrder::decode(message).ok()?;
    let operation = match operation.as_str() {
        "lock" => HostOperation::Lock,
        "update" => HostOperation::Update,
        "unlock" => HostOperation::Unlock,
        _ => return None,
    };
    let types = tables.unwrap_or_default().entries;
    let hosts = types.iter().filter_map(|entry| entry.table.as_ref()).map(|table| table.load_map.len()).max();
    Some(Order { operation, version, table: TableSize { types: types.len(), hosts: hosts.unwrap_or(0) } })
}

/// The number of hosts of each actor type that a stream of the scheduler has told so far.
#[derive(Debug, Default)]
pub struct Tables(BTreeMap<String, usize>);

impl Tables {
    /// Like [`parse`], for an order of the scheduler, which names only the types that changed.
    pub fn parse(&mut self, message: &[u8]) -> Option<Order> {
        let CountedChange { operation, seq, tables } = CountedChange::decode(message).ok()?;
        let operation = match Operation::try_from(operation).ok()? {
            Operation::Lock => HostOperation::Lock,
            Operation::Update => HostOperation::Update,
            Operation::Unlock => HostOperation::Unlock,
            Operation::Unknown => return None,
        };
        self.0.extend(tables.unwrap_or_default().entries.into_iter().map(|(name, table)| (name, table.hosts.len())));
        self.0.retain(|_, hosts| *hosts > 0);
        let table = TableSize { types: self.0.len(), hosts: self.0.values().copied().max().unwrap_or(0) };
        Some(Order { operation, version: seq, table })
    }
}

/// A `PlacementOrder` of `scheduler.proto`.
#[derive(Message)]
struct CountedChange {
    #[prost(int32, tag = "1")]
    operation: i32,
    #[prost(uint64, tag = "3")]
    seq: u64,
    #[prost(message, tag = "6")]
    tables: Option<ChangedTables>,
}

#[derive(Message)]
struct ChangedTables {
    #[prost(btree_map = "string, message", tag = "1")]
    entries: BTreeMap<String, ChangedTable>,
}

#[derive(PartialEq, Message)]
struct ChangedTable {
    #[prost(message, repeated, tag = "1")]
    hosts: Vec<CountedHost>,
}

/// A `PlacementOrder` of `placement.proto`. It and the messages in it have only the fields that are needed here; the
/// decoder skips all others.
#[derive(Message)]
struct CountedOrder {
    #[prost(message, tag = "1")]
    tables: Option<CountedTables>,
    #[prost(string, tag = "2")]
    operation: String,
    #[prost(uint64, tag = "3")]
    version: u64,
}

#[derive(Message)]
struct CountedTables {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<CountedType>,
}

#[derive(Message)]
struct CountedType {
    #[prost(message, tag = "2")]
    table: Option<CountedTable>,
}

#[derive(Message)]
struct CountedTable {
    #[prost(message, repeated, tag = "3")]
    load_map: Vec<CountedHost>,
}

/// Has no size, so that a table with a million hosts needs no memory for them.
#[derive(PartialEq, Message)]
struct CountedHost {}

#[cfg(test)]
mod tests {
    use proto::placement::v1::{Host, PlacementOrder, PlacementTable, PlacementTables};

    use super::*;

    fn update(types: &[(&str, usize)]) -> Vec<u8> {
        let table = |hosts: usize| {
            let host = |n: usize| (format!("10.0.0.{n}:50002"), Host { id: "app".into(), ..Host::default() });
            PlacementTable { load_map: (0..hosts).map(host).collect(), ..PlacementTable::default() }
        };
        let tables = PlacementTables {
            entries: types.iter().map(|&(name, hosts)| (name.to_owned(), table(hosts))).collect(),
            version: "300".into(),
            api_level: 0,
            replication_factor: 100,
        };
        PlacementOrder { tables: Some(tables), operation: "update".into(), version: 300 }.encode_to_vec()
    }

    #[test]
    fn the_size_of_a_table_is_that_of_its_largest_type() {
        let read = parse(&update(&[("a", 3), ("b", 200), ("c", 1)])).unwrap();
        let table = TableSize { types: 3, hosts: 200 };
        assert_eq!(read, Order { operation: HostOperation::Update, version: 300, table });
    }

    #[test]
    fn the_schedulers_orders_change_only_the_types_that_they_name() {
        let mut tables = Tables::default();
        let mut size_after = |name: &str, hosts: usize| {
            let table = ChangedTable { hosts: (0..hosts).map(|_| CountedHost {}).collect() };
            let changed = Some(ChangedTables { entries: [(name.to_owned(), table)].into() });
            let update = CountedChange { operation: Operation::Update.into(), seq: 1, tables: changed };
            tables.parse(&update.encode_to_vec()).unwrap().table
        };
        assert_eq!(size_after("a", 3), TableSize { types: 1, hosts: 3 });
        assert_eq!(size_after("b", 1), TableSize { types: 2, hosts: 3 });
        assert_eq!(size_after("a", 0), TableSize { types: 1, hosts: 1 });
    }

    #[test]
    fn a_lock_has_a_version_and_no_table() {
        let lock = PlacementOrder { tables: None, operation: "lock".into(), version: 7 }.encode_to_vec();
        let expected = Order { operation: HostOperation::Lock, version: 7, table: TableSize::default() };
        assert_eq!(parse(&lock), Some(expected));
    }

    #[test]
    fn an_incomplete_message_is_no_order() {
        let whole = update(&[("a", 3)]);
        assert_eq!(parse(&whole[..whole.len() - 20]), None);
        assert_eq!(parse(b""), None);
    }
}

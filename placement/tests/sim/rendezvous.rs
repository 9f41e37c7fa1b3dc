//! How a 1.19 sidecar reads the orders of `ReportActorTypes`. It merges tables, keeps a round open until its own UNLOCK,
//! and then releases the types of that round, whatever other rounds are open. A second LOCK of a round replaces the
//! first one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use actor_placement::core::{Entry, Operation, Table};
use prost::Message as _;
use proto::placement::v1::{Host as WireHost, HostOperation};
use proto::scheduler::v1::report_actor_types_request::Msg;
use proto::scheduler::v1::{self as wire, ActorHost, PlacementOrder, PlacementOrderAck, PlacementTable};

use super::{Chaos, Fault, catches, hold_under};
use crate::sidecar::Merged;

/// The state of one stream.
#[derive(Default)]
pub struct Session {
    /// Version and hosts of each actor type.
    tables: BTreeMap<Arc<str>, (u64, BTreeSet<String>)>,
    table: Option<Arc<Table>>,
    /// Open rounds, with the types that their UNLOCK releases.
    rounds: BTreeMap<u64, BTreeSet<Arc<str>>>,
    blocked: BTreeSet<Arc<str>>,
}

impl Session {
    /// Returns the state after an order.
    pub fn obey(&mut self, order: PlacementOrder) -> Merged {
        let (round, operation) = (order.seq, order.operation());
        let mut violation = (operation != wire::Operation::Lock && !self.rounds.contains_key(&round))
            .then(|| format!("{operation:?} {round} came without a LOCK"));
        let operation = match operation {
            wire::Operation::Lock => {
                let scope: BTreeSet<_> = order.actor_types.into_iter().map(Arc::from).collect();
                self.blocked.extend(scope.iter().cloned());
                self.rounds.insert(round, scope);
                Operation::Lock
            }
            wire::Operation::Update => {
                violation = self.merge(order).err().or(violation);
                Operation::Update
            }
            wire::Operation::Unlock | wire::Operation::Unknown => {
                let released = self.rounds.remove(&round).unwrap_or_default();
                self.blocked.retain(|name| !released.contains(name));
                Operation::Unlock
            }
        };
        let (table, blocked, is_locked) = (self.table.clone(), self.blocked.clone(), !self.rounds.is_empty());
        Merged { operation, round, table, blocked, is_locked, violation }
    }

    fn merge(&mut self, order: PlacementOrder) -> Result<(), String> {
        for (name, table) in order.tables.unwrap_or_default().entries {
            let (version, name): (_, Arc<str>) = (order.versions[&name], name.into());
            let hosts: BTreeSet<_> = PlacementTable::decode(table).expect("a table").hosts.into_keys().collect();
            let (before, known) = self.tables.insert(name.clone(), (version, hosts.clone())).unwrap_or_default();
            if version < before {
                return Err(format!("the table of {name} went from version {before} to {version}"));
            }
            if known != hosts {
                self.blocked.insert(name.clone());
                self.rounds.entry(order.seq).or_default().insert(name);
            }
        }
        let mut hosts: BTreeMap<Arc<str>, Vec<_>> = BTreeMap::new();
        for (name, (_, addresses)) in &self.tables {
            for address in addresses {
                hosts.entry(address.as_str().into()).or_default().push(name.clone());
            }
        }
        let host = |(name, entities): (Arc<str>, _)| {
            (name.clone(), Arc::new(Entry { id: name, port: 0, api_level: 0, leased: false, entities }))
        };
        self.table = Some(Arc::new(Table { version: order.seq, hosts: hosts.into_iter().map(host).collect() }));
        Ok(())
    }
}

/// The same message in this protocol.
pub fn request(message: WireHost) -> wire::ReportActorTypesRequest {
    let operation = match message.operation() {
        HostOperation::Lock => wire::Operation::Lock,
        HostOperation::Update => wire::Operation::Update,
        _ => wire::Operation::Unlock,
    };
    let WireHost { name: address, id: app_id, namespace, entities: actor_types, version, .. } = message;
    let ack = version.map(|seq| Msg::Ack(PlacementOrderAck { operation: operation.into(), seq }));
    wire::ReportActorTypesRequest {
        msg: ack.or(Some(Msg::Report(ActorHost { address, app_id, namespace, actor_types }))),
    }
}

#[test]
fn an_actor_has_one_owner_while_its_namespace_changes_the_protocol() {
    hold_under(Chaos::Switch, &["one owner", "orders", "heal"], 30);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_change_of_the_protocol_that_does_not_wait_for_the_hosts_is_noticed() {
    catches("one owner", (Fault::SkippedHold, Chaos::Switch), 30);
}

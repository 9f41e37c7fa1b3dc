//! The *ledger*, which is the replicated state of a namespace: the last table of actor hosts, and whether every host
//! has installed it.
//!
//! Raft's state machine applies committed [`LedgerRecord`]s to it, and a new leader starts its
//! [`crate::core::Dissemination`] from it. Versions never decrease, even if an old leader's records are committed late.
//! They start again only when an empty namespace is *forgotten*, which deletes its ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::command::LedgerRecord;
use crate::core::sidecar::host::Entry;
use crate::core::sidecar::protocol::Protocol;

/// Whether every connected host installed the last table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settled {
    #[default]
    Yes,
    /// Some hosts may still use an older table.
    No,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// Version of the last table.
    pub version: u64,
    pub settled: Settled,
    /// Hosts of the last table by name.
    pub hosts: BTreeMap<Arc<str>, Arc<Entry>>,
    #[serde(default, skip_serializing_if = "Protocol::is_ring")]
    pub protocol: Protocol,
    /// Whether sidecars may have been unlocked with the last table while another host was still draining its calls.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_long_drain: bool,
}

impl Ledger {
    /// Applies `record` to the ledger of `namespace` in `all`, and removes that ledger if it is blank afterwards, as
    /// after a `Forgotten` record.
    pub fn apply_among(all: &mut BTreeMap<Arc<str>, Self>, namespace: &Arc<str>, record: &LedgerRecord) {
        let ledger = all.entry(namespace.clone()).or_default();
        ledger.apply(record);
        if *ledger == Self::default() {
            all.remove(namespace);
        }
    }

    /// Applies a committed record. Records of an older version, which a deposed leader proposed, are ignored. A table
    /// may be split into several records of one version; sidecars get it only after the last one.
    pub fn apply(&mut self, record: &LedgerRecord) {
        match record {
            LedgerRecord::Table { version, changes, protocol, has_long_drain } if self.accepts(*version) => {
                self.version = *version;
                self.settled = Settled::No;
                self.protocol = *protocol;
                self.has_long_drain = *has_long_drain;
                for (name, entry) in changes {
                    match entry {
                        Some(entry) => drop(self.hosts.insert(name.clone(), Arc::new(entry.clone()))),
                        None => drop(self.hosts.remove(name)),
                    }
                }
            }
            LedgerRecord::Settled { version } if *version == self.version => {
                (self.settled, self.has_long_drain) = (Settled::Yes, false);
            }
            LedgerRecord::Forgotten { version } if *version == self.version && self.hosts.is_empty() => {
                *self = Self::default();
            }
            LedgerRecord::Table { .. } | LedgerRecord::Settled { .. } | LedgerRecord::Forgotten { .. } => {}
        }
    }

    /// Returns a record that removes all hosts from this ledger.
    pub fn clearing(&self) -> LedgerRecord {
        let changes = self.hosts.keys().map(|name| (name.clone(), None)).collect();
        LedgerRecord::Table { version: self.version + 1, changes, protocol: self.protocol, has_long_drain: false }
    }

    fn accepts(&self, version: u64) -> bool {
        version > self.version || (version == self.version && self.settled == Settled::No)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(version: u64, name: &str, is_there: bool) -> LedgerRecord {
        let entry = Entry { id: "app".into(), port: 0, api_level: 20, leased: false, entities: vec!["a".into()] };
        LedgerRecord::Table {
            version,
            changes: vec![(name.into(), is_there.then_some(entry))],
            protocol: Protocol::Ring,
            has_long_drain: false,
        }
    }

    #[test]
    fn a_record_of_a_deposed_leader_changes_nothing() {
        let mut ledger = Ledger::default();
        ledger.apply(&table(2, "h", true));
        ledger.apply(&LedgerRecord::Settled { version: 2 });
        let known = ledger.clone();
        ledger.apply(&table(2, "h", false));
        ledger.apply(&table(1, "h", false));
        ledger.apply(&LedgerRecord::Forgotten { version: 1 });
        assert_eq!(ledger, known);
    }

    #[test]
    fn a_table_may_come_in_several_records() {
        let mut ledger = Ledger::default();
        ledger.apply(&table(1, "h1", true));
        ledger.apply(&table(1, "h2", true));
        assert_eq!(ledger.hosts.len(), 2);
    }

    #[test]
    fn a_namespace_is_forgotten_once_it_is_empty() {
        let mut all = BTreeMap::new();
        let mut apply = |record| {
            Ledger::apply_among(&mut all, &"ns".into(), &record);
            all.len()
        };
        assert_eq!(apply(table(1, "h", true)), 1);
        assert_eq!(apply(LedgerRecord::Forgotten { version: 1 }), 1, "it has a host");
        assert_eq!(apply(table(2, "h", false)), 1);
        assert_eq!(apply(LedgerRecord::Forgotten { version: 1 }), 1, "it was there since");
        assert_eq!(apply(LedgerRecord::Forgotten { version: 2 }), 0);
        assert_eq!(apply(table(3, "h", true)), 1, "it is back before anybody heard that it was forgotten");
    }
}

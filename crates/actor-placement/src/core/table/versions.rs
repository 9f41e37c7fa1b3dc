//! The current table of actor hosts, which sidecars use, and the proposed one that Raft is replicating to replace it.
//!
//! Sidecars get a table after all of its records are committed. If its round was abandoned meanwhile, the table
//! is *discarded*, and the records of the next table correct the replicated state, the *ledger*. While Raft is slow,
//! sidecars may get an *interim* table, which is not replicated.
//!
//! Until every host has installed the current table it is *unsettled*: some hosts may still use an older one. This
//! leader knows what those older tables have in common only if it sent them itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Table;
use super::ledger::{Ledger, Settled};
use super::records::{HostChange, into_records};
use crate::core::command::LedgerRecord;
use crate::core::moment::Moment;
use crate::core::sidecar::host::Entry;
use crate::core::sidecar::protocol::Protocol;

/// Hosts of a table by name.
pub(in crate::core) type Hosts = BTreeMap<Arc<str>, Arc<Entry>>;

/// A table whose records were proposed to Raft.
#[derive(Clone, Debug)]
pub(in crate::core) struct Proposal {
    pub table: Arc<Table>,
    /// The hosts that the table's records add, change or remove.
    pub names: Vec<Arc<str>>,
    protocol: Protocol,
    since: Moment,
    /// Number of records that are not committed yet.
    missing: usize,
}

#[derive(Clone, Debug)]
pub(in crate::core) struct Tables {
    table: Arc<Table>,
    settled: Settled,
    /// The intersection of the earlier tables that hosts may still use. `None` if the current table is settled, or if
    /// the earlier tables are unknown, for example because another leader sent them.
    before: Option<Hosts>,
    proposal: Option<Proposal>,
    /// Hosts whose entry in the ledger may differ from the current table, because of a discarded or an interim table.
    discarded: BTreeSet<Arc<str>>,
    /// Version of the replicated table.
    replicated: u64,
    /// Protocol of the replicated table.
    protocol: Protocol,
    /// Whether the replicated table was settled, so that a new leader may assume that every host uses it.
    is_relied_on: bool,
    /// Whether the previous leader may have unlocked sidecars with its last table while a host was still draining.
    inherits_long_drain: bool,
}

/// The fields that every [`LedgerRecord::Table`] of one table repeats.
#[derive(Clone, Copy, Debug)]
pub(in crate::core) struct Header {
    pub version: u64,
    pub protocol: Protocol,
    pub has_long_drain: bool,
}

impl Tables {
    pub fn restore(ledger: &Ledger) -> Self {
        Self {
            table: Arc::new(Table { version: ledger.version, hosts: ledger.hosts.clone() }),
            settled: ledger.settled,
            before: None,
            proposal: None,
            discarded: BTreeSet::new(),
            replicated: ledger.version,
            protocol: ledger.protocol,
            is_relied_on: ledger.settled == Settled::Yes,
            inherits_long_drain: ledger.has_long_drain,
        }
    }

    pub fn current(&self) -> &Arc<Table> {
        &self.table
    }

    pub fn version(&self) -> u64 {
        self.table.version
    }

    /// The protocol in the replicated state.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub fn host(&self, name: &Arc<str>) -> Option<&Entry> {
        self.table.hosts.get(name).map(AsRef::as_ref)
    }

    pub fn is_settled(&self) -> bool {
        self.settled == Settled::Yes
    }

    /// Records that every connected host of the round has installed the current table.
    pub fn settle(&mut self) {
        self.settled = Settled::Yes;
        self.before = None;
        self.is_relied_on |= self.is_replicated();
    }

    /// Records that an earlier leader has unlocked a stream with the current table. That settles the table, unless
    /// that leader did not wait for all hosts.
    pub fn note_unlock(&mut self) {
        if !self.inherits_long_drain {
            self.settle();
        }
    }

    /// Whether the current table is the one that Raft committed last. An interim table is not.
    pub fn is_replicated(&self) -> bool {
        self.replicated == self.version()
    }

    /// Whether hosts may still use an older table that this leader does not know.
    pub fn has_unknown_predecessor(&self) -> bool {
        !self.is_settled() && self.before.is_none()
    }

    /// Treats the older tables that hosts may still use as unknown from now on.
    pub fn forget_predecessor(&mut self) {
        self.before = None;
    }

    /// Removes from the entry `wanted` each actor type that `is_frozen` selects and that the host lacks in the current
    /// table, or in a known earlier one that hosts may still use. `None` if no type remains.
    pub fn narrowed(&self, name: &Arc<str>, mut wanted: Entry, is_frozen: impl Fn(&Arc<str>) -> bool) -> Option<Entry> {
        let in_use = [&self.table.hosts].into_iter().chain(&self.before);
        let gained = in_use.flat_map(|hosts| wanted.gained_over(hosts.get(name).map(AsRef::as_ref)));
        let refused: BTreeSet<_> = gained.filter(|actor_type| is_frozen(actor_type)).cloned().collect();
        wanted.entities.retain(|actor_type| !refused.contains(actor_type));
        (!wanted.entities.is_empty()).then_some(wanted)
    }

    /// The hosts that have actor types in the current table that they lack in the earlier tables that may still be in
    /// use.
    pub fn grown(&self) -> Vec<Arc<str>> {
        let Some(before) = &self.before else { return Vec::new() };
        let gains = |(name, entry): &(&Arc<str>, &Arc<Entry>)| entry.gains_over(before.get(*name).map(AsRef::as_ref));
        self.table.hosts.iter().filter(gains).map(|(name, _)| name.clone()).collect()
    }

    /// Whether a table is being replicated. Another one can be proposed only after that.
    pub fn is_proposing(&self) -> bool {
        self.proposal.is_some()
    }

    /// Whether this host is in the current table, but not in the one that is being replicated.
    pub fn is_removing(&self, name: &Arc<str>) -> bool {
        self.table.hosts.contains_key(name)
            && self.proposal.as_ref().is_some_and(|proposal| !proposal.table.hosts.contains_key(name))
    }

    /// When the table that is being replicated was proposed.
    pub fn proposing_since(&self) -> Option<Moment> {
        self.proposal.as_ref().map(|proposal| proposal.since)
    }

    /// Proposes a table that differs from the current one by `changes`. Returns the records to replicate.
    pub fn propose(
        &mut self,
        now: Moment,
        Header { version, protocol, has_long_drain }: Header,
        mut changes: Vec<HostChange>,
        record_bytes: usize,
    ) -> Vec<LedgerRecord> {
        let mut hosts = self.table.hosts.clone();
        for (name, entry) in &changes {
            self.discarded.remove(name);
            match entry {
                Some(entry) => drop(hosts.insert(name.clone(), Arc::new(entry.clone()))),
                None => drop(hosts.remove(name)),
            }
        }
        for name in std::mem::take(&mut self.discarded) {
            let entry = hosts.get(&name).map(|entry| (**entry).clone());
            changes.push((name, entry));
        }
        let names = changes.iter().map(|(name, _)| name.clone()).collect();
        let records = into_records(changes, record_bytes);
        let table = Arc::new(Table { version, hosts });
        self.proposal = Some(Proposal { table, names, protocol, since: now, missing: records.len() });
        records.into_iter().map(|changes| LedgerRecord::Table { version, changes, protocol, has_long_drain }).collect()
    }

    /// Counts one record of the proposed table as committed. Returns the proposal once all of its records are.
    pub fn replicated(&mut self, version: u64) -> Option<Proposal> {
        let proposal = self.proposal.as_mut().filter(|proposal| proposal.table.version == version)?;
        proposal.missing = proposal.missing.saturating_sub(1);
        (self.replicated, self.protocol, self.is_relied_on) = (version, proposal.protocol, false);
        self.proposal.take_if(|proposal| proposal.missing == 0)
    }

    /// Drops a committed table that no sidecar will get. The next proposal rewrites its hosts in the ledger.
    pub fn discard(&mut self, proposal: Proposal) {
        self.discarded.extend(proposal.names);
    }

    /// Whether the ledger may differ from the table that sidecars use. That must be corrected, because the next leader
    /// would start from the ledger.
    pub fn is_ledger_wrong(&self) -> bool {
        !self.discarded.is_empty()
    }

    /// Makes `table` the current, unsettled table, right before it is sent to sidecars.
    pub fn replace(&mut self, table: Arc<Table>) {
        self.before = match self.settled {
            Settled::Yes => Some(self.table.hosts.clone()),
            Settled::No => self.before.take().map(|before| common(&before, &self.table.hosts)),
        };
        self.table = table;
        self.settled = Settled::No;
    }

    /// Builds a table that can be sent while Raft is still replicating another one. The next leader will not know it.
    ///
    /// If that leader may assume that every host uses the replicated table, the interim table keeps the current hosts
    /// unchanged. Otherwise it applies the removals in `changes`, but adds no hosts or actor types.
    pub fn interim(&mut self, version: u64, changes: Vec<HostChange>) -> Arc<Table> {
        let changes = if self.is_relied_on { Vec::new() } else { changes };
        let mut hosts = self.table.hosts.clone();
        for (name, wanted) in changes {
            match wanted.and_then(|entry| entry.without_gains(self.host(&name))) {
                Some(entry) => drop(hosts.insert(name.clone(), Arc::new(entry))),
                None => drop(hosts.remove(&name)),
            }
            self.discarded.insert(name);
        }
        Arc::new(Table { version, hosts })
    }
}

/// The intersection of two tables: each host that is in both, with the actor types that it has in both.
fn common(a: &Hosts, b: &Hosts) -> Hosts {
    let both = |(name, entry): (&Arc<str>, &Arc<Entry>)| {
        let common = entry.without_gains(b.get(name).map(AsRef::as_ref))?;
        Some((name.clone(), if common == **entry { entry.clone() } else { Arc::new(common) }))
    };
    a.iter().filter_map(both).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(version: u64) -> Header {
        Header { version, protocol: Protocol::Ring, has_long_drain: false }
    }

    fn joins(name: &str) -> HostChange {
        (
            name.into(),
            Some(Entry { id: "app".into(), port: 0, api_level: 20, leased: false, entities: vec!["a".into()] }),
        )
    }

    #[test]
    fn a_table_is_replicated_once_all_of_its_records_are() {
        let mut tables = Tables::restore(&Ledger::default());
        let changes = vec![joins("h1"), joins("h2")];
        assert_eq!(tables.propose(Moment::default(), header(1), changes, 1).len(), 2);
        assert!(tables.replicated(1).is_none() && tables.is_proposing());
        assert!(tables.replicated(7).is_none(), "a record of another table");
        let proposal = tables.replicated(1).unwrap();
        assert_eq!((proposal.table.hosts.len(), tables.current().hosts.len()), (2, 0));
    }

    #[test]
    fn the_record_after_a_discarded_table_sets_the_ledger_right() {
        let (mut tables, mut ledger) = (Tables::restore(&Ledger::default()), Ledger::default());
        let mut replicate = |tables: &mut Tables, version, changes| {
            let records = tables.propose(Moment::default(), header(version), changes, 1000);
            for record in &records {
                ledger.apply(record);
            }
            (tables.replicated(version).unwrap(), ledger.hosts.clone())
        };
        let (first, _) = replicate(&mut tables, 1, vec![joins("h1")]);
        tables.replace(first.table);
        let (given_to_nobody, _) = replicate(&mut tables, 2, vec![("h1".into(), None), joins("h2")]);
        tables.discard(given_to_nobody);
        let (third, replicated) = replicate(&mut tables, 3, vec![joins("h3")]);
        assert_eq!(third.table.hosts.keys().map(|name| &**name).collect::<Vec<_>>(), ["h1", "h3"]);
        assert_eq!(third.table.hosts, replicated);
    }
}

//! The replicated state of actor placement: one *ledger* per namespace, which holds its table of actor hosts.
//!
//! All ledgers are kept in memory, and each checkpoint writes those that have changed to disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use actor_placement::core::{Ledger, Protocol};
use actor_placement::ledgers::{Ledgers, NamespaceRecord};
use runtime::BoxError;

use crate::core::Rows;
use crate::core::state::layout;

#[derive(Clone, Debug, Default)]
pub struct ActorTables {
    ledgers: Ledgers,
    /// The namespaces whose ledgers have changed since the last checkpoint.
    unsaved: BTreeSet<Arc<str>>,
    ring_namespaces: Arc<BTreeSet<Arc<str>>>,
}

impl ActorTables {
    pub(super) fn open(rows: &Rows) -> Result<Self, BoxError> {
        let (mut tables, (from, until)) = (Self::default(), layout::all_ledgers());
        for (key, ledger) in rows.range(&from, until) {
            let namespace: Arc<str> = str::from_utf8(&key[from.len()..])?.into();
            tables.ledgers.insert(namespace.clone(), serde_json::from_slice(&ledger)?);
            tables.note_protocol(&namespace);
        }
        rows.check()?;
        Ok(tables)
    }

    pub fn ledgers(&self) -> &Ledgers {
        &self.ledgers
    }

    /// Namespaces whose sidecars must use the placement service's protocol, with its hash ring, instead of the
    /// scheduler's. This includes those that are still switching to it.
    pub fn ring_namespaces(&self) -> Arc<BTreeSet<Arc<str>>> {
        self.ring_namespaces.clone()
    }

    pub(super) fn apply(&mut self, record: &[u8]) -> Result<(), BoxError> {
        let NamespaceRecord { namespace, record } = NamespaceRecord::decode(record)?;
        Ledger::apply_among(&mut self.ledgers, &namespace, &record);
        self.note_protocol(&namespace);
        self.unsaved.insert(namespace);
        Ok(())
    }

    fn note_protocol(&mut self, namespace: &Arc<str>) {
        let has_ring = self.ledgers.get(namespace).is_some_and(|ledger| ledger.protocol != Protocol::Rendezvous);
        if has_ring != self.ring_namespaces.contains(namespace) {
            let all = Arc::make_mut(&mut self.ring_namespaces);
            if !all.remove(namespace) {
                all.insert(namespace.clone());
            }
        }
    }

    pub(super) fn save(&mut self, rows: &mut Rows) {
        for namespace in std::mem::take(&mut self.unsaved) {
            let ledger = self.ledgers.get(&namespace);
            let row = ledger.map(|ledger| serde_json::to_vec(ledger).expect("a ledger has text keys only").into());
            rows.set(layout::ledger(&namespace).into(), row, true);
        }
    }
}

//! The version of a namespace never decreases, neither in tables that are sent nor in what a leader knows, also after
//! failovers and full stops. A replica that starts knows less until it learns how much of its log is committed.
//!
//! Only committed versions count. An interim table is in no log, and a sidecar compares versions only within a stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::replica::Process;
use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};

#[derive(Default)]
pub struct NeverFalls {
    given: BTreeMap<&'static str, u64>,
    folded: BTreeMap<Arc<str>, u64>,
}

impl Invariant for NeverFalls {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        match seen {
            Seen::Given { who, table } => {
                let (namespace, version) = (cluster.pods[*who].namespace, &table.version);
                let highest = self.given.entry(namespace).or_default();
                if version < highest && self.folded.get(namespace).is_some_and(|committed| version < committed) {
                    return Err(format!("table {version} of {namespace} was sent after {highest}"));
                }
                *highest = *version;
            }
            Seen::Look => {
                for (_, ledgers) in cluster.ledgers() {
                    self.fold(&ledgers);
                }
                // The followers can commit and apply an entry while their leader still waits for its own disk.
                let is_current = |p: &&Process| cluster.decides(p.index) && !cluster.has_late_disk(p.index);
                for leader in cluster.replicas.iter().flatten().filter(is_current).filter(|p| p.leads()) {
                    self.compare(leader)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl NeverFalls {
    fn fold(&mut self, ledgers: &actor_placement::ledgers::Ledgers) {
        for (namespace, ledger) in ledgers {
            let last = self.folded.entry(namespace.clone()).or_default();
            *last = ledger.version.max(*last);
        }
    }

    fn compare(&self, leader: &Process) -> Result<(), String> {
        let ledgers = leader.ledgers();
        for (namespace, last) in &self.folded {
            let known = ledgers.get(namespace).map_or(0, |ledger| ledger.version);
            if known < *last {
                return Err(format!("leader {} knows {known} of {namespace}, not {last}", leader.index));
            }
        }
        Ok(())
    }
}

#[test]
fn a_version_never_decreases() {
    holds("version");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_cluster_that_loses_every_disk_at_once_is_noticed() {
    catches("version", (Fault::EveryDiskLost, Chaos::Everything), 100);
}

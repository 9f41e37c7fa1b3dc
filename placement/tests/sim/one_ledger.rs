//! All replicas have the same replicated state: a table that every host installed has the same hosts on every replica,
//! at any time. Until then a replica may have only the first records of the table.

use std::collections::BTreeMap;
use std::sync::Arc;

use actor_placement::core::{Entry, Settled};

use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};

type Hosts = BTreeMap<Arc<str>, Arc<Entry>>;

#[derive(Default)]
pub struct OneLedger {
    known: BTreeMap<(Arc<str>, u64), (usize, Hosts)>,
}

impl Invariant for OneLedger {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        if !matches!(seen, Seen::Look) {
            return Ok(());
        }
        for (replica, ledgers) in cluster.ledgers() {
            for (namespace, ledger) in ledgers.into_iter().filter(|(_, ledger)| ledger.settled == Settled::Yes) {
                let version = ledger.version;
                let key = (namespace, version);
                let (first, hosts) = self.known.entry(key).or_insert_with(|| (replica, ledger.hosts.clone()));
                if *hosts != ledger.hosts {
                    return Err(format!("replicas {first} and {replica} disagree on table {version}"));
                }
            }
        }
        Ok(())
    }
}

#[test]
fn all_replicas_have_the_same_state() {
    holds("one ledger");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_replica_that_gets_another_snapshot_is_noticed() {
    catches("one ledger", (Fault::HollowSnapshot, Chaos::Everything), 100);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_replica_that_writes_something_else_is_noticed() {
    catches("one ledger", (Fault::HollowLog, Chaos::Everything), 20);
}

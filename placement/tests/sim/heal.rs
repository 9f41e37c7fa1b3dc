//! After the end of all faults, all replicas are voters under one leader, and every running sidecar is connected,
//! unlocked, and has the last table, with exactly the running hosts of its namespace. No actor type stays blocked, whatever
//! stream a 1.18 sidecar lost between UPDATE and UNLOCK.

use std::collections::BTreeSet;

use actor_placement::core::Protocol;
use actor_placement::ledgers::Ledgers;

use super::world::{Cluster, Pod, Seen};
use super::{Chaos, END, Fault, Invariant, catches, hold_under, holds};
use crate::ms;

pub struct Heal;

impl Invariant for Heal {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        if let Some(failure) = &cluster.failure {
            return Err(failure.clone());
        }
        if !matches!(seen, Seen::Look) || cluster.now() + ms(2000) < END {
            return Ok(());
        }
        has_recovered(cluster)
    }
}

pub fn has_recovered(cluster: &Cluster) -> Result<(), String> {
    let statuses = cluster.statuses();
    let leaders: BTreeSet<_> = statuses.iter().map(|s| s.leader.clone()).collect();
    let size = cluster.fleet.size;
    let whole = statuses.iter().all(|s| s.quorum && s.voters == size && s.lag == 0);
    if statuses.len() != size || leaders.len() != 1 || leaders.contains(&None) || !whole {
        return Err(format!("not all replicas are voters under one leader: {statuses:?}"));
    }
    cluster.pods.iter().filter(|p| p.sidecar.alive).try_for_each(|pod| is_well(cluster, pod))
}

fn is_well(cluster: &Cluster, pod: &Pod) -> Result<(), String> {
    let sidecar = &pod.sidecar;
    let peers = cluster.pods.iter().filter(|p| p.namespace == pod.namespace && p.sidecar.alive);
    let hosting: BTreeSet<_> = peers.filter(|p| !p.sidecar.types.is_empty()).map(|p| p.sidecar.name.clone()).collect();
    let Some(table) = &sidecar.table else { return Err(format!("{} has no table", sidecar.name)) };
    if sidecar.locked_since.is_some() || !sidecar.stuck().is_empty() {
        return Err(format!("{} is locked, or has types blocked: {:?}", sidecar.name, sidecar.stuck()));
    }
    let is_last =
        |(_, ledgers): &(usize, Ledgers)| ledgers.get(pod.namespace).map_or(0, |l| l.version) == table.version;
    if sidecar.version.protocol() == Protocol::Ring && !cluster.ledgers().iter().all(is_last) {
        return Err(format!("{} holds table {}, which is not the last one", sidecar.name, table.version));
    }
    let named: BTreeSet<_> = table.hosts.keys().cloned().collect();
    if named == hosting {
        return Ok(());
    }
    Err(format!("{} holds table {} of {named:?}, running are {hosting:?}", sidecar.name, table.version))
}

#[test]
fn the_cluster_recovers_after_the_faults_end() {
    holds("heal");
}

#[test]
fn the_only_replica_with_a_log_continues_by_force_and_the_others_join_it() {
    hold_under(Chaos::Forgetful, &["heal"], 60);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_permanent_cut_is_noticed() {
    catches("heal", (Fault::UnmendedCut, Chaos::Everything), 50);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn lost_unlocks_are_noticed() {
    catches("heal", (Fault::LostUnlock, Chaos::Sidecars), 50);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn types_that_are_not_sent_before_the_first_table_are_noticed() {
    catches("heal", (Fault::SkippedTypes, Chaos::Sidecars), 500);
}

#[test]
fn a_panic_in_a_replica_is_noticed() {
    catches("heal", (Fault::Panic, Chaos::Everything), 1);
}

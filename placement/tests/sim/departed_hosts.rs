//! In a steady cluster, the table of a round names no host whose stream was seen to end before its LOCK.

use std::time::Duration;

use super::world::{Cluster, Pod, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};

/// Above the time in which a follower tells the leader, and the leader's LOCK reaches a sidecar.
const TRAVEL: Duration = Duration::from_millis(100);

pub struct NeverNamed;

impl Invariant for NeverNamed {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        let Seen::Given { who, table } = seen else { return Ok(()) };
        let sidecar = &cluster.pods[*who].sidecar;
        let is_new = sidecar.table.as_ref().is_some_and(|last| last.version < table.version);
        let Some(locked) = sidecar.locked_since.filter(|_| is_new && !sidecar.was_frozen) else { return Ok(()) };
        let has_left = |p: &&Pod| p.left.is_some_and(|left| left + TRAVEL < locked && cluster.is_steady_since(left));
        let mut departed = cluster.pods.iter().filter(|pod| !pod.was_greedy).filter(has_left);
        let named = departed.find(|pod| table.hosts.contains_key(&pod.sidecar.name));
        named.map_or(Ok(()), |p| {
            Err(format!("table {} names {}, which left at {:?}", table.version, p.sidecar.name, p.left))
        })
    }
}

#[test]
fn a_departed_host_is_in_no_later_table() {
    holds("departed hosts");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn an_end_that_placement_overlooks_is_noticed() {
    catches("departed hosts", (Fault::UnnoticedEnd, Chaos::Sidecars), 100);
}

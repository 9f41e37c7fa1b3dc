//! If the sidecars of one namespace change all the time on slow disks, those of another one are neither locked for long
//! nor without a table.

use std::time::Duration;

use super::world::{Cluster, Pod, Seen};
use super::{CHAOS, Chaos, Fault, Invariant, catches, hold_under};

/// Above the duration of a round of a few sidecars on slow disks.
const PATIENCE: Duration = Duration::from_secs(1);
/// The replicas have a leader and the sidecars are connected by then.
const SETTLED: Duration = Duration::from_secs(10);

pub struct Quiet;

impl Invariant for Quiet {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        let now = cluster.now();
        if cluster.chaos != Chaos::Greed || !matches!(seen, Seen::Look) || !(SETTLED..CHAOS).contains(&now) {
            return Ok(());
        }
        let waits = |pod: &&Pod| {
            let sidecar = &pod.sidecar;
            sidecar.table.is_none() || sidecar.locked_since.is_some_and(|since| since + PATIENCE < now)
        };
        let waiting = cluster.pods.iter().filter(|pod| !pod.is_greedy()).find(waits);
        waiting.map_or(Ok(()), |pod| {
            let sidecar = &pod.sidecar;
            Err(format!("{} is locked since {:?}, with {:?}", sidecar.name, sidecar.locked_since, sidecar.table))
        })
    }
}

impl Pod {
    /// Whether the sidecar changes all the time in [`Chaos::Greed`].
    fn is_greedy(&self) -> bool {
        self.namespace == "other"
    }
}

#[test]
fn a_greedy_namespace_does_not_delay_another_one() {
    hold_under(Chaos::Greed, &["quiet", "heal"], 10);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_namespace_that_saturates_the_disks_is_noticed() {
    catches("quiet", (Fault::SaturatedDisks, Chaos::Greed), 5);
}

//! No sidecar stays locked longer than the limits of a round allow. They start again after trouble of the cluster.
//!
//! The time counts from the LOCK of a sidecar's newest round. Before that, one that connects or was cut off waits for the
//! running round, which a slow neighbour can draw out to all its limits (docs/limits.md#delays-by-a-slow-sidecar).
//!
//! A leader that inherits an unfinished round has no safe table while a host is held. So until the first UNLOCK after
//! trouble, the limits also start again when a leased host is late.

use std::time::Duration;

use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds, holds_for};

/// LOCK 4.5 s and UPDATE 8 s, or 14 s for 1.16.
const BOUND: Duration = Duration::from_secs(15);

pub struct BoundedLock;

impl Invariant for BoundedLock {
    fn check(&mut self, cluster: &Cluster, _: &Seen) -> Result<(), String> {
        let is_overdue = |since: &Duration| cluster.last_trouble().max(*since) + BOUND < cluster.now();
        // A round cannot unlock sidecars that are frozen.
        for sidecar in cluster.pods.iter().map(|p| &p.sidecar).filter(|sidecar| !sidecar.was_frozen) {
            let since = sidecar.locked_since.map(|since| {
                let awaits_host = (sidecar.unlocked_at < cluster.last_trouble()).then(|| cluster.last_late_lease());
                since.max(sidecar.newest_round.1).max(awaits_host.unwrap_or_default())
            });
            if let Some(since) = since.filter(is_overdue) {
                return Err(format!("{} is locked since {since:?}", sidecar.name));
            }
        }
        Ok(())
    }
}

#[test]
fn no_sidecar_stays_locked() {
    holds("bounded lock");
}

#[test]
fn a_sidecar_that_waits_for_the_round_of_a_flooding_neighbour_is_unlocked_by_its_own() {
    holds_for("bounded lock", &[5254, 5400]);
}

#[test]
fn a_new_leader_that_waits_for_a_late_leased_host_goes_on_when_that_returns() {
    holds_for("bounded lock", &[5630]);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_lost_unlock_is_noticed() {
    catches("bounded lock", (Fault::LostUnlock, Chaos::Sidecars), 50);
}

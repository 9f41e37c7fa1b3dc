//! No sidecar stays locked longer than the limits of a round allow. They start again after trouble of the cluster.
//!
//! The time counts from the LOCK of a sidecar's newest round. Before that, one that connects or was cut off waits for the
//! running round, which a slow neighbour can draw out to all its limits (docs/limits.md#delays-by-a-slow-sidecar).
//!
//! The limits also start again at the end of a long drain, for the draining host and those that share its actor types.

use std::time::Duration;

use actor_placement::core::SidecarVersion;

use super::world::{Cluster, Pod, Seen};
use super::{Chaos, Fault, Invariant, catches, holds, holds_for};

/// LOCK 4.5 s and UPDATE 8 s, or 14 s for 1.16.
const BOUND: Duration = Duration::from_secs(15);

pub struct BoundedLock;

impl Invariant for BoundedLock {
    fn check(&mut self, cluster: &Cluster, _: &Seen) -> Result<(), String> {
        let is_overdue = |since: &Duration| cluster.last_trouble().max(*since) + BOUND < cluster.now();
        // A round cannot unlock sidecars that are frozen, or whose acknowledgements wait behind their own flood.
        for pod in cluster.pods.iter().filter(|pod| !pod.sidecar.was_frozen && !pod.was_greedy) {
            let sidecar = &pod.sidecar;
            let since = sidecar.locked_since.map(|since| since.max(sidecar.newest_round.1));
            let since = since
                .filter(is_overdue)
                .map(|since| since.max(last_drain_beside(cluster, pod)).max(last_hold_before_joining(cluster, pod)));
            if let Some(since) = since.filter(is_overdue) {
                return Err(format!("{} is locked since {since:?}", sidecar.name));
            }
        }
        Ok(())
    }
}

/// The end of the last long calls for which this sidecar may have had to wait.
fn last_drain_beside(cluster: &Cluster, pod: &Pod) -> Duration {
    let neighbours = cluster.pods.iter().filter(|other| other.namespace == pod.namespace).map(|other| &other.sidecar);
    let awaited = neighbours.filter(|other| other.shares_types_with(&pod.sidecar));
    awaited.map(|other| other.drained_at).max().unwrap_or_default()
}

/// For a 1.19 sidecar that has joined no round yet, when the hold of the last silent 1.19 host of its namespace began.
fn last_hold_before_joining(cluster: &Cluster, pod: &Pod) -> Duration {
    let is_joining = pod.sidecar.version == SidecarVersion::V119 && pod.sidecar.newest_round.0 == 0;
    let awaited = cluster.pods.iter().filter(|other| is_joining && other.namespace == pod.namespace);
    awaited.map(|other| other.silence_noticed_at).max().unwrap_or_default()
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

//! No two sidecars run the same actor, neither by their current tables, nor in long calls, nor while their turns end
//! after the loss of a replica.
//!
//! Ignores cases that the protocol cannot prevent (docs/adr/0002-streams-on-followers.md): frozen sidecars; turns that
//! outlast a hold because a replica was suspended (see `suspension`); turns of 1.16 that continue under a LOCK while
//! the leader changes; actor types that a sidecar gave up itself, if its replica was lost before the next table; and
//! sidecars of which a new leader knows only the end of an earlier stream.

use std::time::Duration;

use actor_placement::core::SidecarVersion;

use super::world::{Cluster, LONGEST_DELAY, Pod, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};
use crate::sidecar::{Sidecar, have_one_owner};

#[derive(Default)]
pub struct OneOwner {
    /// When a replica last started or stopped leading.
    led: Duration,
}

impl Invariant for OneOwner {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        match seen {
            Seen::Moved | Seen::Expired { .. } => {}
            Seen::Led => {
                self.led = cluster.now();
                return Ok(());
            }
            _ => return Ok(()),
        }
        let now = cluster.now();
        let is_provable =
            |p: &&Pod| !p.sidecar.was_frozen && !cluster.may_run_stale_actors(p) && !self.may_be_given_up(p);
        let provable: Vec<_> = cluster.pods.iter().filter(is_provable).collect();
        for namespace in ["default", "other"] {
            for actor_type in ["a", "b", "c"] {
                let here = provable.iter().filter(|p| p.namespace == namespace).map(|p| &p.sidecar);
                let running = here.map(|s| {
                    let ending = if self.forgot(s) { 0 } else { s.drains(now, actor_type) };
                    // A sidecar begins no turns while it waits for long calls.
                    let beginning = if now <= s.drains_until { 0 } else { s.claims(actor_type) };
                    let short = if s.given_up.contains(actor_type) { 0 } else { beginning | ending };
                    (s, short | s.calls.protected(now, actor_type))
                });
                have_one_owner(actor_type, &running)?;
            }
        }
        Ok(())
    }
}

impl OneOwner {
    /// Whether the current leader may know only that an earlier stream of the sidecar has ended.
    fn may_be_given_up(&self, pod: &Pod) -> bool {
        pod.has_two_streams && pod.sidecar.unlocked_at <= self.led
    }

    /// Whether other hosts do not wait for these turns, because an earlier leader sent the LOCK.
    fn forgot(&self, sidecar: &Sidecar) -> bool {
        let is_locked = sidecar.version == SidecarVersion::V116 && sidecar.stream.is_some();
        is_locked && sidecar.draining_since().is_some_and(|since| since <= self.led + LONGEST_DELAY)
    }
}

#[test]
fn an_actor_never_runs_on_two_hosts() {
    holds("one owner");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_follower_that_keeps_streams_without_a_lease_is_noticed() {
    catches("one owner", (Fault::FollowerWithoutLease, Chaos::Isolation), 30);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn turns_that_1_16_still_runs_are_noticed() {
    catches("one owner", (Fault::SkippedDrain, Chaos::Sidecars), 50);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_skipped_hold_after_a_failover_is_noticed() {
    catches("one owner", (Fault::SkippedHold, Chaos::Isolation), 30);
}

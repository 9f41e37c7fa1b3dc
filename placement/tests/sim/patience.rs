//! A sidecar that answers in time keeps its stream, even if a replica is suspended or cut off, or its clock leaps over
//! the limit. So does one that drains long calls within the limit for that. In a steady cluster, no 1.17 sidecar waits
//! so long for its UPDATE that it closes its stream, which the first patches of 1.17 do not survive.
//!
//! No process can tell a leap of less than a second from a busy moment. So such a leap of the leader counts as a part
//! of the time that the sidecar took, and one whose turns take nearly all of it must connect again.

use std::time::Duration;

use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds, holds_for};

/// The longest time in which a healthy sidecar ends its turns.
pub const LONGEST_DRAIN: Duration = Duration::from_secs(4);

pub struct Patience;

impl Invariant for Patience {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        if let Seen::GaveUp { who, locked } = seen
            && cluster.is_steady_since(*locked)
            && !cluster.pods[*who].sidecar.was_frozen
        {
            return Err(format!("{} got no UPDATE after its LOCK at {locked:?}", cluster.pods[*who].sidecar.name));
        }
        let Seen::TimedOut(who) = seen else { return Ok(()) };
        let pod = &cluster.pods[*who];
        let took = pod.sidecar.drain + cluster.short_leaps_since(pod.sidecar.locked_since.unwrap_or(cluster.now()));
        if pod.sidecar.was_frozen || pod.was_greedy || took > LONGEST_DRAIN || pod.sidecar.calls.may_lose_stream() {
            return Ok(());
        }
        Err(format!("{} lost its stream to a limit", pod.sidecar.name))
    }
}

#[test]
fn a_healthy_sidecar_does_not_lose_its_stream_to_a_limit() {
    holds("patience");
}

#[test]
fn a_short_leap_of_the_clock_ends_only_sidecars_with_the_longest_turns() {
    holds_for("patience", &[3680, 6417]);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_limit_that_is_too_short_is_noticed() {
    catches("patience", (Fault::HastyLimit, Chaos::Sidecars), 200);
}

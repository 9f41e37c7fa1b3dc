//! A sidecar that answers in time keeps its stream, even if a replica is suspended or cut off, or its clock leaps over
//! the limit.

use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};

pub struct Patience;

impl Invariant for Patience {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        let Seen::TimedOut(who) = seen else { return Ok(()) };
        let member = &cluster.members[*who];
        if member.sidecar.was_frozen || member.was_greedy {
            return Ok(());
        }
        Err(format!("{} lost its stream to a limit", member.sidecar.name))
    }
}

#[test]
fn a_healthy_sidecar_does_not_lose_its_stream_to_a_limit() {
    holds("patience");
}

#[test]
fn a_limit_that_is_too_short_is_noticed() {
    catches("patience", (Fault::HastyLimit, Chaos::Sidecars), 200);
}

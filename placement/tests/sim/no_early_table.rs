//! In a steady cluster, no sidecar is sent a table before it has the LOCK of that round. Only its first table comes
//! together with LOCK and UNLOCK, 1.16 acknowledges nothing, and rounds do not wait for a sidecar that is late.

use actor_placement::core::SidecarVersion;

use super::world::{Cluster, Seen};
use super::{Chaos, Fault, Invariant, catches, holds};

pub struct AfterLock;

impl Invariant for AfterLock {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        let Seen::Given { who, table } = seen else { return Ok(()) };
        let sidecar = &cluster.pods[*who].sidecar;
        let is_in_round = sidecar.table.is_some() && sidecar.version != SidecarVersion::V116;
        let may_be_late = sidecar.may_be_late() || cluster.pods[*who].was_greedy;
        if is_in_round
            && !may_be_late
            && cluster.is_steady_since(sidecar.unlocked_at)
            && sidecar.lock_version != table.version
        {
            return Err(format!("table {} was sent before {} acknowledged its lock", table.version, sidecar.name));
        }
        Ok(())
    }
}

#[test]
fn no_table_is_sent_before_the_last_lock_acknowledgement() {
    holds("no early table");
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_skipped_acknowledgement_check_is_noticed() {
    catches("no early table", (Fault::SkippedAckCheck, Chaos::Sidecars), 50);
}

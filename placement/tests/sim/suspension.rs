//! Suspends a replica's process or its machine, while time passes. None of its tasks runs, and Raft messages wait. Then
//! it continues with its old knowledge: that it leads, or that it may keep its streams.
//!
//! Its monotonic clock counts the time.
//!
//! A suspended replica cannot end its streams, and sidecars send no pings. So an actor may run twice if the suspension
//! and the last turns of a sidecar together take longer than a hold; [`Cluster::may_run_stale_actors`] ignores exactly
//! that case, unless all sidecars are leased. But when the replica is resumed after its lease and the grace period, it must end its streams at once.

use std::collections::BTreeMap;
use std::time::Duration;

use actor_placement::core::{GRACE, REPLICA_LEASE, StreamId};

use super::world::{Cluster, Pod, Seen};
use super::{Chaos, Fault, HOLD, Invariant, catches, hold_under, holds};
use crate::ms;

/// Time that a resumed replica needs to check its lease and to end its streams.
const AT_ONCE: Duration = Duration::from_millis(100);

/// Streams whose replica was suspended for longer than its lease and the grace period.
#[derive(Default)]
pub struct Overdue {
    /// Until when each stream must end, and when the replica's lease began.
    pub streams: BTreeMap<StreamId, (Duration, Duration)>,
}

impl Cluster {
    /// If the replica was suspended for longer than it may keep streams, returns when its lease began.
    pub(super) fn outlived_lease(&self, index: usize) -> Option<Duration> {
        let leased = self.network.leased(index)?;
        (self.network.is_suspended(index) && leased + REPLICA_LEASE + GRACE + AT_ONCE < self.now()).then_some(leased)
    }

    /// Whether this sidecar may run actors that were given to others, because its replica ended its stream too late
    /// for its turns to end within the hold.
    pub fn may_run_stale_actors(&self, pod: &Pod) -> bool {
        if self.chaos == Chaos::Silence {
            return false;
        }
        let stream = pod.sidecar.stream;
        let overdue = stream.and_then(|stream| self.overdue.streams.get(&stream)).map(|(_, leased)| *leased);
        let suspended =
            stream.and_then(|stream| usize::try_from(stream.replica).ok()).and_then(|i| self.outlived_lease(i));
        let leased = overdue.or(suspended).or(pod.outlived_lease);
        leased.is_some_and(|leased| leased + HOLD < self.now())
    }
}

pub struct EndsAtOnce;

impl Invariant for EndsAtOnce {
    fn check(&mut self, cluster: &Cluster, _: &Seen) -> Result<(), String> {
        let late = cluster
            .overdue
            .streams
            .iter()
            .find(|(stream, (by, _))| *by + ms(1) < cluster.now() && cluster.is_open(**stream));
        late.map_or(Ok(()), |(stream, (_, leased))| {
            Err(format!("{stream:?} did not end although its replica was suspended; its lease began at {leased:?}"))
        })
    }
}

#[test]
fn a_suspended_replica_ends_its_streams_when_it_continues() {
    holds("suspension");
}

#[test]
fn every_replica_may_be_suspended_beyond_its_lease() {
    hold_under(Chaos::Suspensions, &["suspension", "one owner", "heal"], 15);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_clock_that_stands_still_during_a_suspension_is_noticed() {
    catches("suspension", (Fault::StandingClock, Chaos::Suspensions), 30);
}

//! With the lease, a sidecar of 1.18 stops its actors by itself when its replica is silent, and before they move. Its
//! timer always runs, an UNLOCK always follows an UPDATE directly, and the timer never ends while its replica runs.
//!
//! A quarter of the seeds of all other invariants have the lease.

use std::time::Duration;

use actor_placement::core::{Operation, Order, SidecarVersion};

use super::chance::roll;
use super::world::{Cluster, LONGEST_DELAY, Seen};
use super::{Chaos, Fault, Invariant, catches, hold_under, holds};

/// The shortest timer that is supported.
pub const TIMER: Duration = Duration::from_secs(10);
/// For the replica's own lease, the timer, and the longest turns.
pub const LEASED_HOLD: Duration = Duration::from_secs(20);

pub fn is_on(seed: u64, fault: Fault, chaos: Chaos) -> bool {
    match chaos {
        Chaos::Silence => fault != Fault::NoLease,
        Chaos::Everything | Chaos::Sidecars | Chaos::LongCalls => {
            fault == Fault::None && roll(seed, &[18]).is_multiple_of(4)
        }
        _ => false,
    }
}

/// The timer of daprd 1.18, and what else it remembers of the orders on a stream.
#[derive(Clone, Debug, Default)]
pub struct Timer {
    /// A LOCK starts it, and an UPDATE stops it.
    pub runs_since: Option<Duration>,
    last: Option<(Operation, Duration)>,
    /// Of the last LOCK.
    version: Option<u64>,
    /// The last UPDATE, until it is unlocked.
    update: Option<Order>,
}

/// What an order means to a leased sidecar.
pub enum Meaning {
    New,
    /// It is only acknowledged.
    Repeats(Operation),
    /// An UNLOCK that does not follow an UPDATE.
    Ignored,
}

impl Timer {
    pub fn hear(&mut self, now: Duration, order: &Order) -> Meaning {
        let (operation, repeats) = match order {
            Order::Lock(version) => {
                self.runs_since = Some(now);
                (Operation::Lock, self.version.replace(*version) == Some(*version))
            }
            Order::Types(_) | Order::NewTypes { .. } | Order::Update(_) => {
                self.runs_since = None;
                (Operation::Update, self.update.replace(order.clone()).as_ref() == Some(order))
            }
            Order::Unlock(_) if self.last.is_none_or(|(last, _)| last != Operation::Update) => return Meaning::Ignored,
            Order::Unlock(_) => {
                self.update = None;
                (Operation::Unlock, false)
            }
        };
        self.last = Some((operation, now));
        if repeats { Meaning::Repeats(operation) } else { Meaning::New }
    }
}

pub struct Renewed;

impl Invariant for Renewed {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String> {
        let leased = cluster.pods.iter().filter(|pod| pod.is_leased && !pod.sidecar.was_frozen);
        for pod in leased.filter(|_| matches!(seen, Seen::Look)) {
            let (sidecar, timer) = (&pod.sidecar, &pod.sidecar.timer);
            let stands =
                timer.runs_since.is_none() && timer.last.is_some_and(|(_, at)| at + LONGEST_DELAY < cluster.now());
            // The renewal after an UPDATE is read only when the drain is over.
            if sidecar.version == SidecarVersion::V118 && stands && sidecar.drains_until < cluster.now() {
                return Err(format!("the timer of {} stands since {:?}", sidecar.name, timer.last));
            }
        }
        match seen {
            Seen::Expired { who, is_excused: false } => Err(format!("{} expired", cluster.pods[*who].sidecar.name)),
            _ => Ok(()),
        }
    }
}

#[test]
fn the_timer_of_a_leased_sidecar_runs_and_ends_only_if_its_replica_is_silent() {
    holds("lease");
}

#[test]
fn actors_have_one_owner_while_a_replica_is_silent_for_longer_than_any_hold() {
    hold_under(Chaos::Silence, &["one owner", "lease", "orders", "heal"], 30);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_silent_replica_without_the_lease_is_noticed() {
    catches("one owner", (Fault::NoLease, Chaos::Silence), 10);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn a_hold_that_does_not_outlast_the_timer_is_noticed() {
    catches("one owner", (Fault::ShortLeasedHold, Chaos::Silence), 30);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn lost_renewals_are_noticed() {
    catches("lease", (Fault::LostRenewals, Chaos::Silence), 5);
}

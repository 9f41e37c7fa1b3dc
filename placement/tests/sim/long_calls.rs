//! Actor calls that run for longer than a round waits for their sidecar, as daprd handles them:
//!
//! - 1.16 cancels them after a LOCK, like its short ones. 1.17 lets them end before it acknowledges a LOCK. Later releases do so before
//!   they acknowledge an UPDATE that changes the hosts of their actor type.
//! - Meanwhile the sidecar handles no order, no timer and no end of its stream.
//! - When its stream has ended, it lets all of them end before it reconnects.
//!
//! "One owner" counts these calls, except for the cases in docs/limits.md#actors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{Chaos, Fault, HOLD, catches, hold_under};

/// Shorter than in production, so that some drains exceed it.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(12);
/// How long a call is certainly waited for: the shortest timeout of a phase and the limit, on a fast clock.
const WAITED_FOR: Duration = Duration::from_secs(15);
/// How long a call is certainly waited for after the loss of a replica: the hold, less a margin for fast clocks and leaps.
const HELD_FOR: Duration = HOLD.saturating_sub(Duration::from_secs(2));

/// The long calls of one sidecar. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct LongCalls {
    /// The called actors by type, one bit for each.
    actors: BTreeMap<Arc<str>, u64>,
    pub until: Duration,
    /// Until when no other host may run these actors.
    protected_until: Duration,
    /// Whether a replica or the leader may have been lost since the calls began.
    is_troubled: bool,
    /// The actor types that the sidecar has given up since then.
    given_up: BTreeSet<Arc<str>>,
}

impl LongCalls {
    pub fn begin(now: Duration, length: Duration, mut actors: BTreeMap<Arc<str>, u64>) -> Option<Self> {
        actors.retain(|_, actors| *actors != 0);
        let (until, protected_until) = (now + length, now + length.min(WAITED_FOR));
        (!actors.is_empty()).then(|| Self { actors, until, protected_until, ..Self::default() })
    }

    pub fn are_of_any(&self, types: &BTreeSet<Arc<str>>) -> bool {
        self.actors.keys().any(|actor_type| types.contains(actor_type))
    }

    /// Whether placement may end the stream before these calls have ended.
    pub fn may_lose_stream(&self) -> bool {
        self.is_troubled || self.protected_until < self.until
    }

    /// The sidecar has closed its connection, so placement cannot tell it from one that has died.
    pub fn disown(&mut self) {
        self.protected_until = Duration::ZERO;
    }

    /// From now on, only a hold may protect the calls.
    pub fn note_trouble(&mut self, now: Duration) {
        if now < self.until {
            (self.is_troubled, self.protected_until) = (true, self.protected_until.min(now + HELD_FOR));
        }
    }

    pub fn give_up(&mut self, types: &BTreeSet<Arc<str>>) {
        self.given_up.extend(types.iter().cloned());
    }

    /// The actors of this type that no other host may run now, one bit for each.
    pub fn protected(&self, now: Duration, actor_type: &str) -> u64 {
        // A new leader does not know which types a host had before the last table.
        let is_forgotten = self.is_troubled && self.given_up.contains(actor_type);
        self.actors.get(actor_type).copied().filter(|_| now < self.protected_until && !is_forgotten).unwrap_or_default()
    }
}

#[test]
fn an_actor_has_one_owner_while_hosts_change_during_long_calls() {
    hold_under(Chaos::LongCalls, &["one owner", "bounded lock", "patience", "orders", "lease", "heal"], 1000);
}

#[test]
#[ignore = "searches many seeds: run `make sim`"]
fn giving_away_the_actors_of_a_draining_host_is_noticed() {
    catches("one owner", (Fault::DroppedWhileDraining, Chaos::LongCalls), 20);
    catches("one owner", (Fault::DroppedWhileDraining, Chaos::Sidecars), 200);
}

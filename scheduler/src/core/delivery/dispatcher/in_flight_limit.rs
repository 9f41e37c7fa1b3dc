//! Bounds the deliveries in flight, so that a sidecar that never answers cannot exhaust the leader's memory.

use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use super::deliveries::Deliveries;
use crate::core::model::key::Audience;

/// Maximum number of deliveries in flight per audience. A namespace may have twice as many in total.
pub const MAX_UNDER_WAY: usize = 50_000;
/// Number of deliveries in flight that each audience is allowed even while its namespace is at its limit.
const ALWAYS_UNDER_WAY: usize = 16;

#[derive(Debug)]
pub struct InFlightLimit {
    /// The limit for one audience; see [`MAX_UNDER_WAY`].
    max: usize,
    /// Audiences that wait because too many deliveries are in flight, by namespace.
    waiting: HashMap<Arc<str>, BTreeSet<Audience>>,
}

impl InFlightLimit {
    pub fn of(max: usize) -> Self {
        Self { max, waiting: HashMap::new() }
    }

    /// Whether `audience` may start a delivery besides these. If not, it waits until [`Self::take_woken`] returns it.
    pub fn admits(&mut self, audience: &Audience, deliveries: &Deliveries) -> bool {
        let (own, all) = deliveries.count_of(audience);
        let is_full = own >= self.max || (all >= 2 * self.max && own >= ALWAYS_UNDER_WAY);
        if is_full {
            self.waiting.entry(audience.namespace.clone()).or_default().insert(audience.clone());
        }
        !is_full
    }

    pub fn is_waiting(&self, audience: &Audience) -> bool {
        self.waiting.get(&audience.namespace).is_some_and(|waiting| waiting.contains(audience))
    }

    /// Returns the audiences that stop waiting after a delivery of `audience` has ended. That audience stops at once. The
    /// others of its namespace wait until the namespace is down to 90 % of its limit.
    pub fn take_woken(&mut self, audience: &Audience, deliveries: &Deliveries) -> BTreeSet<Audience> {
        let Some(waiting) = self.waiting.get_mut(&audience.namespace) else { return BTreeSet::new() };
        let has_room = deliveries.count_of(audience).1 <= self.max / 5 * 9;
        let woken = if has_room { mem::take(waiting) } else { waiting.take(audience).into_iter().collect() };
        if waiting.is_empty() {
            self.waiting.remove(&audience.namespace);
        }
        woken
    }
}

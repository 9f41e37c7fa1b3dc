//! Bounds the deliveries in flight, so that a sidecar that never answers cannot exhaust the leader's memory.

use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::sync::Arc;

use super::deliveries::Deliveries;
use crate::core::model::key::Destination;

/// Maximum number of deliveries in flight per destination. A namespace may have twice as many in total.
pub const MAX_IN_FLIGHT: usize = 50_000;
/// Number of deliveries in flight that each destination is allowed even while its namespace is at its limit.
const ALWAYS_IN_FLIGHT: usize = 16;

#[derive(Debug)]
pub struct InFlightLimit {
    /// The limit for one destination; see [`MAX_IN_FLIGHT`].
    max: usize,
    /// Destinations that wait because too many deliveries are in flight, by namespace.
    waiting: HashMap<Arc<str>, BTreeSet<Destination>>,
}

impl InFlightLimit {
    pub fn of(max: usize) -> Self {
        Self { max, waiting: HashMap::new() }
    }

    /// Whether `destination` may start a delivery besides these. If not, it waits until [`Self::take_woken`] returns
    /// it.
    pub fn admits(&mut self, destination: &Destination, deliveries: &Deliveries) -> bool {
        let (own, all) = deliveries.count_of(destination);
        let is_full = own >= self.max || (all >= 2 * self.max && own >= ALWAYS_IN_FLIGHT);
        if is_full {
            self.waiting.entry(destination.namespace.clone()).or_default().insert(destination.clone());
        }
        !is_full
    }

    pub fn is_waiting(&self, destination: &Destination) -> bool {
        self.waiting.get(&destination.namespace).is_some_and(|waiting| waiting.contains(destination))
    }

    /// Returns the destinations that stop waiting after a delivery of `destination` has ended. That destination stops
    /// at once. The others of its namespace wait until the namespace is down to 90 % of its limit.
    pub fn take_woken(&mut self, destination: &Destination, deliveries: &Deliveries) -> BTreeSet<Destination> {
        let Some(waiting) = self.waiting.get_mut(&destination.namespace) else { return BTreeSet::new() };
        let has_room = deliveries.count_of(destination).1 <= self.max / 5 * 9;
        let woken = if has_room { mem::take(waiting) } else { waiting.take(destination).into_iter().collect() };
        if waiting.is_empty() {
            self.waiting.remove(&destination.namespace);
        }
        woken
    }
}

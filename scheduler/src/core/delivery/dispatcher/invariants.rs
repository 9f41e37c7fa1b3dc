//! Checks the invariants that must hold after every step of the dispatcher. Tests and the simulation call these checks.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::Dispatcher;
use crate::core::delivery::limiter::LimitKey;
use crate::core::delivery::streams::StreamId;
use crate::core::model::job::{Job, Version};
use crate::core::model::key::Destination;

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("{0:?} waits in two places, or while it is under way")]
    Twice(Version),
    #[error("the deliveries of {0:?} differ from those that are under way")]
    InFlight(StreamId),
    #[error("the queue of {0:?} does not become ready although the job could be delivered")]
    Forgotten(Version),
    #[error("limits count {counted} deliveries instead of {in_flight}")]
    Count { counted: usize, in_flight: usize },
    #[error("{0} has room, but jobs wait for it")]
    HeldBack(String),
}

impl Dispatcher {
    /// All jobs that wait in memory: held back by a new leader or after an interrupted workflow turn, queued, at a
    /// concurrency limit, or behind an earlier delivery.
    pub fn waiting(&self) -> impl Iterator<Item = &Arc<Job>> {
        let held = self.handover.held().chain(self.turn_pause.held());
        held.chain(self.queues.jobs()).chain(self.limiter.waiting()).chain(self.deliveries.waiting())
    }

    /// All jobs that are in flight.
    pub fn delivered(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.deliveries.all().map(|delivery| &delivery.job)
    }

    /// Returns the first invariant that does not hold, if any.
    pub fn check(&self) -> Result<(), Violation> {
        let mut seen = BTreeSet::new();
        let in_flight = self.deliveries.all().filter(|delivery| !delivery.is_stale).map(|delivery| &delivery.job);
        for job in self.waiting().chain(in_flight) {
            if !seen.insert(job.version) {
                return Err(Violation::Twice(job.version));
            }
        }
        let of_streams: BTreeSet<_> = self.streams.in_flight().collect();
        let of_deliveries: BTreeSet<_> =
            self.deliveries.all().map(|delivery| (delivery.stream, delivery.job.trigger())).collect();
        if let Some((stream, _)) = of_streams.symmetric_difference(&of_deliveries).next() {
            return Err(Violation::InFlight(*stream));
        }
        self.check_wake_ups()?;
        self.check_limits()
    }

    /// Checks for lost wake-ups: each queue whose jobs could be delivered must be ready, or have a timer.
    fn check_wake_ups(&self) -> Result<(), Violation> {
        let has_stream = |destination: &Destination| self.streams.next(destination).is_some();
        let is_served = |destination: &Destination| {
            let is_waiting = self.import.is_waiting(destination) || self.in_flight_limit.is_waiting(destination);
            has_stream(destination) && self.limiter.has_room(&LimitKey::of_type(destination)) && !is_waiting
        };
        self.queues.forgotten(is_served).map_or(Ok(()), |version| Err(Violation::Forgotten(version)))
    }

    /// Checks that the limiter counts exactly the deliveries in flight, and that no job is stuck at a limit that has
    /// room.
    fn check_limits(&self) -> Result<(), Violation> {
        let mut in_flight = HashMap::<LimitKey, usize>::new();
        for limit in self.deliveries.all().flat_map(|delivery| LimitKey::all(&delivery.job.spec)) {
            *in_flight.entry(limit).or_default() += 1;
        }
        let counts = self.limiter.counts();
        if counts != in_flight {
            return Err(Violation::Count { counted: counts.values().sum(), in_flight: in_flight.values().sum() });
        }
        // Jobs may wait although there is room: an earlier one was admitted, and its delivery admits the next.
        for (limit, first) in self.limiter.with_room() {
            let is_admitted = |job: &Arc<Job>| LimitKey::of_job(job) == *limit && job.trigger() < *first;
            if !self.queues.jobs().any(is_admitted) {
                return Err(Violation::HeldBack(format!("{limit:?}")));
            }
        }
        Ok(())
    }
}

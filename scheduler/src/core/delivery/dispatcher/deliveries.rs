//! The leader's table of the deliveries in flight, on the streams of all replicas. A job usually has at most one.
//!
//! Deliveries are also counted per namespace, and per destination: the app or actor type that receives them.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::core::delivery::streams::StreamId;
use crate::core::model::job::{Job, Trigger, Version};
use crate::core::model::key::Destination;
use crate::core::state::sizes::subtract;

#[derive(Debug)]
pub struct Delivery {
    /// The delivered job as a [stub](Job::stub), that is, without large content.
    pub job: Arc<Job>,
    pub stream: StreamId,
    /// Whether the job has changed in the log since it was delivered. The result then only frees capacity for other
    /// jobs.
    pub is_stale: bool,
}

/// The state of one job version that has deliveries in flight.
#[derive(Debug, Default)]
struct Running {
    /// Number of deliveries in flight.
    deliveries: usize,
    /// The job's newer state from the log, if that is already due. It is delivered only after the current deliveries
    /// have ended.
    next: Option<Arc<Job>>,
}

#[derive(Debug, Default)]
pub struct Deliveries {
    in_flight: BTreeMap<Trigger, Delivery>,
    running: HashMap<Version, Running>,
    by_destination: HashMap<Destination, usize>,
    by_namespace: HashMap<Arc<str>, usize>,
}

impl Deliveries {
    pub fn start(&mut self, delivery: Delivery) {
        let trigger = delivery.job.trigger();
        self.running.entry(trigger.version).or_default().deliveries += 1;
        let destination = &delivery.job.spec.target.destination;
        *self.by_destination.entry(destination.clone()).or_default() += 1;
        *self.by_namespace.entry(destination.namespace.clone()).or_default() += 1;
        self.in_flight.insert(trigger, delivery);
    }

    /// Removes and returns a delivery. If it was the last one of its job, also returns the newer state of the job that
    /// was waiting for that.
    pub fn finish(&mut self, trigger: &Trigger) -> Option<(Delivery, Option<Arc<Job>>)> {
        let delivery = self.in_flight.remove(trigger)?;
        let destination = &delivery.job.spec.target.destination;
        subtract(&mut self.by_destination, destination, 1);
        subtract(&mut self.by_namespace, &destination.namespace, 1);
        let Entry::Occupied(mut running) = self.running.entry(trigger.version) else { return Some((delivery, None)) };
        running.get_mut().deliveries -= 1;
        let next = if running.get().deliveries == 0 { running.remove().next } else { None };
        Some((delivery, next))
    }

    pub fn count(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the number of deliveries in flight for `destination`, and the number for its whole namespace.
    pub fn count_of(&self, destination: &Destination) -> (usize, usize) {
        let own = self.by_destination.get(destination).copied().unwrap_or_default();
        (own, self.by_namespace.get(&destination.namespace).copied().unwrap_or_default())
    }

    pub fn has(&self, trigger: &Trigger) -> bool {
        self.in_flight.contains_key(trigger)
    }

    pub fn job(&self, trigger: &Trigger) -> Option<&Arc<Job>> {
        self.in_flight.get(trigger).map(|delivery| &delivery.job)
    }

    /// Marks a delivery as stale, because its job has changed in the log. Returns false if that delivery is not in
    /// flight.
    pub fn set_stale(&mut self, trigger: &Trigger) -> bool {
        let Some(delivery) = self.in_flight.get_mut(trigger) else { return false };
        (delivery.job, delivery.is_stale) = (delivery.job.emptied(), true);
        true
    }

    /// Whether the job with this version has any delivery in flight.
    pub fn is_running(&self, version: Version) -> bool {
        self.running.contains_key(&version)
    }

    /// Holds back a due job until its earlier deliveries have ended.
    pub fn set_next(&mut self, job: Arc<Job>) {
        let running = self.running.entry(job.version).or_default();
        running.next = Some(job);
    }

    /// Removes a job that `set_next` has held back. Returns whether it was there.
    pub fn remove_next(&mut self, job: &Job) -> bool {
        let next = self.running.get_mut(&job.version).map(|running| &mut running.next);
        next.and_then(|next| next.take_if(|next| next.trigger() == job.trigger())).is_some()
    }

    pub fn all(&self) -> impl Iterator<Item = &Delivery> {
        self.in_flight.values()
    }

    /// The jobs that `set_next` has held back.
    pub fn waiting(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.running.values().filter_map(|running| running.next.as_ref())
    }
}

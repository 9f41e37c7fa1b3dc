//! Tracks the deliveries on the job streams of one replica.
//!
//! Deliveries in flight are not in the Raft log, so this state outlives a change of leader: the new leader waits a
//! limited time for a report of it before it delivers any job that may already be in flight. A result is kept until the
//! log contains it, or its stream ends.
//!
//! A delivery is *outdated* if its job has changed in the log meanwhile, so that its result no longer matters.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::event::Event;
use super::streams::{StreamId, Watch};
use crate::core::model::job::{Job, Trigger};
use crate::core::model::plan::Outcome;
use crate::core::state::job_view::JobView;
use crate::core::state::jobs::Change;
use crate::core::state::sizes::subtract;

/// Maximum number of unanswered outdated deliveries per namespace on a replica. They need a limit of their own, because
/// the size quotas do not count them.
const MAX_OUTDATED: usize = 10_000;

/// A result for a delivery that the stream never had, or that has a result already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no delivery {id} waits for a result on this stream")]
pub struct UnknownId {
    pub id: u64,
}

#[derive(Debug)]
struct Delivery {
    /// The delivered job as a [stub](Job::stub), that is, without large content.
    job: Arc<Job>,
    outcome: Option<Outcome>,
    /// Whether the log has since moved the job past this delivery, or replaced or deleted the job.
    is_outdated: bool,
}

#[derive(Debug)]
struct Stream {
    watch: Arc<Watch>,
    is_paused: bool,
    last_id: u64,
    deliveries: BTreeMap<u64, Delivery>,
}

#[derive(Debug, Default)]
pub struct DeliveryTracker {
    streams: BTreeMap<StreamId, Stream>,
    /// The deliveries that are not outdated, with their stream and their id on it. The log does not contain their
    /// results yet.
    unsettled: HashMap<Trigger, (StreamId, u64)>,
    /// Number of outdated deliveries without a result, by namespace.
    outdated: HashMap<Arc<str>, usize>,
}

impl DeliveryTracker {
    pub fn open(&mut self, id: StreamId, watch: Arc<Watch>) {
        self.streams.insert(id, Stream { watch, is_paused: false, last_id: 0, deliveries: BTreeMap::new() });
    }

    pub fn close(&mut self, id: StreamId) {
        let deliveries = self.streams.remove(&id).into_iter().flat_map(|stream| stream.deliveries.into_values());
        deliveries.for_each(|delivery| self.forget(&delivery));
    }

    /// Removes a delivery from `unsettled` or from the count in `outdated`, after it was removed from its stream.
    fn forget(&mut self, Delivery { job, is_outdated, .. }: &Delivery) {
        if *is_outdated {
            subtract(&mut self.outdated, &job.spec.target.destination.namespace, 1);
        } else {
            self.unsettled.remove(&job.trigger());
        }
    }

    /// Records a delivery. Returns its id on the stream, starting at 1; `None` if the stream has ended.
    pub fn start(&mut self, stream_id: StreamId, job: &Arc<Job>, jobs: &JobView) -> Option<u64> {
        let stream = self.streams.get_mut(&stream_id)?;
        stream.last_id += 1;
        let id = stream.last_id;
        // The job may have changed while the leader's message was in transit. Or the same attempt was delivered on
        // another stream before, which makes that earlier delivery outdated.
        let is_outdated = jobs.has_outdated(job);
        let this = (stream_id, id);
        let outdated = if is_outdated { Some(this) } else { self.unsettled.insert(job.trigger(), this) };
        stream.deliveries.insert(id, Delivery { job: job.stub(), outcome: None, is_outdated: false });
        if let Some((stream_id, id)) = outdated {
            self.outdate(stream_id, id);
        }
        Some(id)
    }

    /// Records the sidecar's result for delivery `id`. Returns the event to report to the leader.
    pub fn answer(&mut self, stream: StreamId, id: u64, outcome: Outcome) -> Result<Event, UnknownId> {
        let stream = self.streams.get_mut(&stream).ok_or(UnknownId { id })?;
        let delivery = stream.deliveries.get_mut(&id).filter(|delivery| delivery.outcome.is_none());
        let delivery = delivery.ok_or(UnknownId { id })?;
        delivery.outcome = Some(outcome);
        let trigger = delivery.job.trigger();
        if delivery.is_outdated
            && let Some(over) = stream.deliveries.remove(&id)
        {
            self.forget(&over);
        }
        Ok(Event::Answered { trigger, outcome })
    }

    /// Whether the log contains the results of all deliveries. If a stream ends before that, its results may be lost.
    pub fn is_settled(&self) -> bool {
        self.unsettled.is_empty()
    }

    /// Pauses a stream and forgets the deliveries that were not written to it. Returns the event for the leader.
    pub fn pause(&mut self, stream: StreamId, unwritten: &[u64]) -> Event {
        let mut known = self.streams.get_mut(&stream);
        if let Some(known) = &mut known {
            known.is_paused = true;
        }
        let unwritten: Vec<_> = unwritten.iter().filter_map(|id| known.as_mut()?.deliveries.remove(id)).collect();
        for delivery in &unwritten {
            self.forget(delivery);
        }
        Event::Stalled { stream, unwritten: unwritten.iter().map(|delivery| delivery.job.trigger()).collect() }
    }

    /// Resumes a stream. Returns the event for the leader.
    pub fn resume(&mut self, stream: StreamId) -> Event {
        if let Some(known) = self.streams.get_mut(&stream) {
            known.is_paused = false;
        }
        Event::Reading { stream }
    }

    /// Handles a change of a job in the log. The tracked delivery of the job's previous state, if any, becomes
    /// outdated.
    pub fn apply(&mut self, change: &Change) {
        let Some(job) = &change.before else { return };
        if let Some((stream, id)) = self.unsettled.remove(&job.trigger()) {
            self.outdate(stream, id);
        }
    }

    /// Marks a delivery as outdated. It is forgotten if it has a result already. Otherwise it stays in flight, with its
    /// job stripped to save memory.
    fn outdate(&mut self, stream: StreamId, id: u64) {
        let Some(stream) = self.streams.get_mut(&stream) else { return };
        let Some(delivery) = stream.deliveries.get_mut(&id) else { return };
        if delivery.outcome.is_some() {
            stream.deliveries.remove(&id);
            return;
        }
        (delivery.job, delivery.is_outdated) = (delivery.job.emptied(), true);
        *self.outdated.entry(delivery.job.spec.target.destination.namespace.clone()).or_default() += 1;
    }

    /// The streams that hold outdated deliveries of a namespace that exceeds `MAX_OUTDATED`.
    pub fn overloaded(&self) -> Vec<StreamId> {
        let is_over = |namespace: &Arc<str>| self.outdated.get(namespace).is_some_and(|count| *count > MAX_OUTDATED);
        if !self.outdated.keys().any(is_over) {
            return Vec::new();
        }
        let counts =
            |delivery: &Delivery| delivery.is_outdated && is_over(&delivery.job.spec.target.destination.namespace);
        let overloaded = self.streams.iter().filter(|(_, stream)| stream.deliveries.values().any(counts));
        overloaded.map(|(id, _)| *id).collect()
    }

    /// Stops waiting for the results of the outdated deliveries on a stream, which stays open. Returns the ids of these
    /// deliveries, and the events to report to the leader.
    pub fn give_up(&mut self, stream: StreamId) -> (Vec<u64>, Vec<Event>) {
        let Some(known) = self.streams.get(&stream) else { return (Vec::new(), Vec::new()) };
        let ids: Vec<_> = known.deliveries.iter().filter(|(_, it)| it.is_outdated).map(|(id, _)| *id).collect();
        let was_paused = known.is_paused;
        let mut events = vec![self.pause(stream, &ids)];
        events.extend((!was_paused).then(|| self.resume(stream)));
        (ids, events)
    }

    /// Compares all deliveries with the stored jobs to find the outdated ones. Needed when individual changes were
    /// missed, for example after a snapshot was installed.
    pub fn catch_up(&mut self, jobs: &JobView) {
        let deliveries = self.streams.values().flat_map(|stream| stream.deliveries.values());
        let outdated = deliveries.map(|delivery| delivery.job.clone()).filter(|job| jobs.has_outdated(job));
        for job in outdated.collect::<Vec<_>>() {
            self.apply(&Change { before: Some(job), after: None });
        }
    }

    /// Returns the events that tell a new leader about all open streams, their deliveries, and the results that the log
    /// lacks.
    pub fn report_all(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for (id, stream) in &self.streams {
            let deliveries = || stream.deliveries.values();
            let in_flight = deliveries().map(|delivery| delivery.job.clone()).collect();
            let (watch, is_paused) = (stream.watch.clone(), stream.is_paused);
            events.push(Event::opened(*id, watch, is_paused, in_flight));
            let answered = deliveries().filter_map(|delivery| Some((delivery.job.trigger(), delivery.outcome?)));
            events.extend(answered.map(|(trigger, outcome)| Event::Answered { trigger, outcome }));
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Existing, JobRecord, Jobs, sample};

    #[test]
    fn a_result_is_needed_until_the_log_contains_it() {
        let mut jobs = Jobs::default();
        let stored = jobs.apply(sample::put(0, Existing::Replace)).expect("it is new");
        let job = stored.and_then(|change| change.after).expect("it is stored");

        let (mut tracker, stream) = (DeliveryTracker::default(), StreamId { replica: 1, number: 1 });
        tracker.open(stream, Arc::default());
        let id = tracker.start(stream, &job, &jobs).expect("the stream is open");
        tracker.answer(stream, id, Outcome::Success).expect("it waits for a result");
        assert!(!tracker.is_settled());
        let settled = JobRecord::Settle { key: job.spec.key.clone(), trigger: job.trigger(), progress: None };
        tracker.apply(&jobs.apply(settled).expect("it exists").expect("it changes"));
        assert!(tracker.is_settled());
    }
}

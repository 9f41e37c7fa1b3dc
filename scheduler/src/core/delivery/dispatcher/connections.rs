//! Follows the job streams of sidecars as their replicas report them: streams open, resume and close.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Dispatcher;
use super::deliveries::Delivery;
use crate::core::delivery::streams::{StreamId, Watch};
use crate::core::model::job::{Job, Trigger};

impl Dispatcher {
    /// Adds a stream, which is paused until `resume`, with the deliveries that its replica has reported. The jobs of
    /// the `outdated` ones have changed since they were delivered.
    pub(super) fn open(
        &mut self,
        stream: StreamId,
        watch: &Arc<Watch>,
        in_flight: Vec<Arc<Job>>,
        outdated: &BTreeSet<Trigger>,
    ) {
        watch.destinations.iter().for_each(|destination| self.windows.open(destination));
        let known = self.streams.open(stream, watch);
        self.limiter.add_limits(watch);
        let (mut unconfirmed, mut former) = (BTreeSet::new(), Arc::default());
        if let Some(known) = known {
            self.remove_limits(&known.watch);
            (unconfirmed, former) = (known.in_flight, known.watch);
        }
        for job in in_flight {
            if unconfirmed.remove(&job.trigger()) {
                self.streams.add_delivery(stream, job.trigger());
            } else if !self.deliveries.has(&job.trigger()) {
                // An earlier leader delivered the job.
                self.remove_waiting(&job);
                let is_stale = outdated.contains(&job.trigger()) || self.resting.contains(&job.trigger());
                self.start(Delivery { job, stream, is_stale });
            }
        }
        // Deliveries that the replica has not reported never reached the stream.
        self.take_back(&unconfirmed);
        self.close_windows(&former);
        watch.destinations.iter().for_each(|destination| self.plan_read(destination));
    }

    /// Resumes a stream, and wakes the queue of each destination that it serves.
    pub(super) fn resume(&mut self, stream: StreamId) {
        let Some(watch) = self.streams.resume(stream) else { return };
        for destination in &watch.destinations {
            self.queues.wake(destination);
        }
    }

    pub(super) fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.close(id) else { return };
        self.remove_limits(&stream.watch);
        if stream.watch.is_before_1_19() && !stream.in_flight.is_empty() {
            let jobs = stream.in_flight.iter().filter_map(|trigger| self.deliveries.job(trigger));
            self.turn_pause.interrupt(jobs, self.uptime);
        }
        self.take_back(&stream.in_flight);
        self.close_windows(&stream.watch);
    }

    /// Removes an ended stream from the windows of its destinations. A destination that has no stream left drops its
    /// jobs from memory.
    fn close_windows(&mut self, watch: &Watch) {
        for destination in &watch.destinations {
            if self.windows.close(destination) {
                self.queues.clear(destination);
                self.limiter.clear(destination);
            }
        }
    }

    fn remove_limits(&mut self, watch: &Watch) {
        self.limiter.remove_limits(watch);
        for limit in &watch.limits {
            self.admit_next(&limit.into());
        }
    }
}

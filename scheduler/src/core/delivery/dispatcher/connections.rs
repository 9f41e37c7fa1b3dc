//! Follows the job streams of sidecars as their replicas report them: streams open, resume and close.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Dispatcher;
use super::deliveries::Delivery;
use crate::core::delivery::streams::{StreamId, Watch};
use crate::core::model::job::{Job, Trigger};

impl Dispatcher {
    /// Adds a paused stream with the deliveries that its replica has reported. The jobs of the `outdated` ones have changed
    /// since they were delivered.
    pub(super) fn open(
        &mut self,
        stream: StreamId,
        watch: &Arc<Watch>,
        under_way: Vec<Arc<Job>>,
        outdated: &BTreeSet<Trigger>,
    ) {
        watch.audiences.iter().for_each(|audience| self.windows.open(audience));
        let known = self.streams.open(stream, watch);
        self.limiter.add_limits(watch);
        let (mut unconfirmed, mut former) = (BTreeSet::new(), Arc::default());
        if let Some(known) = known {
            self.remove_limits(&known.watch);
            (unconfirmed, former) = (known.under_way, known.watch);
        }
        for job in under_way {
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
        watch.audiences.iter().for_each(|audience| self.plan_read(audience));
    }

    /// Resumes a stream, and wakes the queue of each audience that it serves.
    pub(super) fn resume(&mut self, stream: StreamId) {
        let Some(watch) = self.streams.resume(stream) else { return };
        for audience in &watch.audiences {
            self.queues.wake(audience);
        }
    }

    pub(super) fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.close(id) else { return };
        self.remove_limits(&stream.watch);
        self.take_back(&stream.under_way);
        self.close_windows(&stream.watch);
    }

    /// Removes an ended stream from the windows of its audiences. An audience that has no stream left drops its jobs
    /// from memory.
    fn close_windows(&mut self, watch: &Watch) {
        for audience in &watch.audiences {
            if self.windows.close(audience) {
                self.queues.clear(audience);
                self.limiter.clear(audience);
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

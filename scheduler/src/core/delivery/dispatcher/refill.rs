//! Keeps the queue of each destination within its *window*, the bytes of jobs that it may have in memory: evicts the
//! latest jobs, and reads the next ones from disk.

use std::sync::Arc;

use jiff::Timestamp;
use schedule::Schedule;

use super::Dispatcher;
use crate::core::delivery::event::Command;
use crate::core::delivery::limiter::LimitKey;
use crate::core::model::job::Job;
use crate::core::model::key::Destination;
use crate::core::state::job_view::Portion;

/// Memory budget of a namespace, in windows. While its queues together exceed it, each queue is trimmed to a narrow
/// window, and new jobs are queued without content. Reads already use the narrow window above one window less.
const NAMESPACE_WINDOWS: usize = 4;
/// The narrow window is the normal one divided by this number: 8 KiB by default.
const NARROW: usize = 1024;
/// Bounds the number of jobs per actor type that wait for a concurrency key. The bound is the window in bytes divided
/// by this number, about a million by default. Above it, no more jobs of that type are read. Above twice the bound,
/// further jobs are evicted and read from disk later.
const LIMITED_SHARE: usize = 8;

impl Dispatcher {
    /// Queues the jobs that were read from disk, without duplicating those that the dispatcher already has.
    pub(super) fn load(&mut self, portion: Portion) {
        let destination = portion.read.destination.clone();
        portion.parked.iter().for_each(|job| self.report_if_parked(job));
        for job in self.windows.received(portion).into_values() {
            if self.windows.includes(&job, self.clock) {
                self.remove_waiting(&job);
                self.enqueue(job);
            }
        }
        self.trim(&destination);
    }

    /// Adds a stored job to its queue, unless it is in flight or its result is being replicated.
    pub(super) fn enqueue(&mut self, job: Arc<Job>) {
        if !self.deliveries.has(&job.trigger()) && !self.resting.contains(&job.trigger()) {
            let size = self.queues.size_of_namespace(&job.spec.target.destination.namespace) + job.spec.inline_size();
            self.queues.insert(if size / NAMESPACE_WINDOWS > self.window { job.stub() } else { job });
        }
    }

    /// The window of a destination in bytes. It is the narrow one while the queues of its namespace together exceed
    /// `windows` normal windows.
    fn window_of(&self, destination: &Destination, windows: usize) -> usize {
        let is_narrow = self.queues.size_of_namespace(&destination.namespace) / windows > self.window;
        if is_narrow { (self.window / NARROW).max(4) } else { self.window }
    }

    /// Evicts the latest jobs from a queue that exceeds its window, and requests a read if the queue has run low.
    pub(super) fn trim(&mut self, destination: &Destination) {
        while let Some(job) = self.queues.take_excess(destination, self.window_of(destination, NAMESPACE_WINDOWS)) {
            self.windows.evict(&job);
            // The limiter may have admitted this job, and then has room for another one.
            self.admit_next(&LimitKey::of_job(&job));
        }
        self.plan_read(destination);
    }

    /// Requests the next jobs of a destination from disk, now or with a timer. That is needed if its queue has run low,
    /// or if an unread job comes before all queued ones.
    pub(super) fn plan_read(&mut self, destination: &Destination) {
        let Some(unread) = self.windows.unread(destination) else { return };
        let max = self.window_of(destination, NAMESPACE_WINDOWS - 1) / 4;
        if self.queues.size(destination) >= max
            && self.queues.first(destination).is_some_and(|job| job.trigger() < unread)
        {
            return;
        }
        if self.limiter.size(destination) > self.window / LIMITED_SHARE {
            return;
        }
        if !self.handover.postpones(destination) {
            self.commands.extend(self.windows.plan(destination, self.clock, max).map(Command::Read));
        }
    }

    /// Lets a due job wait for its concurrency key, or evicts it if too many jobs of its actor type wait already.
    pub(super) fn wait_at_limit(&mut self, job: &Arc<Job>) {
        if self.limiter.size(&job.spec.target.destination) / 2 <= self.window / LIMITED_SHARE {
            self.limiter.hold_back(job);
        } else {
            self.windows.evict(job);
        }
    }

    /// Reports a *parked* job: one that is stored but never delivered, because its schedule cannot be parsed.
    pub(super) fn report_if_parked(&mut self, job: &Arc<Job>) {
        let schedule = job.spec.plan.request.schedule.as_ref().filter(|_| job.progress.due == Timestamp::MAX);
        if let Some(Err(error)) = schedule.map(|schedule| Schedule::parse(schedule)) {
            self.commands.push(Command::Parked { job: job.clone(), error });
        }
    }
}

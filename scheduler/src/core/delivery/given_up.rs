//! Remembers the jobs whose retries are exhausted, so that `kubectl dapr jobs` can list them. A job that was due only
//! once is deleted at that point, so the store has no trace of it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use crate::core::model::job::{Job, Version};
use crate::core::model::key::Target;

/// How long after its last failure a job is listed.
const KEPT_FOR: SignedDuration = SignedDuration::from_hours(24);
/// Maximum number of remembered jobs per namespace. The oldest is dropped first.
const MAX_EACH: usize = 200;
/// Maximum number of remembered jobs in total. Above it, the namespace with the most entries loses its oldest.
const MAX_JOBS: usize = 2_000;

/// The most recent tick of a job that was given up, which means that its retries are exhausted.
#[derive(Clone, Debug)]
pub struct GivenUpTick {
    pub key: Arc<str>,
    pub target: Target,
    /// The app that has scheduled the job.
    pub app_id: String,
    version: Version,
    pub last_failure: Timestamp,
    pub attempts: u32,
    /// Number of consecutive ticks that were given up, including this one.
    pub in_a_row: u32,
    /// Number of the job's ticks that have succeeded or were given up, including this one.
    pub finished_ticks: u32,
    /// Whether this was the job's last tick, so that the job is gone.
    pub was_last: bool,
}

impl GivenUpTick {
    /// Describes a tick that was given up at `now`. `job` is the job's state before the last attempt.
    pub fn new(job: &Job, app_id: String, was_last: bool, now: Timestamp) -> Self {
        let counter = job.progress.counter;
        Self {
            key: job.spec.key.clone(),
            target: job.spec.target.clone(),
            app_id,
            version: job.version,
            last_failure: now,
            attempts: counter.attempts.saturating_add(1),
            in_a_row: 1,
            finished_ticks: counter.count.saturating_add(1),
            was_last,
        }
    }
}

/// The latest given-up tick of each job, grouped by namespace and ordered from oldest to newest.
#[derive(Debug, Default)]
pub struct GivenUp(BTreeMap<Arc<str>, VecDeque<GivenUpTick>>);

impl GivenUp {
    pub fn add(&mut self, mut tick: GivenUpTick) {
        let own = self.0.entry(tick.target.destination.namespace.clone()).or_default();
        let before = own.iter().position(|other| other.key == tick.key).and_then(|at| own.remove(at));
        if let Some(before) = before
            && (before.version, before.finished_ticks) == (tick.version, tick.finished_ticks - 1)
        {
            tick.in_a_row = before.in_a_row.saturating_add(1);
        }
        own.push_back(tick);
        if own.len() > MAX_EACH {
            own.pop_front();
        } else if self.0.values().map(VecDeque::len).sum::<usize>() > MAX_JOBS {
            let rank = |ticks: &VecDeque<GivenUpTick>| {
                (ticks.len(), std::cmp::Reverse(ticks.front().map(|tick| tick.last_failure)))
            };
            self.0.values_mut().max_by_key(|ticks| rank(ticks)).and_then(VecDeque::pop_front);
            self.0.retain(|_, ticks| !ticks.is_empty());
        }
    }

    /// Returns the unexpired entries whose job keys begin with one of `prefixes`, the latest first.
    pub fn list(&self, prefixes: &[String], now: Timestamp) -> Vec<GivenUpTick> {
        let is_wanted = |tick: &&GivenUpTick| {
            now.duration_since(tick.last_failure) < KEPT_FOR
                && prefixes.iter().any(|prefix| tick.key.starts_with(prefix.as_str()))
        };
        let mut ticks: Vec<_> = self.0.values().flatten().filter(is_wanted).cloned().collect();
        ticks.sort_by_key(|tick| std::cmp::Reverse(tick.last_failure));
        ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample;

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn tick(namespace: &str, name: usize, finished_ticks: u32) -> GivenUpTick {
        let mut tick = GivenUpTick::new(&sample::job(0), "app".into(), false, NOW);
        tick.target.destination.namespace = namespace.into();
        GivenUpTick { key: format!("{namespace}/{name}").into(), finished_ticks, ..tick }
    }

    #[test]
    fn a_job_is_listed_once_for_a_day_and_a_good_tick_ends_its_row() {
        let mut given_up = GivenUp::default();
        let rows = [1, 2, 3, 5].map(|finished| {
            given_up.add(tick("shop", 0, finished));
            given_up.list(&["shop/".into()], NOW).iter().map(|tick| tick.in_a_row).collect::<Vec<_>>()
        });
        assert_eq!(rows, [[1], [2], [3], [1]]);
        assert!(given_up.list(&["other/".into()], NOW).is_empty());
        assert!(given_up.list(&["shop/".into()], NOW + KEPT_FOR).is_empty());
    }

    #[test]
    fn floods_displace_only_their_own_jobs() {
        let mut given_up = GivenUp::default();
        given_up.add(tick("quiet", 0, 1));
        for (namespace, name) in (0..20).flat_map(|namespace| (0..300).map(move |name| (namespace, name))) {
            given_up.add(tick(&format!("loud-{namespace}"), name, 1));
        }
        let count = |prefix: &str| given_up.list(&[prefix.into()], NOW).len();
        assert_eq!((count("quiet/"), count("")), (1, MAX_JOBS));
    }
}

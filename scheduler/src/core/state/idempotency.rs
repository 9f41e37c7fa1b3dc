//! Recognises retried requests, so that they take effect only once.
//!
//! A replica retries a request if it loses the leader before the answer, and these retries carry an id. A sidecar
//! retries the calls that it cancelled in order to reconnect. Those have no id. Only the retried creation of a job is
//! recognised, by its contents, so that it does not fail because the job already exists.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use crate::core::model::job::Spec;

/// The time within which a sidecar retries its calls after a new list of replicas. Each new list makes it close its
/// connections, which cancels the calls on them.
pub const SIDECARS_REPEAT: Duration = Duration::from_secs(5);

/// Whether `new` looks like a retry of the request that stored `stored`: both have the same timing and content, and
/// begin within `SIDECARS_REPEAT` of each other. This is a guess, because the requests of sidecars have no id.
pub fn may_repeat(new: &Spec, stored: &Spec) -> bool {
    let apart = new.plan.begin.time().duration_since(stored.plan.begin.time()).unsigned_abs();
    apart <= SIDECARS_REPEAT && new.plan.request == stored.plan.request && new.content == stored.content
}

/// Number of request ids that are remembered, enough for 3 s at 20,000 requests per second. Within that time a replica
/// notices that the leader is lost, and retries its requests.
const MAX_REMEMBERED: usize = 1 << 16;

/// Id of a request. All repetitions of the request have the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Derives a separate id for this request's change to the job `key`, since one request may change many jobs. All
    /// releases must compute the same value.
    pub(in crate::core) fn for_job(self, key: &str) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64_with_seed(key.as_bytes(), self.0))
    }
}

/// The ids of the most recent requests that stored or deleted a job, up to `MAX_REMEMBERED`.
#[derive(Clone, Debug, Default)]
pub struct RecentRequests {
    ids: HashSet<RequestId>,
    /// The same ids, the oldest first.
    order: VecDeque<RequestId>,
}

impl RecentRequests {
    pub fn has(&self, id: RequestId) -> bool {
        self.ids.contains(&id)
    }

    pub fn add(&mut self, id: RequestId) {
        if self.ids.insert(id) {
            self.order.push_back(id);
        }
        if self.order.len() > MAX_REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.ids.remove(&oldest);
        }
    }

    /// All ids, the oldest first.
    pub fn ids(&self) -> impl Iterator<Item = RequestId> {
        self.order.iter().copied()
    }
}

impl FromIterator<RequestId> for RecentRequests {
    fn from_iter<I: IntoIterator<Item = RequestId>>(ids: I) -> Self {
        let mut recent = Self::default();
        ids.into_iter().for_each(|id| recent.add(id));
        recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_job_from_moments_ago_may_be_repeated() {
        use crate::core::model::plan::Begin;
        use crate::core::sample::spec;
        let later = |seconds| {
            let mut later = spec(1);
            later.plan.begin = Begin::At(later.plan.begin.time() + Duration::from_secs(seconds));
            later
        };
        let mut more_often = spec(1);
        more_often.plan.request.repeats = Some(77);
        let verdicts = [later(5), later(6), spec(2), more_often].map(|new| may_repeat(&new, &spec(1)));
        assert_eq!(verdicts, [true, false, false, false]);
    }

    #[test]
    fn the_oldest_requests_are_forgotten_first() {
        let max = u64::try_from(MAX_REMEMBERED).expect("small");
        let recent: RecentRequests = (0..=max).map(RequestId).collect();
        assert!(!recent.has(RequestId(0)) && recent.has(RequestId(1)) && recent.has(RequestId(max)));
        assert_eq!((recent.ids.len(), recent.ids().count()), (MAX_REMEMBERED, MAX_REMEMBERED));
    }
}

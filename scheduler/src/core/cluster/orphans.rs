//! Decides when the jobs of a namespace that does not exist are deleted.
//!
//! Jobs are deleted at once if this process saw their namespace being deleted within the last ten minutes, and
//! otherwise after seven days. A namespace that was never seen may still be created: jobs are restored into a new
//! cluster before their apps are. It may also belong to sidecars outside of the cluster, so the seven days start again
//! whenever one of them is connected. Each process counts the days for itself, in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long the jobs of a missing namespace are kept if its deletion was not observed.
const ORPHANS_KEPT: Duration = Duration::from_hours(7 * 24);
/// How long an observed deletion of a namespace is remembered, so that a new leader can finish deleting its jobs. Jobs
/// that appear later may come from a restored backup, and are not deleted at once.
const DELETION_COUNTS: Duration = Duration::from_mins(10);

/// What happens to the jobs of a namespace that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The jobs are to be deleted now.
    Deleted,
    /// The jobs are kept, and this is the first time that they were found without a namespace.
    Found,
    /// The jobs were found before, and are still kept.
    Kept,
}

/// What this process knows about existing, deleted and missing namespaces. Times are process uptimes.
#[derive(Debug, Default)]
pub struct Orphans {
    /// The namespaces that exist in Kubernetes; `None` until they have been listed.
    existing: Option<BTreeSet<String>>,
    /// The namespaces whose deletion was observed, with the time of that.
    deleted: BTreeMap<String, Duration>,
    /// The missing namespaces whose deletion was not observed, with the time at which the wait of seven days began.
    found: BTreeMap<String, Duration>,
}

impl Orphans {
    pub fn created(&mut self, name: String) {
        self.deleted.remove(&name);
        self.found.remove(&name);
        self.existing.get_or_insert_default().insert(name);
    }

    pub fn deleted(&mut self, name: String, now: Duration) {
        self.existing.get_or_insert_default().remove(&name);
        self.deleted.retain(|_, at| now.saturating_sub(*at) < DELETION_COUNTS);
        self.deleted.insert(name, now);
    }

    /// Takes a full list of the namespaces. Known ones that are not in `names` count as deleted at `now`.
    pub fn listed(&mut self, names: BTreeSet<String>, now: Duration) {
        for gone in &self.existing.replace(BTreeSet::new()).unwrap_or_default() - &names {
            self.deleted(gone, now);
        }
        for name in names {
            self.created(name);
        }
    }

    /// Whether a namespace is missing in the list. False while there is no list.
    pub fn is_missing(&self, name: &str) -> bool {
        self.existing.as_ref().is_some_and(|existing| !existing.contains(name))
    }

    /// Decides what happens to the jobs of namespace `name`. Call it only after the API server has confirmed that the
    /// namespace does not exist.
    pub fn judge(&mut self, name: &str, now: Duration) -> Fate {
        if self.deleted.get(name).is_some_and(|at| now.saturating_sub(*at) < DELETION_COUNTS) {
            return Fate::Deleted;
        }
        match self.found.get(name) {
            Some(since) if now.saturating_sub(*since) >= ORPHANS_KEPT => Fate::Deleted,
            Some(_) => Fate::Kept,
            None => {
                self.found.insert(name.to_owned(), now);
                Fate::Found
            }
        }
    }

    /// Notes that a sidecar is connected for jobs of this missing namespace, which restarts the wait before they are
    /// deleted.
    pub fn served(&mut self, name: &str, now: Duration) {
        self.found.entry(name.to_owned()).and_modify(|since| *since = now);
    }

    /// Forgets the namespaces that have no jobs any more.
    pub fn retain(&mut self, has_jobs: impl Fn(&str) -> bool) {
        self.deleted.retain(|name, _| has_jobs(name));
        self.found.retain(|name, _| has_jobs(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::ZERO;

    #[test]
    fn jobs_of_a_namespace_that_was_never_seen_are_kept_for_a_week() {
        let mut orphans = Orphans::default();
        assert!(!orphans.is_missing("a"), "there is no list");
        orphans.listed(BTreeSet::new(), START);
        assert!(orphans.is_missing("a"));
        let fates = [START, ORPHANS_KEPT / 2, ORPHANS_KEPT].map(|now| orphans.judge("a", now));
        assert_eq!(fates, [Fate::Found, Fate::Kept, Fate::Deleted]);
    }

    #[test]
    fn the_week_counts_from_the_last_sidecar() {
        let mut orphans = Orphans::default();
        assert_eq!(orphans.judge("a", START), Fate::Found);
        orphans.served("a", ORPHANS_KEPT / 2);
        assert_eq!([ORPHANS_KEPT, ORPHANS_KEPT * 2].map(|now| orphans.judge("a", now)), [Fate::Kept, Fate::Deleted]);
    }

    #[test]
    fn a_deletion_counts_also_between_two_lists_but_not_for_jobs_that_come_later() {
        let mut orphans = Orphans::default();
        orphans.listed(["a", "b", "c"].map(str::to_owned).into(), START);
        orphans.listed(["c".to_owned()].into(), START);
        assert_eq!(["a", "b", "c"].map(|name| orphans.is_missing(name)), [true, true, false]);
        assert_eq!(["a", "b"].map(|name| orphans.judge(name, START)), [Fate::Deleted; 2]);
        orphans.retain(|name| name == "b");
        assert_eq!(orphans.judge("a", START), Fate::Found);
        assert_eq!(orphans.judge("b", DELETION_COUNTS), Fate::Found);
    }
}

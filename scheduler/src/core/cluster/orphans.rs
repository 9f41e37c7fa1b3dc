//! Decides when the jobs of a namespace that does not exist are deleted.
//!
//! A namespace that was never seen may still come: jobs are restored into a new cluster before their apps are. Or it
//! may be that of sidecars outside of the cluster, so the wait starts again whenever one of them is connected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long jobs are kept whose namespace was not seen to be deleted.
const ORPHANS_KEPT: Duration = Duration::from_hours(7 * 24);
/// For how long a deletion counts, so that another leader can finish it. Jobs that come later may be restored ones.
const DELETION_COUNTS: Duration = Duration::from_mins(10);

/// What happens to the jobs of a namespace that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Deleted,
    /// They are kept, and were not found before.
    Found,
    Kept,
}

/// The namespaces that this process has seen. Times are uptimes.
#[derive(Debug, Default)]
pub struct Orphans {
    /// `None` until they are listed.
    existing: Option<BTreeSet<String>>,
    /// When namespaces were deleted.
    deleted: BTreeMap<String, Duration>,
    /// Since when other namespaces have jobs.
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

    /// These are all namespaces.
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

    /// A namespace has jobs, and the API server confirms that it does not exist.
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

    /// A sidecar takes jobs of this namespace.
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

//! Pending differences between the current table of actor hosts and the next one.
//!
//! The age of the oldest change decides when the next table is sent, and is looked up after every message from a
//! sidecar. So the changes are also indexed by time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use crate::core::moment::Moment;

/// A host whose entry in the table is out of date.
#[derive(Clone, Copy, Debug)]
pub(in crate::core) struct Change {
    /// When the entry became out of date.
    pub since: Moment,
    /// Since when the table has listed actor types that the host no longer runs. `None` if it has lost none.
    pub left: Option<Moment>,
    /// Whether the host is new or gains actor types. Also true if only `Entry::leased` has changed, or if the host got
    /// back types that the table still lists, because these need a round and can wait like a gain.
    pub grows: bool,
}

/// Changes by host name.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Changes {
    of_host: BTreeMap<Arc<str>, Change>,
    /// Hosts whose change `grows`, ordered by `Change::since`.
    gains: BTreeSet<(Moment, Arc<str>)>,
    /// Hosts that lost actor types, ordered by `Change::since`.
    losses: BTreeSet<(Moment, Arc<str>)>,
    /// The same hosts as in `losses`, ordered by `Change::left`.
    departures: BTreeSet<(Moment, Arc<str>)>,
}

impl Deref for Changes {
    type Target = BTreeMap<Arc<str>, Change>;

    fn deref(&self) -> &Self::Target {
        &self.of_host
    }
}

impl Changes {
    pub fn insert(&mut self, name: Arc<str>, change: Change) {
        self.remove(&name);
        if change.grows {
            self.gains.insert((change.since, name.clone()));
        }
        if let Some(left) = change.left {
            self.losses.insert((change.since, name.clone()));
            self.departures.insert((left, name.clone()));
        }
        self.of_host.insert(name, change);
    }

    pub fn remove(&mut self, name: &Arc<str>) {
        let Some(change) = self.of_host.remove(name) else { return };
        self.gains.remove(&(change.since, name.clone()));
        self.losses.remove(&(change.since, name.clone()));
        if let Some(left) = change.left {
            self.departures.remove(&(left, name.clone()));
        }
    }

    /// When the oldest pending change began. A host that only gains actor types counts only if `may_grow` says so.
    pub fn oldest(&self, may_grow: impl Fn(&Arc<str>) -> bool) -> Option<Moment> {
        let gain = self.gains.iter().find(|(_, name)| may_grow(name)).map(|(since, _)| *since);
        gain.into_iter().chain(first(&self.losses)).min()
    }

    /// The earliest time at which a host with a pending change lost actor types.
    pub fn oldest_departure(&self) -> Option<Moment> {
        first(&self.departures)
    }

    /// The hosts for which `Change::grows` is true.
    pub fn gaining(&self) -> impl Iterator<Item = &Arc<str>> {
        self.gains.iter().map(|(_, name)| name)
    }
}

fn first(times: &BTreeSet<(Moment, Arc<str>)>) -> Option<Moment> {
    times.first().map(|(at, _)| *at)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::at(Duration::from_secs(seconds))
    }

    #[test]
    fn the_oldest_change_that_may_be_made_is_known() {
        let [joins, leaves] = ["joins", "leaves"].map(Arc::<str>::from);
        let mut changes = Changes::default();
        changes.insert(joins.clone(), Change { since: at(1), left: None, grows: true });
        changes.insert(leaves.clone(), Change { since: at(2), left: Some(at(3)), grows: true });
        let times =
            |changes: &Changes| (changes.oldest(|_| true), changes.oldest(|_| false), changes.oldest_departure());
        assert_eq!((times(&changes), changes.gaining().count()), ((Some(at(1)), Some(at(2)), Some(at(3))), 2));
        changes.insert(leaves.clone(), Change { since: at(2), left: None, grows: true });
        assert_eq!((times(&changes), changes.gaining().count()), ((Some(at(1)), None, None), 2));
        changes.remove(&joins);
        assert_eq!((times(&changes), changes.gaining().count()), ((Some(at(2)), None, None), 1));
        changes.remove(&leaves);
        assert_eq!((times(&changes), changes.gaining().count(), changes.len()), ((None, None, None), 0, 0));
    }
}

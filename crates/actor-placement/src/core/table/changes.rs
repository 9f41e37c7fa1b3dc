//! Differences between the current table and the next one.
//!
//! While they wait for a round, every message needs the time of the oldest. So these times are kept in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use crate::core::moment::Moment;

/// A host whose entry in the table is out of date.
#[derive(Clone, Copy, Debug)]
pub(in crate::core) struct Change {
    pub since: Moment,
    /// Since when the table names actor types that the host does not run any more.
    pub left: Option<Moment>,
    pub grows: bool,
}

/// Changes by host name.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Changes {
    of_host: BTreeMap<Arc<str>, Change>,
    /// `since` of hosts that gain actor types.
    gains: BTreeSet<(Moment, Arc<str>)>,
    /// `since` of hosts that lost some.
    losses: BTreeSet<(Moment, Arc<str>)>,
    /// `left` of the same hosts.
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

    /// `since` of the oldest change; gains count only if `may_grow`.
    pub fn oldest(&self, may_grow: bool) -> Option<Moment> {
        let gain = first(&self.gains).filter(|_| may_grow);
        gain.into_iter().chain(first(&self.losses)).min()
    }

    /// The earliest `left` of all changes.
    pub fn oldest_departure(&self) -> Option<Moment> {
        first(&self.departures)
    }

    /// Number of hosts that gain actor types.
    pub fn gaining(&self) -> usize {
        self.gains.len()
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
        let times = |changes: &Changes| (changes.oldest(true), changes.oldest(false), changes.oldest_departure());
        assert_eq!((times(&changes), changes.gaining()), ((Some(at(1)), Some(at(2)), Some(at(3))), 2));
        changes.insert(leaves.clone(), Change { since: at(2), left: None, grows: true });
        assert_eq!((times(&changes), changes.gaining()), ((Some(at(1)), None, None), 2));
        changes.remove(&joins);
        assert_eq!((times(&changes), changes.gaining()), ((Some(at(2)), None, None), 1));
        changes.remove(&leaves);
        assert_eq!((times(&changes), changes.gaining(), changes.len()), ((None, None, None), 0, 0));
    }
}

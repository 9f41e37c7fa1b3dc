//! A map from keys to points in time, such as deadlines, that is also sorted by time.
//!
//! The earliest time is looked up after every message from a sidecar, and a namespace may have thousands of entries, so
//! that lookup must not scan the map.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::Duration;

use super::moment::Moment;

#[derive(Clone, Debug)]
pub(super) struct Times<K> {
    /// The time of each key.
    of: BTreeMap<K, Moment>,
    /// The same entries, earliest first.
    ordered: BTreeSet<(Moment, K)>,
}

impl<K> Default for Times<K> {
    fn default() -> Self {
        Self { of: BTreeMap::new(), ordered: BTreeSet::new() }
    }
}

impl<K> Deref for Times<K> {
    type Target = BTreeMap<K, Moment>;

    fn deref(&self) -> &Self::Target {
        &self.of
    }
}

impl<K: Clone + Ord> Extend<(K, Moment)> for Times<K> {
    fn extend<I: IntoIterator<Item = (K, Moment)>>(&mut self, times: I) {
        times.into_iter().for_each(|(key, at)| self.insert(key, at));
    }
}

impl<K: Clone + Ord> Times<K> {
    pub fn insert(&mut self, key: K, at: Moment) {
        self.remove(&key);
        self.ordered.insert((at, key.clone()));
        self.of.insert(key, at);
    }

    /// Inserts the time only if the key has none yet.
    pub fn insert_new(&mut self, key: K, at: Moment) {
        if !self.of.contains_key(&key) {
            self.insert(key, at);
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<Moment> {
        let at = self.of.remove(key)?;
        self.ordered.remove(&(at, key.clone()));
        Some(at)
    }

    pub fn remove_first(&mut self) -> Option<K> {
        let (_, key) = self.ordered.pop_first()?;
        self.of.remove(&key);
        Some(key)
    }

    pub fn first(&self) -> Option<Moment> {
        self.ordered.first().map(|(at, _)| *at)
    }

    /// Removes and returns the keys whose time is `now` or earlier.
    pub fn expire(&mut self, now: Moment) -> Vec<K> {
        let over: Vec<_> = self.ordered.iter().take_while(|(at, _)| *at <= now).map(|(_, key)| key.clone()).collect();
        for key in &over {
            self.remove(key);
        }
        over
    }

    /// Moves every time later by `gap`.
    pub fn prolong(&mut self, gap: Duration) {
        let times = std::mem::take(self).of;
        self.extend(times.into_iter().map(|(key, at)| (key, at + gap)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::at(Duration::from_secs(seconds))
    }

    #[test]
    fn the_earliest_is_known_after_every_change() {
        let mut times = Times::default();
        assert_eq!(times.first(), None);
        times.extend([("a", at(3)), ("b", at(1)), ("c", at(2)), ("b", at(4))]);
        times.insert_new("a", at(1));
        assert_eq!((times.len(), times.first()), (3, Some(at(2))));
        assert_eq!((times.expire(at(1)), times.expire(at(3))), (vec![], vec!["c", "a"]));
        times.prolong(Duration::from_secs(5));
        assert_eq!((times.first(), times.get("b")), (Some(at(9)), Some(&at(9))));
        assert_eq!((times.remove(&"b"), times.remove(&"b"), times.first()), (Some(at(9)), None, None));
    }
}

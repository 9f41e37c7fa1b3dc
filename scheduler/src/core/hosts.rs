//! The list of replicas that sidecars get from `WatchHosts`.
//!
//! After each change, every sidecar closes all its connections and opens new ones. So the list changes rarely: a
//! replica that reconnects within [`GRACE`] stays in it. But if it has restarted,
//! [some sidecars](needs_repeats) need the same list again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a replica stays in the list after its connection was lost.
const GRACE: Duration = Duration::from_secs(2);
/// How long the first list waits for all configured replicas.
const REPLICAS_WAIT_LIMIT: Duration = Duration::from_secs(3);

/// Each replica by its address, with a number that changes whenever it has restarted.
pub type Addresses = BTreeMap<Arc<str>, u64>;

/// Whether a sidecar opens no streams before it gets the next list, once a single one has ended: those of 1.16 up to
/// 1.16.12 and of 1.17 up to 1.17.3. All of them have grpc-go before 1.80, as do some later ones.
fn needs_repeats(user_agent: &str) -> bool {
    let version = user_agent.split_whitespace().find_map(|word| word.strip_prefix("grpc-go/1."));
    let minor = version.and_then(|version| version.split('.').next()?.parse::<u32>().ok());
    minor.is_some_and(|minor| minor < 80)
}

/// The list that one sidecar was sent last.
#[derive(Debug)]
pub struct SentHosts {
    needs_repeats: bool,
    last: Vec<Arc<str>>,
}

impl SentHosts {
    /// `user_agent` of the sidecar.
    pub fn new(user_agent: &str) -> Self {
        Self { needs_repeats: needs_repeats(user_agent), last: Vec::new() }
    }

    /// Returns the addresses that the sidecar gets now; `None` if it gets no message.
    pub fn next(&mut self, hosts: &Addresses) -> Option<&[Arc<str>]> {
        let addresses: Vec<_> = hosts.keys().cloned().collect();
        let is_due = !addresses.is_empty() && (self.needs_repeats || addresses != self.last);
        self.last = addresses;
        is_due.then_some(&*self.last)
    }
}

/// The list at the leader. Times are uptimes.
#[derive(Clone, Debug)]
pub struct Hosts {
    published: Addresses,
    /// Replicas that were connected recently: their numbers, and when.
    last_seen: BTreeMap<Arc<str>, (u64, Duration)>,
    /// Number of replicas in the configuration.
    configured: usize,
    started: Duration,
}

impl Hosts {
    /// Starts with the list that sidecars have already. `configured` is the number of replicas in the configuration.
    pub fn new(published: Addresses, configured: usize, now: Duration) -> Self {
        let last_seen = published.iter().map(|(address, generation)| (address.clone(), (*generation, now))).collect();
        Self { published, last_seen, configured, started: now }
    }

    /// Updates the list with the connected replicas. Returns it if it changed.
    pub fn update(&mut self, present: impl IntoIterator<Item = (Arc<str>, u64)>, now: Duration) -> Option<&Addresses> {
        self.last_seen.extend(present.into_iter().map(|(address, generation)| (address, (generation, now))));
        self.last_seen.retain(|_, (_, seen)| now.saturating_sub(*seen) < GRACE);
        let is_early = self.published.is_empty() && now.saturating_sub(self.started) < REPLICAS_WAIT_LIMIT;
        // If several replicas have ended their streams, one change is enough.
        let is_missing_one = self.last_seen.values().any(|(_, seen)| *seen < now);
        if self.last_seen.is_empty() || is_missing_one || (is_early && self.last_seen.len() < self.configured) {
            return None;
        }
        let list: Addresses =
            self.last_seen.iter().map(|(address, (generation, _))| (address.clone(), *generation)).collect();
        if list == self.published {
            return None;
        }
        self.published = list;
        Some(&self.published)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn list(addresses: &[&str]) -> Addresses {
        addresses.iter().map(|address| ((*address).into(), 1)).collect()
    }

    #[test]
    fn the_first_list_waits_for_all_replicas_or_for_three_seconds() {
        let mut hosts = Hosts::new(list(&[]), 3, at(0));
        assert_eq!(hosts.update(list(&["a"]), at(0)), None);
        assert_eq!(hosts.update(list(&["a", "b"]), at(2900)), None);
        assert_eq!(hosts.clone().update(list(&["a", "b", "c"]), at(2950)), Some(&list(&["a", "b", "c"])));
        assert_eq!(hosts.update(list(&["a", "b"]), at(3000)), Some(&list(&["a", "b"])));
        assert_eq!(hosts.update(list(&["a", "b"]), at(3100)), None);
        assert_eq!(hosts.update(list(&["a", "b", "c"]), at(3200)), Some(&list(&["a", "b", "c"])), "one more");
    }

    #[test]
    fn a_replica_that_reconnects_in_time_stays_in_the_list() {
        let mut hosts = Hosts::new(list(&["a", "b"]), 2, at(0));
        assert_eq!(hosts.update(list(&["a"]), at(1900)), None);
        assert_eq!(hosts.update(list(&["a", "b"]), at(1950)), None);
        assert_eq!(hosts.update(list(&["a"]), at(3900)), None);
        assert_eq!(hosts.update(list(&["a"]), at(3950)), Some(&list(&["a"])));
    }

    #[test]
    fn a_replica_that_returns_with_another_address_causes_one_change() {
        let mut hosts = Hosts::new(list(&["a", "b", "c"]), 3, at(0));
        assert_eq!(hosts.update(list(&["a", "b", "d"]), at(1000)), None);
        assert_eq!(hosts.update(list(&["a", "b", "d"]), at(2000)), Some(&list(&["a", "b", "d"])));
        assert_eq!(hosts.update(list(&[]), at(9000)), None, "sidecars never get an empty list");
    }

    #[test]
    fn sidecars_that_need_the_same_list_again_are_recognised() {
        assert!(needs_repeats("grpc-go/1.73.0") && needs_repeats("grpc-go/1.79.3"));
        assert!(!needs_repeats("grpc-go/1.82.1") && !needs_repeats("tonic/0.14.9"));
    }

    #[test]
    fn only_sidecars_that_need_it_get_the_same_list_again_and_none_gets_an_empty_one() {
        let messages = |user_agent| {
            let mut sent = SentHosts::new(user_agent);
            let [first, restarted] = [1, 2].map(|generation| Addresses::from([("a".into(), generation)]));
            [list(&[]), first, restarted, list(&["a", "b"])].map(|hosts| sent.next(&hosts).map_or(0, <[_]>::len))
        };
        assert_eq!(messages("grpc-go/1.73.0"), [0, 1, 1, 2]);
        assert_eq!(messages("grpc-go/1.82.1"), [0, 1, 0, 2]);
    }

    #[test]
    fn the_same_list_is_sent_once_more_after_replicas_have_ended_their_streams() {
        let mut hosts = Hosts::new(list(&["a", "b", "c"]), 3, at(0));
        let mut present = Addresses::from([("a".into(), 2)]);
        assert_eq!(hosts.update(present.clone(), at(250)), None);
        present.extend([("b".into(), 1), ("c".into(), 2)]);
        assert_eq!(hosts.update(present.clone(), at(500)), Some(&present));
        assert_eq!(hosts.update(present, at(750)), None);
    }
}

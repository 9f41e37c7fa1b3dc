//! Maintains the list of replicas that sidecars get from `WatchHosts`.
//!
//! On each new list, every sidecar closes all its connections and opens new ones. So the list changes rarely: a replica
//! that reconnects to the leader within a grace period stays in it. But if that replica has restarted in the meantime,
//! [some sidecars](needs_repeats) must be sent the same list again to make them reconnect. A replica whose address
//! disappears with it, like a pod IP, [withdraws](Hosts::withdraw) from the list before it stops.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proto::scheduler::v1::Host;

use super::assignment::Assignment;
use super::authority::{Addresses, Authority, HostList, Listed, OfferState};

/// The grace period: how long the leader waits for a replica whose connection was lost before it counts as gone.
const GRACE: Duration = Duration::from_secs(2);
/// The grace period for a replica that stopped sending without closing its connection, as on an overloaded or failed
/// node. Together with the 1.5 s that it takes to notice that, it counts as gone after 8 s.
const GRACE_OF_SILENT: Duration = Duration::from_millis(6500);
/// How long the leader delays the very first list while some configured replicas have not connected.
const REPLICAS_WAIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The minor version of grpc-go in a user agent.
fn grpc_go(user_agent: &str) -> Option<u32> {
    let version = user_agent.split_whitespace().find_map(|word| word.strip_prefix("grpc-go/1."))?;
    version.split('.').next()?.parse().ok()
}

/// Whether a sidecar must be sent the list again after a replica has restarted. Once any of its job streams has ended,
/// daprd 1.16 up to 1.16.12 and 1.17 up to 1.17.3 opens no streams until the next list arrives. These releases are
/// recognised by a grpc-go before 1.80, which also matches some later ones.
fn needs_repeats(user_agent: &str) -> bool {
    grpc_go(user_agent).is_some_and(|minor| minor < 80)
}

/// Remembers the list that one sidecar was last sent, in order to send it only changes that matter to it.
#[derive(Debug)]
pub struct SentHosts {
    needs_repeats: bool,
    /// Whether the sidecar may be daprd 1.19 or later, judged by a grpc-go of at least 1.83. That also matches 1.17.21
    /// and 1.18.12. `None` for clients that do not use grpc-go.
    may_be_1_19: Option<bool>,
    namespace: Option<Arc<str>>,
    /// The choice of the sidecar's one replica. `None` if it gets all replicas.
    assignment: Option<Assignment>,
    last: Vec<Host>,
    /// The generation of each replica in the last list, which changes when it restarts. Empty unless `needs_repeats` is
    /// set.
    generations: Vec<u64>,
}

impl SentHosts {
    /// Starts tracking a sidecar that sends this `user_agent`. `namespace` is the one in its certificate, if it has
    /// one.
    pub fn new(user_agent: &str, namespace: Option<Arc<str>>) -> Self {
        let (needs_repeats, may_be_1_19) = (needs_repeats(user_agent), grpc_go(user_agent).map(|minor| minor >= 83));
        Self { needs_repeats, may_be_1_19, namespace, assignment: None, last: Vec::new(), generations: Vec::new() }
    }

    /// With an `assignment`, the lists name only the replica that it chooses, and the address for actor placement.
    #[must_use]
    pub fn assigned_by(self, assignment: Option<Assignment>) -> Self {
        Self { assignment, ..self }
    }

    /// Returns the hosts to send to the sidecar for the current `list`, or `None` if no message is needed.
    ///
    /// `seems_older` says that the job streams from the same peer belong to a daprd before 1.19. Those streams may be
    /// another pod's, so the flag only postpones a change in who places actors. It never alters the contents of a list.
    pub fn next(&mut self, list: &HostList, seems_older: bool) -> Option<Vec<Host>> {
        if list.is_stand_in && self.may_be_1_19 == Some(true) {
            // This list does not come from the leader. If it named another placement leader, the sidecar would
            // deactivate its actors.
            return None;
        }
        let hosts = self.hosts(list);
        let named = hosts.iter().filter_map(|host| list.replicas.get(&*host.address));
        let generations = named.map(|replica| replica.generation).filter(|_| self.needs_repeats).collect();
        let has_same_addresses = hosts.iter().map(|host| &host.address).eq(self.last.iter().map(|host| &host.address));
        if generations == self.generations && (hosts == self.last || (seems_older && has_same_addresses)) {
            return None;
        }
        (self.last, self.generations) = (hosts, generations);
        (!self.last.is_empty()).then(|| self.last.clone())
    }

    fn hosts(&mut self, list: &HostList) -> Vec<Host> {
        // Sidecars before 1.19 ignore who places actors, but would reconnect whenever that changes in the list.
        let reads_authority = self.may_be_1_19 != Some(false);
        let authority = if reads_authority { list.authority(self.namespace.as_deref()) } else { Authority::Ring };
        // The address for placement stays listed no matter who places actors, because any change of the addresses makes
        // sidecars cancel their running jobs.
        let placing = list.placement_address().filter(|_| reads_authority);
        let shared = placing.filter(|address| !list.replicas.contains_key(*address));
        let assigned = self.assignment.as_mut().and_then(|assignment| assignment.update(&list.replicas));
        let is_named = |address| assigned.is_none_or(|assigned| assigned == address) || placing == Some(address);
        let replicas = list.replicas.iter().filter(|(address, _)| is_named(*address));
        let replicas = replicas.map(|(address, replica)| (address, replica.offer.state != OfferState::Off));
        let host = |(address, has_flag): (&Arc<str>, bool)| Host {
            address: address.to_string(),
            leader: authority == Authority::Scheduler(Some(address)),
            scheduler_placement_enabled: has_flag && authority != Authority::Ring,
        };
        replicas.chain(shared.map(|address| (address, true))).map(host).collect()
    }
}

/// The leader's state for deciding which replicas are listed. Times are process uptimes.
#[derive(Clone, Debug)]
pub struct Hosts {
    published: Addresses,
    /// The replicas that were connected recently, by address, each with its list entry and the time it was last seen.
    last_seen: BTreeMap<Arc<str>, (Listed, Duration)>,
    /// The addresses in `last_seen` whose replicas stopped sending without closing their connections. They get the
    /// longer grace period.
    silent: BTreeSet<Arc<str>>,
    /// Whether a follower answers the leader in Raft, but has not connected to it since the election, as when it is
    /// busy. Its address is unknown until then, so all replicas that have not connected get the longer grace period,
    /// and the very first list waits as long.
    pub expects_follower: bool,
    /// Whether a replica that has withdrawn is still in `published`.
    is_urgent: bool,
    /// Number of replicas in the configuration.
    configured: usize,
    started: Duration,
}

impl Hosts {
    /// Starts with the list that sidecars have already. `configured` is the number of replicas in the configuration.
    pub fn new(published: Addresses, configured: usize, now: Duration) -> Self {
        let last_seen = published.iter().map(|(address, listed)| (address.clone(), (listed.clone(), now))).collect();
        let (silent, expects_follower, is_urgent) = Default::default();
        Self { published, last_seen, silent, expects_follower, is_urgent, configured, started: now }
    }

    /// Removes the replica at `address` with the next update, unless the list would become empty. That update skips the
    /// grace period, also for other replicas that are missing at the time.
    pub fn withdraw(&mut self, address: &str) {
        self.last_seen.remove(address);
        self.is_urgent |= self.published.contains_key(address);
    }

    /// Notes that the replica at `address` has stopped sending without closing its connection, which gives it the
    /// longer grace period.
    pub fn fell_silent(&mut self, address: Arc<str>) {
        self.silent.insert(address);
    }

    /// Updates the list from the replicas that are connected now. Returns the list if it has changed. Changes are held
    /// back while a replica is in its grace period, unless one has withdrawn. The list never becomes empty.
    pub fn update(
        &mut self,
        present: impl IntoIterator<Item = (Arc<str>, Listed)>,
        now: Duration,
    ) -> Option<&Addresses> {
        for (address, listed) in present {
            self.silent.remove(&address);
            self.last_seen.insert(address, (listed, now));
        }
        self.last_seen.retain(|address, (_, seen)| {
            let may_be_busy = self.silent.contains(address) || self.expects_follower && *seen == self.started;
            now.saturating_sub(*seen) < if may_be_busy { GRACE_OF_SILENT } else { GRACE }
        });
        self.silent.retain(|address| self.last_seen.contains_key(address));
        let first_wait = if self.expects_follower { GRACE_OF_SILENT } else { REPLICAS_WAIT_TIMEOUT };
        let is_early = self.published.is_empty() && now.saturating_sub(self.started) < first_wait;
        // While a replica is in its grace period, hold back other changes, so that several restarts cause only one new
        // list.
        let is_missing_one = self.last_seen.values().any(|(_, seen)| *seen < now);
        let may_wait = !std::mem::take(&mut self.is_urgent);
        if self.last_seen.is_empty()
            || (is_missing_one && may_wait)
            || (is_early && self.last_seen.len() < self.configured)
        {
            return None;
        }
        let list: Addresses =
            self.last_seen.iter().map(|(address, (listed, _))| (address.clone(), listed.clone())).collect();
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
    use crate::core::cluster::authority::Offer;

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn listed(generation: u64) -> Listed {
        Listed { generation, offer: Offer::default() }
    }

    fn list(addresses: &[&str]) -> Addresses {
        addresses.iter().map(|address| ((*address).into(), listed(1))).collect()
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
    fn a_silent_replica_stays_longer() {
        let mut hosts = Hosts::new(list(&["a", "b"]), 2, at(0));
        hosts.fell_silent("b".into());
        assert_eq!(hosts.update(list(&["a"]), at(6400)), None);
        assert_eq!(hosts.clone().update(list(&["a"]), at(6500)), Some(&list(&["a"])));
        assert_eq!(hosts.update(list(&["a", "b"]), at(6450)), None);
        assert_eq!(hosts.update(list(&["a"]), at(8450)), Some(&list(&["a"])), "it has closed its connection");
    }

    #[test]
    fn a_new_leader_waits_longer_for_a_live_follower_and_then_drops_the_dead_leader_at_once() {
        let mut hosts = Hosts::new(list(&["a", "b", "dead"]), 3, at(0));
        hosts.expects_follower = true;
        assert_eq!(hosts.update(list(&["a"]), at(4000)), None);
        assert_eq!(hosts.clone().update(list(&["a"]), at(6500)), Some(&list(&["a"])));
        hosts.expects_follower = false;
        assert_eq!(hosts.update(list(&["a", "b"]), at(4100)), Some(&list(&["a", "b"])));
    }

    #[test]
    fn the_very_first_list_waits_longer_for_a_live_follower() {
        let mut hosts = Hosts::new(list(&[]), 2, at(0));
        assert_eq!(hosts.clone().update(list(&["a"]), at(3000)), Some(&list(&["a"])));
        hosts.expects_follower = true;
        assert_eq!(hosts.update(list(&["a"]), at(6000)), None);
        assert_eq!(hosts.update(list(&["a"]), at(6500)), Some(&list(&["a"])));
    }

    #[test]
    fn a_replica_that_withdraws_leaves_the_list_at_once_unless_it_is_the_last() {
        let mut hosts = Hosts::new(list(&["a", "b"]), 2, at(0));
        hosts.withdraw("b");
        assert_eq!(hosts.update(list(&["a"]), at(1)), Some(&list(&["a"])));
        hosts.withdraw("a");
        assert_eq!(hosts.update(list(&[]), at(2)), None);
    }

    #[test]
    fn a_withdrawal_does_not_wait_for_another_replica_to_reconnect() {
        let mut hosts = Hosts::new(list(&["a", "b", "c"]), 3, at(0));
        hosts.withdraw("b");
        assert_eq!(hosts.update(list(&["a"]), at(1)), Some(&list(&["a", "c"])));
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
            let mut sent = SentHosts::new(user_agent, None);
            let [first, restarted] = [1, 2].map(|generation| Addresses::from([("a".into(), listed(generation))]));
            let lists = [list(&[]), first, restarted, list(&["a", "b"])];
            lists.map(|replicas| {
                sent.next(&HostList { replicas, ..HostList::default() }, false).map_or(0, |hosts| hosts.len())
            })
        };
        assert_eq!(messages("grpc-go/1.73.0"), [0, 1, 1, 2]);
        assert_eq!(messages("grpc-go/1.82.1"), [0, 1, 0, 2]);
    }

    /// The list of a sidecar whose replica is `b`, because `a` sends its lists.
    fn with_one_replica(user_agent: &str) -> SentHosts {
        SentHosts::new(user_agent, Some("ns".into())).assigned_by(Some(Assignment::new(0, Some("a".into()))))
    }

    #[test]
    fn a_sidecar_with_one_replica_gets_the_same_list_again_only_when_that_one_has_restarted() {
        let mut sent = with_one_replica("grpc-go/1.73.0");
        let messages = [[1, 1], [2, 1], [2, 2]].map(|[a, b]| {
            let replicas = [("a".into(), listed(a)), ("b".into(), listed(b))].into();
            sent.next(&HostList { replicas, ..HostList::default() }, false).map_or(0, |hosts| hosts.len())
        });
        assert_eq!(messages, [1, 0, 1]);
    }

    #[test]
    fn a_sidecar_of_1_19_with_one_replica_is_still_told_who_places_actors() {
        let hosts = |user_agent, shared: Option<&str>| {
            let offer = Offer { state: OfferState::Serving, address: shared.map(Into::into) };
            let replicas = ["a", "b"].map(|address| (address.into(), Listed { generation: 1, offer: offer.clone() }));
            let list = HostList { replicas: replicas.into(), ..HostList::default() };
            show(with_one_replica(user_agent).next(&list, false))
        };
        assert_eq!(hosts("grpc-go/1.83.2", Some("any")), "b+ any+!");
        assert_eq!(hosts("grpc-go/1.83.2", None), "a+! b+");
        assert_eq!([Some("any"), None].map(|shared| hosts("grpc-go/1.82.1", shared)), ["b", "b"]);
    }

    /// `+` marks a host that can place actors, and `!` the one to report to.
    fn show(hosts: Option<Vec<Host>>) -> String {
        let mark = |is_set, mark| if is_set { mark } else { "" };
        let show = |h: Host| [&h.address, mark(h.scheduler_placement_enabled, "+"), mark(h.leader, "!")].concat();
        hosts.unwrap_or_default().into_iter().map(show).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_sidecars_of_1_19_are_told_who_places_actors() {
        let messages = |user_agent| {
            let mut sent = SentHosts::new(user_agent, Some("ns".into()));
            [OfferState::Waiting, OfferState::Serving, OfferState::Yielded].map(|state| {
                let replica = Listed { generation: 1, offer: Offer { state, address: Some("any".into()) } };
                show(sent.next(&HostList { replicas: [("a".into(), replica)].into(), ..HostList::default() }, false))
            })
        };
        assert_eq!(messages("grpc-go/1.83.2"), ["a+ any+", "a+ any+!", "a any"]);
        assert_eq!([messages("grpc-go/1.82.1"), messages("grpc-go/1.73.0")], [["a", "", ""]; 2]);
        let stand_in = HostList { replicas: list(&["a"]), is_stand_in: true, ..HostList::default() };
        let gets_it = |user_agent| SentHosts::new(user_agent, None).next(&stand_in, false).is_some();
        assert_eq!(["grpc-go/1.83.2", "grpc-go/1.73.0"].map(gets_it), [false, true]);
    }

    #[test]
    fn a_sidecar_that_seems_older_gets_only_new_addresses_until_it_no_longer_does() {
        let mut sent = SentHosts::new("grpc-go/1.83.2", Some("ns".into()));
        let mut has_leader = |addresses: &[&str], state, seems_older| {
            let replica = Listed { generation: 1, offer: Offer { state, address: None } };
            let replicas = addresses.iter().map(|address| ((*address).into(), replica.clone())).collect();
            sent.next(&HostList { replicas, ..HostList::default() }, seems_older).map(|hosts| hosts[0].leader)
        };
        assert_eq!(has_leader(&["a"], OfferState::Serving, true), Some(true));
        assert_eq!(has_leader(&["a"], OfferState::Yielded, true), None);
        assert_eq!(has_leader(&["a", "b"], OfferState::Yielded, true), Some(false));
        assert_eq!(has_leader(&["a", "b"], OfferState::Serving, true), None);
        assert_eq!(has_leader(&["a", "b"], OfferState::Serving, false), Some(true));
    }

    #[test]
    fn the_same_list_is_sent_once_more_after_replicas_have_ended_their_streams() {
        let mut hosts = Hosts::new(list(&["a", "b", "c"]), 3, at(0));
        let mut present = Addresses::from([("a".into(), listed(2))]);
        assert_eq!(hosts.update(present.clone(), at(250)), None);
        present.extend([("b".into(), listed(1)), ("c".into(), listed(2))]);
        assert_eq!(hosts.update(present.clone(), at(500)), Some(&present));
        assert_eq!(hosts.update(present, at(750)), None);
    }
}

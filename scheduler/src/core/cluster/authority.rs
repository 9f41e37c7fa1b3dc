//! Decides who places actors: the scheduler or a separate placement service
//! (docs/adr/0006-placement-in-the-scheduler.md).
//!
//! Each replica looks for a placement service itself, and places actors only while it finds none. The result is the
//! replica's *offer*. The leader collects all offers in the list of replicas, from which sidecars of Dapr 1.19 learn
//! where to report their actor types.
//!
//! There are two protocols, named after their hashing: *ring* is that of the placement service, and *rendezvous* is the
//! scheduler's own, which only sidecars from 1.19 on speak.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actor_placement::hub::Gate;

/// How long a placement service must be missing before it counts as gone. By then its sidecars have finished their
/// running actor calls, and a pod that is merely being replaced is back.
pub const GONE_AFTER: Duration = Duration::from_secs(2);

/// Whether a replica is willing to place actors, and if not, why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OfferState {
    /// The replica runs without `--placement-enabled`.
    #[default]
    Off,
    /// The replica does not know yet whether a placement service runs.
    Waiting,
    /// The replica has found no placement service. It may place actors unless another replica has found one.
    Serving,
    /// A placement service runs, so the replica leaves the actors to it.
    Yielded,
}

/// What a replica tells the leader about its ability to place actors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offer {
    pub state: OfferState,
    /// The value of `--placement-leader-address`: a stable address that leads to any replica, such as that of a
    /// Service.
    pub address: Option<Arc<str>>,
}

/// The list of replicas, as the leader distributes it. Each replica derives the `WatchHosts` messages for its sidecars
/// from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostList {
    pub replicas: Addresses,
    /// Namespaces whose sidecars must use the protocol of the placement service.
    pub ring_namespaces: Arc<BTreeSet<Arc<str>>>,
    /// True if the list is a substitute that does not come from the leader. A replica that stops before it got any list
    /// makes one that names only itself.
    pub is_stand_in: bool,
}

/// Where the sidecars of a namespace report their actor types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authority<'a> {
    /// At the placement address in their own configuration, with the ring protocol.
    Ring,
    /// At the scheduler, with the rendezvous protocol. Holds the address to use, or `None` while no replica at that
    /// address serves yet.
    Scheduler(Option<&'a Arc<str>>),
}

impl HostList {
    /// Returns who places the actors of `namespace`. Pass `None` for a sidecar without a certificate: it may be in any
    /// namespace, so it gets the ring if any namespace uses that.
    pub fn authority(&self, namespace: Option<&str>) -> Authority<'_> {
        let has_ring = namespace.map_or(!self.ring_namespaces.is_empty(), |name| self.ring_namespaces.contains(name));
        let Some((first, offer)) = self.offers().next().filter(|_| !has_ring && !self.has(OfferState::Yielded)) else {
            return Authority::Ring;
        };
        Authority::Scheduler(match self.shared_address() {
            Some(address) => self.has(OfferState::Serving).then_some(address),
            None => (offer.state == OfferState::Serving).then_some(first),
        })
    }

    /// The stable address that leads to any replica, if a replica offers one. Otherwise sidecars go to the replica with
    /// the smallest address among those with `--placement-enabled`.
    pub fn shared_address(&self) -> Option<&Arc<str>> {
        self.offers().find_map(|(_, offer)| offer.address.as_ref())
    }

    /// The address that sidecars report their actor types to whenever the scheduler places actors. `None` if no replica
    /// has `--placement-enabled`.
    pub fn placement_address(&self) -> Option<&Arc<str>> {
        self.shared_address().or_else(|| self.offers().next().map(|(first, _)| first))
    }

    /// Returns the placement protocols for which the replica at `address`, whose offer is `own`, may accept streams.
    pub fn gate(&self, address: &str, own: &Offer) -> Gate {
        let serves = own.state == OfferState::Serving && !self.has(OfferState::Yielded);
        let is_first = self.offers().next().is_some_and(|(first, _)| **first == *address);
        Gate { ring: serves, rendezvous: serves && (own.address.is_some() || is_first) }
    }

    fn has(&self, state: OfferState) -> bool {
        self.offers().any(|(_, offer)| offer.state == state)
    }

    /// The offers of the replicas that run with `--placement-enabled`, ordered by address.
    fn offers(&self) -> impl Iterator<Item = (&Arc<str>, &Offer)> {
        let offers = self.replicas.iter().map(|(address, replica)| (address, &replica.offer));
        offers.filter(|(_, offer)| offer.state != OfferState::Off)
    }
}

/// The result of looking for a placement service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sighting {
    Present,
    Absent,
    /// No answer yet: the pods have not been listed, or no connected sidecar needs to know.
    Unknown,
}

/// Turns repeated searches for a placement service into the offer of one replica. The replica yields as soon as one is
/// seen, and serves again only after it has been missing for `GONE_AFTER`. Times are process uptimes.
#[derive(Debug)]
pub struct Presence {
    state: OfferState,
    /// When the placement service that this replica has yielded to was first found missing.
    missing: Option<Duration>,
}

impl Default for Presence {
    fn default() -> Self {
        Self { state: OfferState::Waiting, missing: None }
    }
}

impl Presence {
    /// Takes the result of one search at the uptime `now`, and returns the resulting state of the offer.
    pub fn observe(&mut self, now: Duration, sighting: Sighting) -> OfferState {
        if sighting == Sighting::Present {
            (self.state, self.missing) = (OfferState::Yielded, None);
            return self.state;
        }
        if self.state == OfferState::Yielded && *self.missing.get_or_insert(now) + GONE_AFTER <= now {
            (self.state, self.missing) = (OfferState::Waiting, None);
        }
        if self.state == OfferState::Waiting && sighting == Sighting::Absent {
            self.state = OfferState::Serving;
        }
        self.state
    }

    /// Whether the placement service is missing, but does not count as gone yet.
    pub fn is_in_doubt(&self) -> bool {
        self.missing.is_some()
    }
}

/// The listed replicas, keyed by the address at which sidecars reach them.
pub type Addresses = BTreeMap<Arc<str>, Listed>;

/// The entry of one replica in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Changes when the replica has restarted, or may otherwise have lost its streams. Some older sidecars then need
    /// the list again in order to reconnect.
    pub generation: u64,
    pub offer: Offer,
}

#[cfg(test)]
mod tests {
    use super::OfferState::{Off, Serving, Waiting, Yielded};
    use super::*;

    /// Replicas `a`, `b` and `c`.
    fn list(states: [OfferState; 3], shared: Option<&str>) -> HostList {
        let listed = |state| Listed { generation: 1, offer: Offer { state, address: shared.map(Into::into) } };
        let replicas = ["a", "b", "c"].into_iter().map(Arc::from).zip(states.map(listed)).collect();
        HostList { replicas, ring_namespaces: Arc::new(["old".into()].into()), is_stand_in: false }
    }

    #[test]
    fn sidecars_go_to_the_smallest_address_with_the_flag_or_to_the_shared_one() {
        for (states, shared, expected) in [
            ([Off, Off, Off], None, None),
            ([Off, Serving, Serving], None, Some(Some("b"))),
            ([Waiting, Serving, Serving], None, Some(None)),
            ([Serving, Serving, Yielded], None, None),
            ([Waiting, Off, Serving], Some("any"), Some(Some("any"))),
            ([Waiting, Off, Waiting], Some("any"), Some(None)),
            ([Yielded, Off, Serving], Some("any"), None),
        ] {
            let (list, expected) = (list(states, shared), expected.map(|leader| leader.map(Arc::from)));
            let expected = expected.as_ref().map_or(Authority::Ring, |leader| Authority::Scheduler(leader.as_ref()));
            assert_eq!(list.authority(Some("new")), expected, "{states:?}");
            assert_eq!([list.authority(Some("old")), list.authority(None)], [Authority::Ring; 2]);
        }
    }

    #[test]
    fn no_replica_has_streams_while_one_sees_a_placement_service() {
        let gates = |states, shared| {
            let list = list(states, shared);
            let gates = list.replicas.iter().map(|(address, replica)| list.gate(address, &replica.offer));
            gates.map(|gate| u8::from(gate.ring) + u8::from(gate.rendezvous)).collect::<Vec<_>>()
        };
        assert_eq!(gates([Off, Serving, Serving], None), [0, 2, 1]);
        assert_eq!(gates([Waiting, Serving, Serving], Some("any")), [0, 2, 2]);
        assert_eq!(gates([Yielded, Serving, Serving], Some("any")), [0, 0, 0]);
    }

    #[test]
    fn a_placement_service_counts_at_once_and_as_gone_only_after_a_while() {
        use Sighting::{Absent, Present, Unknown};
        let mut presence = Presence::default();
        let sightings = [Unknown, Absent, Unknown, Present, Absent, Present, Absent, Unknown, Unknown, Absent];
        let states = (0..).zip(sightings).map(|(second, seen)| presence.observe(Duration::from_secs(second), seen));
        let expected = [Waiting, Serving, Serving, Yielded, Yielded, Yielded, Yielded, Yielded, Waiting, Serving];
        assert_eq!(states.collect::<Vec<_>>(), expected);
    }
}

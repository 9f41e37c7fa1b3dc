//! Which host owns an actor, by the hashes that sidecars use (docs/compatibility/placement.md).
//!
//! Both hashes give each host a rank for an actor that does not depend on other hosts. The lowest rank wins.

use std::sync::Arc;

use xxhash_rust::xxh64::Xxh64;

/// Places of a host on the ring: the default of placement's `--replicationFactor`.
pub const REPLICATION_FACTOR: u32 = 100;

/// An actor id, prepared for one of the hashes.
#[derive(Clone, Copy, Debug)]
pub enum Actor<'a> {
    /// Its place on the ring, which every sidecar uses with the protocol of the placement service.
    Ring(u64),
    /// Sidecars of 1.19 use this hash if the scheduler places them.
    Rendezvous(&'a str),
}

impl Actor<'_> {
    /// Hashes the id once for all hosts.
    pub fn on_ring(id: &str) -> Self {
        Self::Ring(place(id))
    }
}

/// A sidecar that hosts actors, prepared for both hashes.
#[derive(Debug)]
pub struct ActorHost {
    address: Arc<str>,
    /// In ascending order.
    places: Box<[u64]>,
}

impl ActorHost {
    /// `address` is the one that the sidecar reports to placement.
    pub fn new(address: Arc<str>, replication_factor: u32) -> Self {
        let mut places: Box<[u64]> =
            (0..replication_factor.max(1)).map(|number| place(&format!("{address}{number}"))).collect();
        places.sort_unstable();
        Self { address, places }
    }

    /// Of all hosts of the actor's type, the one with the lowest rank owns it.
    pub fn rank(&self, actor: Actor<'_>) -> u64 {
        match actor {
            // The distance to the host's next place.
            Actor::Ring(from) => {
                self.places[self.places.partition_point(|place| *place < from) % self.places.len()].wrapping_sub(from)
            }
            Actor::Rendezvous(id) => {
                let mut score = Xxh64::new(0);
                for part in [&*self.address, "||", id] {
                    score.update(part.as_bytes());
                }
                !score.digest()
            }
        }
    }
}

fn place(text: &str) -> u64 {
    u64::from_le_bytes(blake2b_simd::blake2b(text.as_bytes()).as_bytes().first_chunk().copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use testkit::ring::Ring;

    use super::*;

    fn hosts() -> [ActorHost; 3] {
        [1, 2, 3].map(|number| ActorHost::new(format!("10.0.0.{number}:50002").into(), REPLICATION_FACTOR))
    }

    fn owner<'a>(hosts: &'a [ActorHost], actor: Actor<'_>) -> &'a Arc<str> {
        &hosts.iter().min_by_key(|host| host.rank(actor)).expect("there are hosts").address
    }

    /// Results of Dapr 1.19's own hash.
    #[test]
    fn rendezvous_owners_are_those_of_sidecars() {
        let hosts = hosts();
        assert_eq!(!hosts[0].rank(Actor::Rendezvous("actor-1")), 11_841_101_866_786_924_059);
        for (id, host) in [("actor-1", 2), ("actor-2", 3), ("actor-3", 1), ("0", 2), ("", 2), ("myactor||weird", 1)] {
            assert_eq!(**owner(&hosts, Actor::Rendezvous(id)), format!("10.0.0.{host}:50002"), "{id}");
        }
    }

    #[test]
    fn ring_owners_are_those_of_sidecars() {
        let hosts = hosts();
        let ring = Ring::new(hosts.iter().map(|host| &host.address));
        for id in (0..2000).map(|id| id.to_string()) {
            assert_eq!(Some(owner(&hosts, Actor::on_ring(&id))), ring.owner(&id), "{id}");
        }
    }
}

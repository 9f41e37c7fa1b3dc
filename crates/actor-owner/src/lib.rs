//! Computes which host owns an actor, by the two hashes that sidecars use: a consistent hash ring, and rendezvous
//! hashing (docs/compatibility/placement.md).
//!
//! For a given actor, each hash gives every host a *rank* that does not depend on the other hosts. The host with the
//! lowest rank owns the actor.

use std::sync::Arc;

use xxhash_rust::xxh64::Xxh64;

/// Number of virtual nodes that each host has on the ring by default, as in placement's `--replicationFactor`.
pub const REPLICATION_FACTOR: u32 = 100;

/// An actor id, prepared for one of the hashes.
#[derive(Clone, Copy, Debug)]
pub enum Actor<'a> {
    /// The position of the id on the hash ring, which sidecars use with the protocol of the placement service.
    Ring(u64),
    /// The id itself, for rendezvous hashing, which daprd 1.19 uses if the scheduler places actors.
    Rendezvous(&'a str),
}

impl Actor<'_> {
    /// Hashes an actor id to its position on the ring, so that it can be ranked against many hosts without hashing it
    /// again.
    pub fn on_ring(id: &str) -> Self {
        Self::Ring(place(id))
    }
}

/// A sidecar that hosts actors, prepared for both hashes.
#[derive(Debug)]
pub struct ActorHost {
    address: Arc<str>,
    /// Positions of the host's virtual nodes on the ring, in ascending order.
    places: Box<[u64]>,
}

impl ActorHost {
    /// Computes the host's `replication_factor` virtual nodes, but at least one. `address` must be the one that the
    /// sidecar reports to placement.
    pub fn new(address: Arc<str>, replication_factor: u32) -> Self {
        let mut places: Box<[u64]> =
            (0..replication_factor.max(1)).map(|number| place(&format!("{address}{number}"))).collect();
        places.sort_unstable();
        Self { address, places }
    }

    /// This host's rank for `actor`. Among all hosts of the actor's type, the one with the lowest rank owns it.
    pub fn rank(&self, actor: Actor<'_>) -> u64 {
        match actor {
            // The distance from the actor to the host's next virtual node, wrapping around the ring.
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

/// Position of `text` on the ring: the first 8 bytes of its BLAKE2b-512 hash, little-endian.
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

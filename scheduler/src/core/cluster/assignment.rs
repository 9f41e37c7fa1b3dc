//! Chooses the replica that a sidecar uses for its jobs, with `--one-replica-per-sidecar`.
//!
//! Each sidecar ranks the listed replicas by rendezvous hashing, so every replica is the first choice of an equal share
//! of the sidecars. All replicas compute the same ranks, and need not agree on anything else.
//!
//! The *sender* is the replica that serves a sidecar's `WatchHosts` stream, which lists the replicas. If the sidecar
//! used the sender for jobs too, one node failure would end both, and no replica could tell the sidecar where to fail
//! over to. So it gets its second choice if the sender is its first, unless its job streams are already there.

use std::sync::Arc;

use xxhash_rust::xxh64::xxh64;

use super::authority::Addresses;

/// The choice of a replica for one sidecar, for as long as its `WatchHosts` stream lasts.
#[derive(Debug)]
pub struct Assignment {
    /// A hash of the sidecar's IP address and identity, which decides how it ranks the replicas.
    sidecar: u64,
    /// The address of the sender, unless the sidecar already has its job streams there.
    avoided: Option<Arc<str>>,
    /// The address of the chosen replica. `None` before the first list.
    replica: Option<Arc<str>>,
    /// The rank of the sidecar's first choice in the last list. Only a replica that has joined since can exceed it.
    top_rank: u64,
}

impl Assignment {
    /// Starts without a choice. The replica at `avoided` is chosen only if no other is listed.
    pub fn new(sidecar: u64, avoided: Option<Arc<str>>) -> Self {
        Self { sidecar, avoided, replica: None, top_rank: 0 }
    }

    /// Returns the address of the sidecar's replica among `replicas`, or `None` if there are none.
    ///
    /// A move cancels the sidecar's running jobs. So it moves only if its replica has left the list, or if a replica
    /// that has joined is its first choice and is not the `avoided` one.
    pub fn update(&mut self, replicas: &Addresses) -> Option<&Arc<str>> {
        let rank = |address: &Arc<str>| xxh64(address.as_bytes(), self.sidecar);
        let top_rank = replicas.keys().map(rank).max()?;
        let best = replicas.keys().max_by_key(|address| (self.avoided.as_ref() != Some(address), rank(address)))?;
        let has_joined = rank(best) == top_rank && top_rank > self.top_rank;
        if has_joined || self.replica.as_ref().is_none_or(|replica| !replicas.contains_key(replica)) {
            self.replica = Some(best.clone());
        }
        self.top_rank = top_rank;
        self.replica.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom as _;
    use rand::{RngCore as _, SeedableRng as _};

    use super::*;
    use crate::core::cluster::authority::{Listed, Offer};

    const SIDECARS: u64 = 1000;

    struct Sidecar {
        key: u64,
        sender: Arc<str>,
        assignment: Assignment,
        replica: Arc<str>,
    }

    /// Sidecars behind a Service, which leads each `WatchHosts` stream to any ready replica.
    struct Fleet {
        /// daprd before 1.19 discards a second list, and asks the Service again.
        asks_again: bool,
        listed: Addresses,
        ready: Vec<Arc<str>>,
        sidecars: Vec<Sidecar>,
        random: StdRng,
    }

    impl Fleet {
        fn new(replicas: usize, asks_again: bool, seed: u64) -> Self {
            let (listed, random) = (Addresses::new(), StdRng::seed_from_u64(seed));
            let mut fleet = Self { asks_again, listed, ready: Vec::new(), sidecars: Vec::new(), random };
            for _ in 0..replicas {
                fleet.start_replica();
            }
            for _ in 0..SIDECARS {
                let key = fleet.random.next_u64();
                let sidecar = fleet.connect(key, "");
                fleet.sidecars.push(sidecar);
            }
            fleet
        }

        fn connect(&mut self, key: u64, streams_at: &str) -> Sidecar {
            let sender = self.ready.choose(&mut self.random).unwrap().clone();
            let mut assignment = Assignment::new(key, (*sender != *streams_at).then(|| sender.clone()));
            let replica = assignment.update(&self.listed).unwrap().clone();
            Sidecar { key, sender, assignment, replica }
        }

        /// Returns the sidecars that the new list has disturbed, each as its former sender and replica.
        fn send_lists(&mut self) -> Vec<[Arc<str>; 2]> {
            let mut disturbed = Vec::new();
            for mut sidecar in std::mem::take(&mut self.sidecars) {
                let before = [sidecar.sender.clone(), sidecar.replica.clone()];
                let replica = sidecar.assignment.update(&self.listed).unwrap().clone();
                let asks = !self.ready.contains(&sidecar.sender) || (self.asks_again && replica != sidecar.replica);
                sidecar =
                    if asks { self.connect(sidecar.key, &sidecar.replica) } else { Sidecar { replica, ..sidecar } };
                if sidecar.replica != before[1] || (asks && self.asks_again) {
                    disturbed.push(before);
                }
                self.sidecars.push(sidecar);
            }
            disturbed
        }

        /// A new pod is listed before the Service leads to it.
        fn start_replica(&mut self) -> usize {
            let address: Arc<str> = format!("10.0.0.{}:50006", self.random.next_u32()).into();
            self.listed.insert(address.clone(), Listed { generation: 1, offer: Offer::default() });
            let disturbed = self.send_lists().len();
            self.ready.push(address);
            disturbed
        }

        fn stop_replica(&mut self, position: usize) -> (Arc<str>, Vec<[Arc<str>; 2]>) {
            let address = self.ready.remove(position);
            self.listed.remove(&address);
            (address, self.send_lists())
        }

        /// The sidecars of each ready replica, in per cent of an equal share.
        fn shares(&self) -> Vec<usize> {
            let count = |address: &Arc<str>| self.sidecars.iter().filter(|sidecar| sidecar.replica == *address).count();
            self.ready.iter().map(|address| 100 * count(address) * self.ready.len() / self.sidecars.len()).collect()
        }
    }

    fn fleets() -> impl Iterator<Item = Fleet> {
        let kinds = [(3, true), (3, false), (5, true), (5, false)];
        (0..5).flat_map(move |seed| kinds.map(|(replicas, asks_again)| Fleet::new(replicas, asks_again, seed)))
    }

    #[test]
    fn a_new_sidecar_gets_another_replica_than_its_sender_if_there_is_one() {
        assert!(fleets().all(|fleet| fleet.sidecars.iter().all(|sidecar| sidecar.replica != sidecar.sender)));
        assert_eq!(Fleet::new(1, true, 0).shares(), [100]);
    }

    #[test]
    fn after_each_rollout_no_replica_has_more_than_1_3_shares() {
        for mut fleet in fleets() {
            for _ in 0..3 {
                for _ in 0..fleet.ready.len() {
                    fleet.stop_replica(0);
                    fleet.start_replica();
                }
                assert!(fleet.shares().iter().all(|share| *share <= 130), "{:?}", fleet.shares());
            }
        }
    }

    #[test]
    fn the_loss_of_a_replica_disturbs_only_the_sidecars_that_used_it() {
        for mut fleet in fleets() {
            let (lost, disturbed) = fleet.stop_replica(1);
            assert!(!disturbed.is_empty() && disturbed.iter().all(|used| used.contains(&lost)));
            let only_sent_lists = disturbed.iter().any(|[_, replica]| *replica != lost);
            assert_eq!(only_sent_lists, fleet.asks_again, "a sidecar of 1.19 stays although its sender changes");
        }
    }

    #[test]
    fn an_added_replica_takes_its_share_and_no_other_sidecar_is_disturbed() {
        for mut fleet in fleets() {
            let disturbed = fleet.start_replica();
            let added = fleet.ready.last().unwrap();
            assert_eq!(fleet.sidecars.iter().filter(|sidecar| sidecar.replica == *added).count(), disturbed);
            assert!((80..=120).contains(fleet.shares().last().unwrap()), "{:?}", fleet.shares());
        }
    }
}

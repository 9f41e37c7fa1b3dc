//! Recognises sidecars by their connections, in order to assign each one replica with `--one-replica-per-sidecar`.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use identity::Peer;
use parking_lot::Mutex;
use xxhash_rust::xxh64::xxh64;

use crate::core::Assignment;

/// Starts an [`Assignment`] for each `WatchHosts` stream of this replica. Clones share the state.
#[derive(Clone, Debug)]
pub struct Assigner {
    /// The address of this replica for sidecars.
    address: Arc<str>,
    /// The number of job streams that each sidecar has on this replica, by its [`key`].
    streams: Arc<Mutex<HashMap<u64, usize>>>,
}

/// Counts a job stream of a sidecar until this value is dropped.
#[derive(Debug)]
pub(super) struct CountedStream {
    assigner: Assigner,
    sidecar: u64,
}

/// A hash of the peer's IP address and identity, which is the same for all connections of a sidecar. Pods of one app
/// that share an address, as behind a proxy, count as one sidecar.
fn key(peer: Option<&Peer>) -> u64 {
    let Some(peer) = peer else { return 0 };
    let id = peer.id().map(|id| id.to_string()).unwrap_or_default();
    xxh64(format!("{} {id}", peer.remote_addr().ip().to_canonical()).as_bytes(), 0)
}

impl Assigner {
    /// `address` is the one at which sidecars reach this replica.
    pub fn new(address: Arc<str>) -> Self {
        Self { address, streams: Arc::default() }
    }

    /// Starts to choose the replica for the jobs of a sidecar that has opened `WatchHosts` here. Another replica is
    /// preferred, so that one failure does not end both streams, unless the sidecar already gets its jobs here.
    pub(super) fn assign(&self, peer: Option<&Peer>) -> Assignment {
        let sidecar = key(peer);
        let is_here = self.streams.lock().contains_key(&sidecar);
        Assignment::new(sidecar, (!is_here).then(|| self.address.clone()))
    }

    pub(super) fn count_stream(&self, peer: Option<&Peer>) -> CountedStream {
        let sidecar = key(peer);
        *self.streams.lock().entry(sidecar).or_default() += 1;
        CountedStream { assigner: self.clone(), sidecar }
    }
}

impl Drop for CountedStream {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.assigner.streams.lock().entry(self.sidecar) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Addresses, Listed, Offer};

    #[test]
    fn a_sidecar_may_keep_the_sender_of_its_lists_only_while_it_has_job_streams_there() {
        let listed = Listed { generation: 1, offer: Offer::default() };
        let replicas: Addresses = ["a", "b"].map(|address| (address.into(), listed.clone())).into();
        let peers = |port| (1..=20).map(move |pod| Peer::anonymous(([10, 0, 0, pod], port).into()));
        let assigner = Assigner::new("a".into());
        let is_kept = |peer: &Peer| assigner.assign(Some(peer)).update(&replicas) == Some(&"a".into());
        let [first, second] =
            [1, 2].map(|port| peers(port).map(|peer| assigner.count_stream(Some(&peer))).collect::<Vec<_>>());
        drop(first);
        assert!((5..=15).contains(&peers(3).filter(is_kept).count()));
        drop(second);
        assert_eq!(peers(3).filter(is_kept).count(), 0);
    }
}

//! Counts the open connections of identified peers, and picks an idle one to evict when a new one would exceed a limit.
//!
//! Some sidecars open a connection for each attempt and never close it. Without eviction, the connections that they
//! leak during an outage would lock them out afterwards.

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use runtime::CancellationToken;

use crate::pool::{Pool, Tenant};

/// Maximum number of evicted connections that are still closing. A client can delay the close.
const CLOSING: usize = 4096;

/// Identifies a peer by its SPIFFE ID, if it has one, and its address. The per-peer limit applies to each key.
pub type Key = (Option<Arc<str>>, IpAddr);

/// Sequence number of a connection. Newer connections have higher ones.
pub type Id = u64;

/// The limit that a new connection would exceed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Full {
    Peer,
    /// The tenant's share of all connections is used up. The value is the number of connections that it has.
    Tenant(usize),
}

#[derive(Debug)]
struct Entry {
    key: Key,
    tenant: Tenant,
    /// Cancelled when the connection is evicted. From then on it counts as closing, and not as open.
    displaced: CancellationToken,
}

#[derive(Debug, Default)]
struct OfPeer {
    open: usize,
    idle: BTreeSet<Id>,
}

#[derive(Debug)]
pub struct Open {
    all: Pool,
    closing: Pool,
    entries: HashMap<Id, Entry>,
    by_peer: HashMap<Key, OfPeer>,
    /// The eviction candidates: for each peer with several idle connections, their number and the id of the oldest. A
    /// peer's only idle connection is never evicted for another peer, because it may still be needed, for example for a
    /// sidecar's calls to the scheduler.
    spare: BTreeSet<(usize, Id)>,
    next: Id,
}

impl OfPeer {
    fn spare(&self) -> Option<(usize, Id)> {
        self.idle.first().map(|oldest| (self.idle.len(), *oldest)).filter(|(idle, _)| *idle > 1)
    }
}

impl Open {
    pub fn new(total: usize) -> Self {
        let (entries, by_peer, spare, next) = Default::default();
        Self { all: Pool::new(total), closing: Pool::new(CLOSING), entries, by_peer, spare, next }
    }

    /// Returns the number of open connections, not counting evicted ones that are still closing.
    pub fn count(&self) -> usize {
        self.all.taken()
    }

    pub fn used_ratio(&self) -> f64 {
        self.all.used_ratio()
    }

    /// Adds a connection, evicting idle ones if a limit requires it. `max` is the maximum number of connections of its
    /// peer. `displaced` is cancelled if this connection is evicted later.
    pub fn add(&mut self, key: Key, tenant: Tenant, max: usize, displaced: CancellationToken) -> Result<Id, Full> {
        if let Some(peer) = self.by_peer.get(&key).filter(|peer| peer.open >= max) {
            let oldest = peer.idle.first().copied();
            oldest.and_then(|id| self.displace(id)).ok_or(Full::Peer)?;
        }
        while let Err(held) = self.all.take(&tenant, 1) {
            let own = || self.by_peer.get(&key)?.idle.first().copied();
            let oldest = self.spare.last().map(|(_, id)| *id).or_else(own);
            oldest.and_then(|id| self.displace(id)).ok_or(Full::Tenant(held))?;
        }
        self.next += 1;
        self.change(key.clone(), |peer| peer.open += 1);
        self.entries.insert(self.next, Entry { key, tenant, displaced });
        Ok(self.next)
    }

    pub fn set_idle(&mut self, id: Id, is_idle: bool) {
        if let Some(entry) = self.entries.get(&id).filter(|entry| !entry.displaced.is_cancelled()) {
            self.change(entry.key.clone(), |peer| {
                _ = if is_idle { peer.idle.insert(id) } else { peer.idle.remove(&id) }
            });
        }
    }

    pub fn remove(&mut self, id: Id) {
        match self.entries.remove(&id) {
            Some(entry) if entry.displaced.is_cancelled() => self.closing.release(&entry.tenant, 1),
            Some(entry) => self.release(id, entry.key, &entry.tenant),
            None => {}
        }
    }

    /// Evicts a connection. Returns `None`, and leaves it open, if too many evicted connections are still closing.
    fn displace(&mut self, id: Id) -> Option<()> {
        let Entry { key, tenant, displaced } = self.entries.get(&id)?;
        self.closing.take(tenant, 1).ok()?;
        displaced.cancel();
        let (key, tenant) = (key.clone(), tenant.clone());
        self.release(id, key, &tenant);
        Some(())
    }

    fn release(&mut self, id: Id, key: Key, tenant: &Tenant) {
        self.all.release(tenant, 1);
        self.change(key, |peer| {
            peer.open -= 1;
            peer.idle.remove(&id);
        });
    }

    /// Changes the connections of a peer, and updates `spare`.
    fn change(&mut self, key: Key, change: impl FnOnce(&mut OfPeer)) {
        let mut peer = self.by_peer.remove(&key).unwrap_or_default();
        if let Some(spare) = peer.spare() {
            self.spare.remove(&spare);
        }
        change(&mut peer);
        self.spare.extend(peer.spare());
        if peer.open > 0 {
            self.by_peer.insert(key, peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TOTAL: usize = 14;
    const PER_PEER: usize = 4;

    #[derive(Clone)]
    struct Held {
        id: Id,
        peer: u8,
        is_idle: bool,
        displaced: CancellationToken,
    }

    /// Three peers are one tenant.
    fn add(open: &mut Open, peer: u8) -> Result<Held, Full> {
        let (tenant, displaced) = (Tenant::Address([10, 1, 0, peer / 3].into()), CancellationToken::new());
        let id = open.add((None, [10, 0, 0, peer].into()), tenant, PER_PEER, displaced.clone())?;
        Ok(Held { id, peer, is_idle: false, displaced })
    }

    fn serving(held: &[Held], peer: u8) -> impl Iterator<Item = &Held> {
        held.iter().filter(move |it| it.peer == peer && !it.displaced.is_cancelled())
    }

    fn idle(held: &[Held]) -> Vec<usize> {
        (0..6).map(|peer| serving(held, peer).filter(|it| it.is_idle).count()).collect()
    }

    fn connect(open: &mut Open, held: &mut Vec<Held>, peer: u8) {
        let busy: Vec<_> = held.iter().filter(|it| !it.is_idle && !it.displaced.is_cancelled()).cloned().collect();
        let (before, added, after, own) = (idle(held), add(open, peer), idle(held), usize::from(peer));
        assert!(busy.iter().all(|it| !it.displaced.is_cancelled()), "a stream was ended");
        assert!((0..6).all(|other| other == own || after[other] >= before[other].min(1)), "{before:?} {after:?}");
        match added {
            Ok(new) => held.push(new),
            Err(Full::Peer) => assert_eq!((serving(held, peer).count(), after[own]), (PER_PEER, 0)),
            Err(Full::Tenant(_)) => assert!(after[own] == 0 && after.iter().all(|idle| *idle <= 1), "{after:?}"),
        }
        assert!(serving(held, peer).count() <= PER_PEER && open.count() <= TOTAL);
    }

    proptest! {
        #[test]
        fn only_connections_in_use_keep_a_peer_out(events in prop::collection::vec((0..8, 0..6u8, 0..99usize), 0..200)) {
            let (mut open, mut held) = (Open::new(TOTAL), Vec::<Held>::new());
            for (event, peer, which) in events {
                match (event, which.checked_rem(held.len())) {
                    (0..=3, Some(at)) => {
                        held[at].is_idle = event > 0;
                        open.set_idle(held[at].id, event > 0);
                    }
                    (4, Some(at)) => open.remove(held.remove(at).id),
                    _ => connect(&mut open, &mut held, peer),
                }
            }
            for connection in held {
                open.remove(connection.id);
            }
            prop_assert_eq!((open.count(), open.closing.taken(), open.by_peer.len(), open.spare.len()), (0, 0, 0, 0));
        }
    }

    #[test]
    fn connections_that_never_finish_closing_have_a_limit_too() {
        let mut open = Open::new(TOTAL);
        let leak = |_| add(&mut open, 0).map(|new| open.set_idle(new.id, true)).ok();
        assert_eq!((0..2 * CLOSING).map_while(leak).count(), PER_PEER + CLOSING * 2 / 3);
    }
}

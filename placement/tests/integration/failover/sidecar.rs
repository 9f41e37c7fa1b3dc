//! A model of a sidecar that acts by its table. Panics on orders that a real one cannot handle.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use actor_placement::core::{Moment, Operation, Order, SidecarVersion, StreamId, Table};
use testkit::ring::Ring;

use super::world::ACTORS;

#[derive(Clone)]
pub struct Sidecar {
    pub name: Arc<str>,
    pub version: SidecarVersion,
    pub types: Vec<Arc<str>>,
    pub stream: Option<StreamId>,
    pub inbox: VecDeque<Order>,
    /// The table of its last UNLOCK. Without a stream, its turns may run by this table until `draining`.
    pub active: Option<Arc<Table>>,
    pub draining: Option<Moment>,
    pub pending: Option<Arc<Table>>,
    pub lock: Option<u64>,
    pub last_lock: u64,
    /// The actor types were sent on this stream, so that its UNLOCK releases what earlier streams left blocked.
    pub freed: bool,
}

impl Sidecar {
    fn owns(&self, table: &Table, actor: usize) -> bool {
        let hosting = table.hosts.iter().filter(|(_, e)| e.entities.iter().any(|e| **e == *"a"));
        owners(hosting.map(|(name, _)| name.clone()).collect()).get(actor) == Some(&self.name)
    }

    pub fn runs(&self, actor: usize) -> bool {
        let Some(active) = &self.active else { return false };
        let blocked = self.lock.is_some() && self.version != SidecarVersion::V118;
        let kept = self.pending.as_ref().is_none_or(|pending| self.owns(pending, actor));
        !blocked && kept && self.owns(active, actor)
    }

    /// Returns the acknowledgement.
    pub fn obey(&mut self, order: Order) -> Option<(Operation, u64)> {
        let version = order.version();
        assert!(version >= self.last_lock, "{}: {order:?} after LOCK {}", self.name, self.last_lock);
        let operation = match order {
            Order::Lock(_) => {
                let paired = self.version != SidecarVersion::V116 || self.lock.is_none();
                assert!(paired, "{}: a second LOCK without UNLOCK", self.name);
                (self.lock, self.last_lock) = (Some(version), version);
                Operation::Lock
            }
            Order::Types(_) => {
                assert_eq!(self.lock, Some(version), "{}", self.name);
                assert!(self.active.is_none(), "{}: actor types without hosts after an UNLOCK", self.name);
                self.freed = true;
                Operation::Update
            }
            Order::NewTypes { table, .. } => {
                assert_eq!(self.lock, Some(version), "{}", self.name);
                assert_eq!(self.active.as_ref().map(|active| &active.hosts), Some(&table.hosts), "{}", self.name);
                Operation::Update
            }
            Order::Update(table) => {
                assert!(self.lock.is_some(), "{}: UPDATE without LOCK", self.name);
                self.pending = Some(table);
                Operation::Update
            }
            Order::Unlock(_) => {
                assert!(self.lock.is_some(), "{}: UNLOCK without LOCK", self.name);
                assert_eq!(
                    self.freed,
                    matches!(self.version, SidecarVersion::V117 | SidecarVersion::V118),
                    "{}: blocked types are released",
                    self.name
                );
                self.lock = None;
                self.active = Some(self.pending.take().expect("an UPDATE before the UNLOCK"));
                Operation::Unlock
            }
        };
        (self.version != SidecarVersion::V116).then_some((operation, version))
    }
}

/// A host for each actor.
type Owners = Arc<[Arc<str>]>;

/// Owners of all actors by the ring that daprd builds; kept, because the same few hosts come and go.
fn owners(hosts: Vec<Arc<str>>) -> Owners {
    thread_local!(static KNOWN: RefCell<BTreeMap<Vec<Arc<str>>, Owners>> = RefCell::default());
    let find = |hosts: &Vec<Arc<str>>| {
        let ring = Ring::new(hosts);
        (0..ACTORS).filter_map(|actor| ring.owner(&actor.to_string()).cloned()).collect()
    };
    KNOWN.with_borrow_mut(|known| known.entry(hosts).or_insert_with_key(find).clone())
}

//! Size quotas for jobs: for the whole store, for each namespace, and for each destination (an app or actor type).
//!
//! A workflow stores its next reminder before the previous one is deleted, so it could not finish at a hard limit. Each
//! quota therefore has a reserve of two *shares* of 5 % above it. New workflows may use one share, and running
//! workflows both, but the results of activities get no reserve in the quota of their destination. Small namespaces may
//! use one share of the store's quota. Jobs that qualify for the store's reserve get two more shares of it unless their
//! namespace is the largest, so that the largest cannot use up the reserve of the others.

use std::collections::HashMap;
use std::hash::Hash;
use std::ops::Add;
use std::sync::Arc;

use crate::core::cluster::room::Room;
use crate::core::model::job::{MAX_INLINE, Spec};
use crate::core::model::key::Destination;
use crate::core::model::reserved_types::{ACTIVITY_RESULT, is_of_workflows};

/// One share of the reserve is the quota divided by this number, but at least `MIN_SHARE` bytes.
const SHARES: usize = 20;
const MIN_SHARE: usize = 1 << 20;
/// A namespace is small if its jobs take at most the store's quota divided by this number, that is 1 %.
const SMALL: usize = 100;
/// A quota of at least this many bytes is treated as unlimited.
const UNLIMITED: usize = usize::MAX / 4;

/// Size limits in bytes, as [`Spec::size`] counts them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quotas {
    /// The quota for all jobs of all namespaces together.
    pub total: usize,
    /// The quota for the jobs of each app, and for the reminders of each actor type.
    pub each: usize,
    /// The quota for the jobs of each namespace.
    pub namespace: usize,
    /// How much free space the fullest volume of the cluster has.
    pub room: Room,
}

/// The limit that a new job would exceed. Each message begins with the text of upstream's etcd, because sidecars match
/// on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRoom {
    #[error("etcdserver: mvcc: database space exceeded")]
    InStore,
    #[error("etcdserver: mvcc: database space exceeded: the jobs of an app or actor type may have {0} bytes")]
    OfEach(usize),
    #[error("etcdserver: mvcc: database space exceeded: the jobs of a namespace may have {0} bytes")]
    OfNamespace(usize),
    #[error("etcdserver: mvcc: database space exceeded: the volume of a scheduler has too little free space")]
    OnVolume,
}

/// The bytes in use that a new job is checked against: in the whole store, in its namespace, and in its destination.
#[derive(Clone, Copy, Debug)]
pub(in crate::core) struct Usage {
    pub total: usize,
    pub namespace: usize,
    pub destination: usize,
}

impl Add for Usage {
    type Output = Self;

    fn add(self, Self { total, namespace, destination }: Self) -> Self {
        Self {
            total: self.total + total,
            namespace: self.namespace + namespace,
            destination: self.destination + destination,
        }
    }
}

impl Quotas {
    pub const NONE: Self = Self { total: usize::MAX, each: usize::MAX, namespace: usize::MAX, room: Room::Enough };

    /// Whether a quota is set for each app and actor type.
    pub fn limits_each(&self) -> bool {
        self.each < UNLIMITED
    }

    /// Whether `size` bytes are more than 80 % of the quota for an app or actor type.
    pub fn is_almost_used(&self, size: usize) -> bool {
        size > self.each / 5 * 4
    }

    /// Checks whether the job `spec` may be stored. It adds `more` bytes to the store and its namespace, and `own`
    /// bytes to its destination. `is_largest` tells whether no other namespace uses more bytes than the job's.
    pub(in crate::core) fn check(
        &self,
        spec: &Spec,
        (used, is_largest): (Usage, impl Fn() -> bool),
        more: usize,
        own: usize,
    ) -> Result<(), NoRoom> {
        let shares = match is_of_workflows(&spec.target.destination) {
            true if spec.name().starts_with("start") => 1,
            true => 2,
            false => 0,
        };
        let with = |limit: usize, shares: usize| limit.saturating_add(shares * (limit / SHARES).max(MIN_SHARE));
        let is_small = used.namespace + more <= self.total / SMALL;
        let in_store = shares.max(is_small.into());
        let exceeds = |shares| more > 0 && used.total + more > with(self.total, shares);
        if exceeds(in_store) && (in_store == 0 || exceeds(in_store + 2) || is_largest()) {
            return Err(NoRoom::InStore);
        }
        // Even a job that replaces another one needs disk space, until the files are merged.
        let is_modest = (shares == 2 || is_small) && spec.size() <= MAX_INLINE;
        if self.room == Room::Full || (self.room == Room::Short && !is_modest) {
            return Err(NoRoom::OnVolume);
        }
        if more > 0 && used.namespace + more > with(self.namespace, shares) {
            return Err(NoRoom::OfNamespace(self.namespace));
        }
        // Other apps may store the results of activities, and must not use up this app's reserve with them.
        let shares = if spec.name().starts_with(ACTIVITY_RESULT) { 0 } else { shares };
        if own > 0 && used.destination + own > with(self.each, shares) {
            Err(NoRoom::OfEach(self.each))
        } else {
            Ok(())
        }
    }
}

/// Running totals, in bytes, of the new jobs that are being collected for one log entry.
#[derive(Clone, Debug, Default)]
pub struct Sizes {
    total: usize,
    by_namespace: HashMap<Arc<str>, usize>,
    by_destination: HashMap<Destination, usize>,
}

impl Sizes {
    pub(in crate::core) fn usage(&self, destination: &Destination) -> Usage {
        Usage {
            total: self.total,
            namespace: self.by_namespace.get(&destination.namespace).copied().unwrap_or_default(),
            destination: self.by_destination.get(destination).copied().unwrap_or_default(),
        }
    }

    pub fn destinations(&self) -> impl Iterator<Item = &Destination> {
        self.by_destination.keys()
    }

    pub(in crate::core) fn add(&mut self, destination: &Destination, size: usize) {
        self.total += size;
        *self.by_namespace.entry(destination.namespace.clone()).or_default() += size;
        *self.by_destination.entry(destination.clone()).or_default() += size;
    }

    pub(in crate::core) fn subtract(&mut self, destination: &Destination, size: usize) {
        self.total -= size;
        subtract(&mut self.by_namespace, &destination.namespace, size);
        subtract(&mut self.by_destination, destination, size);
    }
}

/// Subtracts `size` from the entry for `key`, and removes the entry when it reaches zero.
pub(in crate::core) fn subtract<K: Eq + Hash>(sizes: &mut HashMap<K, usize>, key: &K, size: usize) {
    if let Some(used) = sizes.get_mut(key) {
        *used -= size;
        if *used == 0 {
            sizes.remove(key);
        }
    }
}

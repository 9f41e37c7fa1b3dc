//! Sizes of jobs, and their limits.
//!
//! Each limit has a reserve of two shares above it, because a workflow stores its next reminder before the last one
//! ends. New workflows and small namespaces may use the first share, and running workflows both. In the store, all
//! namespaces but the largest have two more shares, so that the largest cannot take theirs.

use std::collections::HashMap;
use std::hash::Hash;
use std::ops::Add;
use std::sync::Arc;

use crate::core::cluster::room::Room;
use crate::core::model::job::{MAX_INLINE, Spec};
use crate::core::model::key::Audience;
use crate::core::model::reserved_types::{ACTIVITY_RESULT, is_of_workflows};

/// A share of the reserve is this fraction of the limit.
const SHARES: usize = 20;
const MIN_SHARE: usize = 1 << 20;
/// A namespace is small if it has at most this fraction of the limit.
const SMALL: usize = 100;
/// A quota from this size on limits nothing.
const UNLIMITED: usize = usize::MAX / 4;

/// Size limits in bytes, as [`Spec::size`] counts them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quotas {
    /// All jobs of all namespaces together.
    pub total: usize,
    /// The jobs of one app, and the reminders of one actor type.
    pub each: usize,
    /// The jobs of one namespace.
    pub namespace: usize,
    /// On the fullest volume.
    pub room: Room,
}

/// A size limit is exceeded. Sidecars look for upstream's text.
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

/// Sizes of all jobs, and of those with the namespace and the audience of a new one.
#[derive(Clone, Copy, Debug)]
pub(in crate::core) struct Usage {
    pub total: usize,
    pub namespace: usize,
    pub audience: usize,
}

impl Add for Usage {
    type Output = Self;

    fn add(self, Self { total, namespace, audience }: Self) -> Self {
        Self { total: self.total + total, namespace: self.namespace + namespace, audience: self.audience + audience }
    }
}

impl Quotas {
    pub const NONE: Self = Self { total: usize::MAX, each: usize::MAX, namespace: usize::MAX, room: Room::Enough };

    pub fn limits_each(&self) -> bool {
        self.each < UNLIMITED
    }

    /// Whether an audience with jobs of this size has used four fifths of its quota.
    pub fn is_almost_used(&self, size: usize) -> bool {
        size > self.each / 5 * 4
    }

    /// Checks the limits for a job that adds `more` bytes to the store, and `own` to its audience. `is_largest` tells
    /// whether no namespace has more jobs than its own.
    pub(in crate::core) fn check(
        &self,
        spec: &Spec,
        (used, is_largest): (Usage, impl Fn() -> bool),
        more: usize,
        own: usize,
    ) -> Result<(), NoRoom> {
        let shares = match is_of_workflows(&spec.target.audience) {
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
        // A job that replaces another one needs space until the files are merged.
        let is_modest = (shares == 2 || is_small) && spec.size() <= MAX_INLINE;
        if self.room == Room::Full || (self.room == Room::Short && !is_modest) {
            return Err(NoRoom::OnVolume);
        }
        if more > 0 && used.namespace + more > with(self.namespace, shares) {
            return Err(NoRoom::OfNamespace(self.namespace));
        }
        // Other apps may store the results of activities, and must not use up this app's reserve with them.
        let shares = if spec.name().starts_with(ACTIVITY_RESULT) { 0 } else { shares };
        if own > 0 && used.audience + own > with(self.each, shares) { Err(NoRoom::OfEach(self.each)) } else { Ok(()) }
    }
}

/// Sizes of jobs that are stored together.
#[derive(Clone, Debug, Default)]
pub struct Sizes {
    total: usize,
    by_namespace: HashMap<Arc<str>, usize>,
    by_audience: HashMap<Audience, usize>,
}

impl Sizes {
    pub(in crate::core) fn usage(&self, audience: &Audience) -> Usage {
        Usage {
            total: self.total,
            namespace: self.by_namespace.get(&audience.namespace).copied().unwrap_or_default(),
            audience: self.by_audience.get(audience).copied().unwrap_or_default(),
        }
    }

    pub fn audiences(&self) -> impl Iterator<Item = &Audience> {
        self.by_audience.keys()
    }

    pub(in crate::core) fn add(&mut self, audience: &Audience, size: usize) {
        self.total += size;
        *self.by_namespace.entry(audience.namespace.clone()).or_default() += size;
        *self.by_audience.entry(audience.clone()).or_default() += size;
    }

    pub(in crate::core) fn subtract(&mut self, audience: &Audience, size: usize) {
        self.total -= size;
        subtract(&mut self.by_namespace, &audience.namespace, size);
        subtract(&mut self.by_audience, audience, size);
    }
}

/// Removes the entry if nothing is left.
pub(in crate::core) fn subtract<K: Eq + Hash>(sizes: &mut HashMap<K, usize>, key: &K, size: usize) {
    if let Some(used) = sizes.get_mut(key) {
        *used -= size;
        if *used == 0 {
            sizes.remove(key);
        }
    }
}

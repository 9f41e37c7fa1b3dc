//! Tracks the hosts with a [long drain](super::long_drains): those that are late for a new table, and keep their actors
//! while they let their running calls end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::core::moment::Moment;
use crate::core::sidecar::host::Entry;
use crate::core::table::Table;
use crate::core::times::Times;

/// The actors whose calls a host may still run.
#[derive(Clone, Debug)]
pub(super) struct Drain {
    /// The host's entry when these calls began.
    pub entry: Arc<Entry>,
    /// The table of that time. `None` if an earlier leader sent it.
    pub table: Option<Arc<Table>>,
}

/// The hosts that have missed the timeout of a phase, and may still be draining.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct DrainingHosts {
    of_host: BTreeMap<Arc<str>, Drain>,
    /// When each host reaches the drain limit, at which its stream is ended.
    deadlines: Times<Arc<str>>,
    /// Whether a drain has ended since the last `take_ended`. Hosts that stayed locked for it may then be unlocked.
    has_one_ended: bool,
}

impl DrainingHosts {
    pub fn is_empty(&self) -> bool {
        self.of_host.is_empty()
    }

    pub fn contains(&self, host: &Arc<str>) -> bool {
        self.of_host.contains_key(host)
    }

    /// The entry that a draining host keeps in the table, whatever it reports meanwhile.
    pub fn entry(&self, host: &Arc<str>) -> Option<&Entry> {
        self.of_host.get(host).map(|drain| &*drain.entry)
    }

    /// The app id of each draining host.
    pub fn app_ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.of_host.values().map(|drain| &drain.entry.id)
    }

    pub(super) fn drains(&self) -> impl Iterator<Item = (&Arc<str>, &Drain)> {
        self.of_host.iter()
    }

    /// Records that the host may run the calls of `drain` until `deadline`.
    pub(super) fn begin(&mut self, host: Arc<str>, drain: Drain, deadline: Moment) {
        self.set_deadline(host.clone(), deadline);
        self.of_host.insert(host, drain);
    }

    pub fn set_deadline(&mut self, host: Arc<str>, deadline: Moment) {
        self.deadlines.insert(host, deadline);
    }

    /// Returns the hosts whose deadlines have passed. They count as draining until [`Self::end`].
    pub fn expire(&mut self, now: Moment) -> Vec<Arc<str>> {
        self.deadlines.expire(now)
    }

    /// Records that the host runs no calls by an earlier table any more. Returns whether it was draining.
    pub fn end(&mut self, host: &Arc<str>) -> bool {
        let was_draining = self.of_host.remove(host).is_some();
        self.deadlines.remove(host);
        self.has_one_ended |= was_draining;
        was_draining
    }

    /// Returns whether a drain has ended since the last call.
    pub fn take_ended(&mut self) -> bool {
        std::mem::take(&mut self.has_one_ended)
    }

    pub fn first_deadline(&self) -> Option<Moment> {
        self.deadlines.first()
    }

    /// Extends all deadlines by the time for which the process was suspended.
    pub fn prolong(&mut self, gap: Duration) {
        self.deadlines.prolong(gap);
    }
}

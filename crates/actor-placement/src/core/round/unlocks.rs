//! Tracks UNLOCK orders that streams get later than at the end of their round. Both kinds exist because of daprd 1.16.
//!
//! - *Owed*: a 1.16 sidecar got a LOCK in a round that ended without unlocking it, for example an abandoned one. It
//!   still needs exactly one UNLOCK, before its next LOCK.
//! - *Deferred*: a host gains actors from a 1.16 sidecar, which may still be running calls of those actors. The host
//!   stays locked until these calls must have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::core::moment::Moment;
use crate::core::sidecar::stream::StreamId;
use crate::core::times::Times;

#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Unlocks {
    /// The streams that are owed an UNLOCK, and when each got its LOCK.
    owed: Times<StreamId>,
    /// The streams with a deferred UNLOCK, and when each may be unlocked.
    deferred: Times<StreamId>,
    /// Deferrals of hosts that have no stream now, by host name. A deferral applies to the new stream if its host
    /// reconnects in time.
    deferred_of_absent: Times<Arc<str>>,
    /// Actor types that a 1.16 sidecar no longer hosts, and until when it may still run calls of them.
    given_up: BTreeMap<Arc<str>, Moment>,
}

impl Unlocks {
    /// Records that the stream is owed an UNLOCK for the LOCK that it got at `locked`. Has no effect if it is already
    /// owed one.
    pub fn owe(&mut self, stream: StreamId, locked: Moment) {
        self.owed.insert_new(stream, locked);
    }

    pub fn owes(&self, stream: StreamId) -> bool {
        self.owed.contains_key(&stream)
    }

    /// The earliest time at which a stream that is owed an UNLOCK got its LOCK.
    pub fn first_owed(&self) -> Option<Moment> {
        self.owed.first()
    }

    /// Sidecars with an owed UNLOCK, and when they got their LOCK.
    pub fn owed(&self) -> impl Iterator<Item = (StreamId, Moment)> {
        self.owed.iter().map(|(stream, locked)| (*stream, *locked))
    }

    pub fn defer(&mut self, stream: StreamId, until: Moment) {
        self.deferred.insert(stream, until);
    }

    pub fn defer_absent(&mut self, host: Arc<str>, until: Moment) {
        self.deferred_of_absent.insert(host, until);
    }

    pub fn deferred(&self) -> impl Iterator<Item = StreamId> {
        self.deferred.keys().copied()
    }

    pub fn is_deferred(&self, stream: StreamId) -> bool {
        self.deferred.contains_key(&stream)
    }

    /// Whether the UNLOCK of this stream is deferred beyond `now`.
    pub fn is_too_early(&self, now: Moment, stream: StreamId) -> bool {
        self.deferred.get(&stream).is_some_and(|until| now < *until)
    }

    pub fn first_deferred(&self) -> Option<Moment> {
        self.deferred.first()
    }

    /// Removes the deferrals that have ended, and returns their streams.
    pub fn expire(&mut self, now: Moment) -> Vec<StreamId> {
        self.deferred_of_absent.expire(now);
        self.deferred.expire(now)
    }

    /// Records that the stream is sent its UNLOCK, which is then neither owed nor deferred.
    pub fn sent(&mut self, stream: StreamId) {
        self.owed.remove(&stream);
        self.deferred.remove(&stream);
    }

    /// Removes a stream that has ended. Its deferral is kept under the host name, in case the host reconnects in time.
    pub fn disconnected(&mut self, stream: StreamId, host: &Arc<str>) {
        self.owed.remove(&stream);
        if let Some(until) = self.deferred.remove(&stream) {
            self.deferred_of_absent.insert(host.clone(), until);
        }
    }

    pub fn connected(&mut self, now: Moment, stream: StreamId, host: &Arc<str>) {
        if let Some(until) = self.deferred_of_absent.remove(host).filter(|until| now < *until) {
            self.deferred.insert(stream, until);
        }
    }

    /// Records actor types that 1.16 sidecars no longer host, and until when they may still run calls of them.
    pub fn remember_given_up(&mut self, types: impl Iterator<Item = (Arc<str>, Moment)>) {
        self.given_up.extend(types);
    }

    /// The types from `remember_given_up` whose calls may still be running at `now`. Drops the others.
    pub fn given_up(&mut self, now: Moment) -> &BTreeMap<Arc<str>, Moment> {
        self.given_up.retain(|_, until| now < *until);
        &self.given_up
    }

    /// Extends all deferrals by the time for which the process was suspended.
    pub fn prolong(&mut self, gap: Duration) {
        self.deferred.prolong(gap);
        self.deferred_of_absent.prolong(gap);
        self.given_up.values_mut().for_each(|until| *until = *until + gap);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::at(Duration::from_secs(seconds))
    }

    #[test]
    fn a_host_that_reconnects_keeps_its_deferral() {
        let [first, second] = [1, 2].map(|seq| StreamId { replica: 1, seq });
        let (mut unlocks, host) = (Unlocks::default(), Arc::from("h"));
        unlocks.defer(first, at(3));
        unlocks.disconnected(first, &host);
        assert_eq!(unlocks.deferred().count(), 0);
        unlocks.connected(at(2), second, &host);
        assert!(unlocks.is_too_early(at(2), second) && !unlocks.is_too_early(at(3), second));
        assert_eq!((unlocks.expire(at(2)), unlocks.expire(at(3))), (vec![], vec![second]));
        unlocks.defer_absent(host.clone(), at(4));
        unlocks.connected(at(4), first, &host);
        assert_eq!(unlocks.deferred().count(), 0, "the deferral has ended");
    }

    #[test]
    fn an_owed_unlock_counts_from_the_first_lock() {
        let (mut unlocks, stream) = (Unlocks::default(), StreamId { replica: 1, seq: 1 });
        unlocks.owe(stream, at(1));
        unlocks.owe(stream, at(2));
        assert_eq!(unlocks.first_owed(), Some(at(1)));
        unlocks.sent(stream);
        assert!(!unlocks.owes(stream));
    }
}

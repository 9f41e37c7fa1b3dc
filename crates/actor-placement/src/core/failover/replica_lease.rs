//! The lease of a replica: how long it may keep its streams to sidecars without confirmation from a leader.
//!
//! A lease counts from when the replica *asked* the leader for it, by the replica's own clock. New streams are accepted
//! only while the lease is valid, and open ones are ended [`GRACE`] after it expires. So a leader that has not answered
//! a replica for [`STREAMS_GONE_AFTER`] knows that the streams of that replica are gone.

use std::time::Duration;

use crate::core::moment::Moment;

/// Duration of a lease. Electing a new leader normally takes less time than this and [`GRACE`] together.
pub const REPLICA_LEASE: Duration = Duration::from_secs(3);
/// How long streams stay open after the lease has expired. The lease is checked four times a second, so they end within
/// 3 s of the expiry.
pub const GRACE: Duration = Duration::from_millis(2700);
/// If the leader has not answered a replica for this long, the replica has no streams any more.
pub const STREAMS_GONE_AFTER: Duration = Duration::from_secs(6);

#[derive(Clone, Debug, Default)]
pub struct ReplicaLease {
    /// When the lease expires. `None` if there was no lease yet, or if it was revoked.
    until: Option<Moment>,
}

impl ReplicaLease {
    /// Extends the lease to [`REPLICA_LEASE`] after `asked`, but never shortens it. On a follower, `asked` is when it
    /// sent the request that the leader granted. On the leader, it is when its leadership was last confirmed.
    pub fn renew(&mut self, asked: Moment) {
        self.until = self.until.max(Some(asked + REPLICA_LEASE));
    }

    /// Ends the lease without a grace period, so that all streams must end at once.
    pub fn revoke(&mut self) {
        self.until = None;
    }

    /// Time since the lease was asked for; `None` without a lease.
    pub fn age(&self, now: Moment) -> Option<Duration> {
        self.until.map(|until| now + REPLICA_LEASE - until)
    }

    /// Whether new streams may be accepted.
    pub fn is_valid(&self, now: Moment) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// Whether the lease expired so long ago that all streams must end.
    pub fn is_over(&self, now: Moment) -> bool {
        self.until.is_none_or(|until| until + GRACE <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Moment {
        Moment::at(Duration::from_millis(ms))
    }

    #[test]
    fn a_lease_counts_from_the_request_and_streams_end_within_three_seconds_of_its_loss() {
        let mut lease = ReplicaLease::default();
        assert!(!lease.is_valid(at(0)) && lease.is_over(at(0)), "there was no lease yet");
        lease.renew(at(1000));
        assert!(lease.is_valid(at(3999)) && !lease.is_valid(at(4000)));
        assert!(!lease.is_over(at(6699)) && lease.is_over(at(6700)));
        assert!(REPLICA_LEASE + GRACE < STREAMS_GONE_AFTER && GRACE < Duration::from_secs(3));
    }

    #[test]
    fn an_answer_that_comes_late_does_not_shorten_the_lease() {
        let mut lease = ReplicaLease::default();
        lease.renew(at(2000));
        lease.renew(at(1000));
        assert!(lease.is_valid(at(4999)));
    }
}

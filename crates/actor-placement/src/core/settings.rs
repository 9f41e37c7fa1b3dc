//! Timeouts and other settings of the *rounds* (LOCK, UPDATE, UNLOCK) that send a new table to sidecars.
//!
//! A *held* host has lost its stream, but stays in the table for a while because it may still run actors. Version
//! numbers such as 1.16 are those of the sidecar, daprd.

use std::time::Duration;

use super::event::Cut;
use super::failover::replica_lease::STREAMS_GONE_AFTER;
use super::round::phase::Phase;
use super::sidecar::bounds::Bounds;
use super::sidecar::host::SidecarVersion;
use super::sidecar::protocol::Protocol;

/// Time after which a 1.19 sidecar notices a silent connection to the scheduler: it pings after 10 s, and waits 5 s for
/// the answer.
const NOTICED_AFTER: Duration = Duration::from_secs(15);
/// Time that a 1.19 sidecar is given to finish its actor calls once it has noticed the loss of its stream. By default
/// it needs up to 2 s.
const DRAIN: Duration = Duration::from_millis(2500);
/// Time after the last renewal at which a leased sidecar stops its actors, unless its pod configures another.
pub const DEFAULT_LEASE: Duration = Duration::from_secs(30);

/// Timeouts of the phases of a round. Some depend on the version of the sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Value of `--disseminate-timeout`. For sidecars, it is the timeout for acknowledging an UPDATE. For upstream's
    /// test clients (`SidecarVersion::OpLess`), it is the timeout of the whole round.
    pub disseminate: Duration,
    /// Timeout for acknowledging a LOCK. A 1.17 sidecar finishes its actor calls before it acknowledges, and closes its
    /// stream 5 s after the LOCK.
    pub lock: Duration,
    /// Timeout for Raft to commit the table. After it, the round is restarted without waiting for that table, because a
    /// 1.17 sidecar closes its stream 5 s after a LOCK.
    pub commit: Duration,
    /// How long after a LOCK a 1.16 sidecar may still run actor calls: 2 s, plus some time to receive the LOCK and to
    /// cancel the calls.
    pub v116_drain: Duration,
    /// Timeout for acknowledging an UNLOCK.
    pub unlock: Duration,
    /// How long a 1.16 sidecar may stay locked. After 15 s it unlocks itself, and a later UNLOCK would leave it blocked
    /// in every following round.
    pub v116_unlock: Duration,
}

impl Limits {
    pub const fn with_disseminate(disseminate: Duration) -> Self {
        Self {
            disseminate,
            lock: Duration::from_millis(4500),
            commit: Duration::from_secs(2),
            v116_drain: Duration::from_secs(3),
            unlock: Duration::from_millis(4500),
            v116_unlock: Duration::from_secs(14),
        }
    }

    /// How long a host is held in the table after its stream was cut in this way. A host with a lease is held for at
    /// least `Settings::leased_hold`.
    pub fn after(&self, cut: Cut) -> Duration {
        match cut {
            Cut::Broken => DRAIN,
            // Part of the sidecar's time to notice has passed: the silence has already lasted for the timeout of a LOCK
            // or an UPDATE, or until the keepalive ended the connection, which takes longer.
            Cut::Silent => NOTICED_AFTER.saturating_sub(self.lock.min(self.disseminate)) + DRAIN,
        }
    }

    /// The timeout for acknowledging `phase`. Upstream's test clients have one timeout for the whole round instead.
    pub const fn of(&self, phase: Phase, sidecar_version: SidecarVersion) -> Duration {
        match (phase, sidecar_version) {
            (_, SidecarVersion::OpLess) | (Phase::Update, _) => self.disseminate,
            (Phase::Lock, _) => self.lock,
            (Phase::Idle | Phase::Commit | Phase::Unlock, _) => self.unlock,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub limits: Limits,
    pub bounds: Bounds,
    /// Value of `--disseminate-coalesce-window`: the time after a round in which changes are collected for the next
    /// one. With zero, the delay adapts to the load.
    pub coalesce_window: Duration,
    /// How long a host stays in the table after its replica was lost, if it does not reconnect. See also `leased_hold`.
    pub hold: Duration,
    /// How long a connected host that has missed the timeout of a phase may go on finishing its actor calls, before
    /// its stream is ended and other hosts get its actors. With zero, its stream is ended at that timeout.
    pub drain_limit: Duration,
    /// Whether this replica gives sidecars a [lease](super::Renewals), so that they stop their actors by themselves
    /// when it fails or becomes unreachable.
    pub leases: bool,
    /// Minimum time for which a host with a lease is held. It applies to leases from any replica, so also if `leases`
    /// is off on this one.
    pub leased_hold: Duration,
    /// How long a namespace without streams and hosts is remembered. Its table versions start at 1 again afterwards, so
    /// this must be longer than a replica can keep streams without a leader.
    pub forget: Duration,
}

impl Settings {
    /// The value of `leased_hold` if no sidecar's lease is longer than `lease`. It is the sum of the time for which a
    /// partitioned replica may still renew the lease, the lease itself, and the four fifths of it for which daprd then
    /// lets running calls go on.
    pub fn hold_after(lease: Duration) -> Duration {
        STREAMS_GONE_AFTER + lease + lease * 4 / 5
    }

    /// How long to hold a host: `time`, but at least `leased_hold` if the host has a lease.
    pub(super) fn hold_of(&self, is_leased: bool, time: Duration) -> Duration {
        if is_leased { time.max(self.leased_hold) } else { time }
    }

    /// How long to hold a host whose connection has gone silent: `time`, or at least `leased_hold` on the scheduler's
    /// protocol, unless `leases` is off or `time` is zero. There the sidecar's pings act as a lease: it notices the
    /// silence sooner than a leased sidecar, but then lets its calls go on for just as long.
    pub(super) fn silent_hold(&self, protocol: Protocol, time: Duration) -> Duration {
        self.hold_of(self.leases && protocol == Protocol::Rendezvous && !time.is_zero(), time)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            limits: Limits::with_disseminate(Duration::from_secs(8)),
            bounds: Bounds::default(),
            coalesce_window: Duration::ZERO,
            hold: Duration::from_secs(30),
            drain_limit: Duration::from_mins(1),
            leases: true,
            leased_hold: Self::hold_after(DEFAULT_LEASE),
            forget: Duration::from_mins(5),
        }
    }
}

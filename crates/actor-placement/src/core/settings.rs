//! Settings of rounds.

use std::time::Duration;

use super::event::Cut;
use super::failover::replica_lease::STREAMS_GONE_AFTER;
use super::round::phase::Phase;
use super::sidecar::bounds::Bounds;
use super::sidecar::host::SidecarVersion;

/// A 1.19 sidecar notices a silence of this length.
const NOTICED_AFTER: Duration = Duration::from_secs(15);
/// It then ends its turns within 2 s by default.
const DRAIN: Duration = Duration::from_millis(2500);
/// A leased sidecar stops its actors so long after its last renewal, unless its pod sets another time.
const SIDECARS_TIMER: Duration = Duration::from_secs(30);
/// The time that its running turns get afterwards.
const LAST_TURNS: Duration = Duration::from_secs(24);

/// Time limits, by phase and sidecar version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `--disseminate-timeout`. For sidecars the limit of UPDATE, for op-less test clients that of the whole round.
    pub disseminate: Duration,
    /// Limit of LOCK. 1.17 ends its turns within it, and closes its stream after 5 s.
    pub lock: Duration,
    /// Limit for Raft to commit the table. After it the round continues with the current table, because 1.17 closes its
    /// stream 5 s after a LOCK.
    pub commit: Duration,
    /// How long after a LOCK a 1.16 sidecar may still run turns: 2 s, and some time to receive the LOCK and to cancel
    /// them.
    pub v116_drain: Duration,
    /// Limit of UNLOCK.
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

    /// How long a host stays in the table after its stream was cut.
    pub fn after(&self, cut: Cut) -> Duration {
        match cut {
            Cut::Broken => DRAIN,
            // The silence has lasted for one of the limits, or until the keepalive ended it, which takes longer.
            Cut::Silent => NOTICED_AFTER.saturating_sub(self.lock.min(self.disseminate)) + DRAIN,
        }
    }

    /// Op-less test clients have one limit for the whole round.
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
    /// `--disseminate-coalesce-window`; zero adapts the delay to the load.
    pub coalesce_window: Duration,
    /// How long a host stays in the table after its replica was lost.
    pub hold: Duration,
    /// Whether this replica gives sidecars a [lease](super::Renewals).
    pub leases: bool,
    /// The least hold of a leased host, whichever replica has leased it.
    pub leased_hold: Duration,
    /// How long a namespace without streams and hosts is remembered. Must be longer than a replica can keep streams
    /// without a leader, because versions start at 1 again.
    pub forget: Duration,
}

impl Settings {
    /// For how long this host is held, if others would be for `time`.
    pub(super) fn hold_of(&self, is_leased: bool, time: Duration) -> Duration {
        if is_leased { time.max(self.leased_hold) } else { time }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            limits: Limits::with_disseminate(Duration::from_secs(8)),
            bounds: Bounds::default(),
            coalesce_window: Duration::ZERO,
            hold: Duration::from_secs(30),
            leases: false,
            leased_hold: STREAMS_GONE_AFTER + SIDECARS_TIMER + LAST_TURNS,
            forget: Duration::from_mins(5),
        }
    }
}

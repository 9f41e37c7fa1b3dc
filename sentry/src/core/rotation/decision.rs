//! The inputs and outputs of the decision about a root rotation's next step.
//!
//! A rotation first publishes a new root beside the old one (phase Announce), and then signs with the new issuer (phase
//! Sign). A rotation to or from the root of an external authority, such as OpenBao, is a CA migration, which the code
//! calls a *move*. Points in time are Unix seconds.

use serde::{Deserialize, Serialize};

use crate::core::authority::PinnedRoots;
use crate::core::bundle::X509Bundle;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::snapshot::Snapshot;

/// The command that asks an external authority for a new issuer.
pub const RENEW: &str = "renew";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The old and the new root are both published as trust anchors, and the old issuer still signs.
    Announce,
    /// The new issuer signs.
    Sign,
}

impl Phase {
    /// Value of the label `phase` of the metric `dapr_sentry_root_rotation_phase`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Announce => "announce",
            Self::Sign => "sign",
        }
    }
}

/// The configuration that affects a rotation. Durations are in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// How long before its expiry a CA that sentry created is rotated automatically; 0 for never. At most a third of
    /// the issuer's lifetime is used.
    pub before: i64,
    /// Time that a new root is given to reach all replicas, the injector and the control plane, before its issuer
    /// signs.
    pub settle: i64,
    /// Longest lifetime of a leaf, plus the allowed clock skew.
    pub ttl: i64,
    /// Whether an external authority is configured.
    pub is_external: bool,
    /// Whether a move may proceed even if that breaks the connections of sidecars that trust only the old root.
    pub allows_outage: bool,
}

/// Describes the new root, in order to find the pods that do not trust it yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewRoot {
    pub id: CertificateId,
    /// The time from which a starting process is sure to read the new root; `None` if that time is not known yet. A pod
    /// whose spec does not show its anchors is judged by comparing its start time with this.
    pub published: Option<i64>,
}

/// Number of pods that trust only the old root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodCount {
    /// Sentry cannot count them, because sidecars may run outside the cluster or the pods cannot be listed.
    Unknown,
    Known(usize),
}

/// What began a rotation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Trigger {
    Command,
    /// The CA expires soon.
    Expiry,
    /// The user has configured an external authority with another root, or has removed the authority.
    Move,
}

/// Why a CA that expires soon is not rotated automatically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocked {
    /// A path length constraint leaves no room for the new root and issuer below the old issuer.
    PathLength,
    /// Sentry did not create the CA, or the CA is also stored elsewhere, such as in Helm values, and would be written
    /// back. Only the user's command `start` rotates it.
    UserCa,
}

impl Blocked {
    /// Value of the label `reason` of the metric `dapr_sentry_root_rotation_blocked`.
    pub fn reason(self) -> &'static str {
        match self {
            Self::PathLength => "path_length",
            Self::UserCa => "user_ca",
        }
    }
}

/// What a step of the rotation changes, for Events and the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A new root was created, and is published beside the old one.
    Announced(Trigger),
    /// The new issuer signs from now on.
    Signing,
    /// The new issuer signs from now on, but its chain does not lead to the old root. There may be pods that trust only
    /// the old root, and these refuse its certificates.
    SigningUnbridged,
    /// The rotation has ended and the old root was removed, with or without the command `retire`.
    Retired {
        /// Pods that still had only the old root.
        left: PodCount,
        /// Whether the root was removed although pods or unexpired certificates may still have needed it.
        forced: bool,
    },
    /// The rotation has ended, and the old root stays among the anchors.
    Kept {
        /// Pods that still had only the old root when the rotation ended.
        left: PodCount,
    },
    /// The user has retired the old roots of earlier rotations.
    FormerRetired,
    /// A user cancelled the rotation before the new issuer signed.
    Cancelled,
    /// The announced root was withdrawn, because the configuration no longer asks for it.
    TakenBack,
    /// The issuer's authority is no longer configured, so nobody renews the issuer. After this time, the rotation is
    /// cut short for the next move. If that leads to another authority, it must return an issuer first.
    GivesWayAt(i64),
    /// The issuer's authority is configured again, so the deadline of `GivesWayAt` no longer applies.
    Resumed,
    /// The rotation was cut short so that the next move can begin. The old root stays among the anchors.
    GaveWay,
    /// The rotation was dropped, because somebody else changed the bundle or the state, or because the bundle of its
    /// next step would be invalid.
    Abandoned,
    /// The user's command was refused, for this reason.
    Refused(&'static str),
}

/// The next action of a rotation.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Change nothing.
    Stay,
    /// Create a new CA, and store the result of [`super::announce`].
    Begin(Trigger),
    /// Store this snapshot, and report the change.
    Write(Box<Snapshot>, Change),
}

/// State of a rotation and the next action.
#[derive(Debug, PartialEq)]
pub struct Plan {
    /// The current phase; `None` if no rotation is in progress.
    pub phase: Option<Phase>,
    /// The new root; `None` if no rotation is in progress.
    pub root: Option<NewRoot>,
    pub old_anchor_pods: PodCount,
    /// Why no rotation begins although the CA expires soon.
    pub blocked: Option<Blocked>,
    /// When pods that trust only the old root stop accepting new certificates. `None` if there are certainly no such
    /// pods.
    pub needed_until: Option<i64>,
    /// The value of `needed_until` once that is at most 14 days away, and users must be warned.
    pub breaks_at: Option<i64>,
    pub step: Step,
}

/// Everything that the next step is decided from. The caller ensures that the bundle is valid, and that the ConfigMap
/// matches it.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    pub snapshot: &'a Snapshot,
    pub bundle: &'a X509Bundle,
    pub settings: Settings,
    /// The roots in `--external-trust-anchors`; `None` if no authority is configured.
    pub pinned: Option<&'a PinnedRoots>,
    pub now: i64,
    /// Whether an app may sign the histories of its workflows. The old root must then stay, so that these can still be
    /// verified.
    pub has_signed_histories: bool,
}

impl View<'_> {
    /// The expiry of a CA that the user has provided, if that is at most 30 days away.
    pub fn near_end_of_users_ca(&self) -> Option<i64> {
        let is_users = !self.settings.is_external && !self.bundle.is_made_by_sentry();
        Some(self.bundle.chain_not_after()).filter(|end| is_users && end - self.now <= 30 * 24 * 3600)
    }

    /// The user's pending command for the rotation. `None` for `renew` while an external authority is configured,
    /// because the task that talks to that authority handles it.
    pub fn command(&self) -> Option<&str> {
        self.snapshot.rotation.command.as_deref().filter(|command| !self.settings.is_external || *command != RENEW)
    }
}

//! The facts from which the next step of a rotation is decided, and the results.

use serde::{Deserialize, Serialize};

use crate::core::bundle::X509Bundle;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::snapshot::Snapshot;
use crate::core::external::PinnedRoots;

/// The command that asks an external authority for a new issuer.
pub const RENEW: &str = "renew";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Both anchors are published, and the old issuer signs.
    Announce,
    /// The new issuer signs.
    Sign,
}

impl Phase {
    /// Value of the label `phase`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Announce => "announce",
            Self::Sign => "sign",
        }
    }
}

/// Times in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// How long before its end a CA that sentry created is replaced; 0 for never.
    pub before: i64,
    /// Time for a new root to reach all replicas, the injector and the control plane.
    pub settle: i64,
    /// Longest lifetime of a leaf.
    pub ttl: i64,
    /// Whether the user names an external authority.
    pub is_external: bool,
    /// Whether a move may cut off the sidecars that have only the old root.
    pub allows_outage: bool,
}

/// The new root, for the search of pods that still need the old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewRoot {
    pub id: CertificateId,
    /// When the new root had reached everybody who reads the published anchors; `None` before. Needed for pods whose
    /// anchors cannot be seen.
    pub published: Option<i64>,
}

/// Number of pods that have only the old anchor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodCount {
    /// Some sidecars cannot be seen.
    Unknown,
    Known(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Trigger {
    Command,
    /// The CA ends soon.
    Expiry,
    /// The user names another authority, or none any more. It is stored as a command, which earlier releases know.
    #[serde(rename(serialize = "command"))]
    Move,
}

/// Why a CA that ends soon is not replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocked {
    /// A path length does not allow a new CA below the old issuer.
    PathLength,
    /// Sentry did not create the CA, or it is also stored elsewhere, such as in Helm values, and would be written
    /// again. Only a command replaces it.
    UserCa,
}

impl Blocked {
    /// Value of the label `reason`.
    pub fn reason(self) -> &'static str {
        match self {
            Self::PathLength => "path_length",
            Self::UserCa => "user_ca",
        }
    }
}

/// What a write changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// A new root was created, and is published beside the old one.
    Announced(Trigger),
    /// The new issuer signs from now on.
    Signing,
    /// The same, and there may be pods with only the old root, which do not accept its certificates.
    SigningUnbridged,
    /// The old root was removed.
    Retired {
        /// Pods that still had only the old root.
        left: PodCount,
        /// Whether the root was removed although there may be such pods.
        forced: bool,
    },
    /// The rotation has ended, and the old root stays among the anchors.
    Kept {
        /// Pods that still had only the old root when it expired.
        left: PodCount,
    },
    /// A user retired the roots of earlier rotations.
    FormerRetired,
    /// A user cancelled the rotation before the new issuer signed.
    Cancelled,
    /// The announced root was removed, because the settings do not name it any more.
    TakenBack,
    /// Nobody renews the issuer, so the rotation ends at this time at the latest.
    GivesWayAt(i64),
    /// The issuer is renewed again.
    Resumed,
    /// The rotation has ended for the sake of the next move, and the old root stays among the anchors.
    GaveWay,
    /// Somebody else changed the bundle or the state, which ended the rotation.
    Abandoned,
    /// A command was refused.
    Refused(&'static str),
}

/// The next action of a rotation.
#[derive(Debug, PartialEq)]
pub enum Step {
    Stay,
    /// Create a successor and store the result of [`super::announce`].
    Begin(Trigger),
    Write(Box<Snapshot>, Change),
}

/// State of a rotation and the next action.
#[derive(Debug, PartialEq)]
pub struct Plan {
    /// `None` if no rotation is in progress.
    pub phase: Option<Phase>,
    /// `None` if no rotation is in progress.
    pub root: Option<NewRoot>,
    pub old_anchor_pods: PodCount,
    /// Why no rotation begins although the CA ends soon.
    pub blocked: Option<Blocked>,
    /// End of the old CA, if pods may have only its anchor.
    pub needed_until: Option<i64>,
    /// The same, if that is soon.
    pub breaks_at: Option<i64>,
    pub step: Step,
}

/// The facts for a decision. The bundle is valid, and the ConfigMap matches it.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    pub snapshot: &'a Snapshot,
    pub bundle: &'a X509Bundle,
    pub settings: Settings,
    /// The roots of the external authority, if one is named.
    pub pinned: Option<&'a PinnedRoots>,
    pub now: i64,
    /// Whether an app may sign the histories of its workflows.
    pub has_signed_histories: bool,
}

impl View<'_> {
    /// When a CA that the user has stored ends, if that is within 30 days.
    pub fn near_end_of_users_ca(&self) -> Option<i64> {
        let is_users = !self.settings.is_external && !self.bundle.is_made_by_sentry();
        Some(self.bundle.chain_not_after()).filter(|end| is_users && end - self.now <= 30 * 24 * 3600)
    }

    /// The user's command, unless it is for the external authority.
    pub fn command(&self) -> Option<&str> {
        self.snapshot.rotation.command.as_deref().filter(|command| !self.settings.is_external || *command != RENEW)
    }
}

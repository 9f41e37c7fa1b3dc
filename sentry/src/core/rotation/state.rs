//! The stored state of a root rotation in progress. All times are Unix seconds.
//!
//! In the phase Announce the new root is published while the old issuer signs, and in the phase Sign the new issuer
//! signs. A rotation to or from the root of an external authority is a CA migration, which the code calls a *move*.
//! After a downgrade, earlier releases ignore the fields that they do not know, and drop them with their next write.

use serde::{Deserialize, Serialize};

use super::decision::{NewRoot, Phase, Settings, Trigger};
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::snapshot::{Snapshot, StoredRotation};

/// Content of `root-rotation.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub phase: Phase,
    /// When the phase began. While `waits_since` is set, this holds the deadline of the wait instead. An earlier
    /// release, which does not know that field, then also waits after a downgrade, and causes no outage.
    pub since: i64,
    /// The new root.
    pub root: CertificateId,
    /// The old roots, which this rotation replaces.
    pub retiring: Vec<CertificateId>,
    /// SHA-256 of the stored anchors and chain, in hex. If they no longer match it, somebody else has replaced the
    /// bundle, and this state is void.
    pub bundle: String,
    /// Until when certificates of the old issuer may be in use.
    pub leaves_until: i64,
    /// When the old issuer's chain expires.
    pub old_until: i64,
    /// What began the rotation. `None` if release 1.19.0 wrote the state, because it does not store this.
    pub trigger: Option<Trigger>,
    /// Whether the new issuer's chain lacks a bridge (a cross-signed certificate) to the old root. Pods that trust only
    /// the old root then refuse its certificates.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unbridged: bool,
    /// Whether the new root was a trust anchor before the rotation. If so, it stays when the rotation is cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_trusted: bool,
    /// When the phase Announce of a rotation without a bridge began. It is set while that phase waits for every pod to
    /// trust the new root.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_since: Option<i64>,
    /// The time after which the phase Sign may be cut short, so that the next move can begin. It is set if the issuer's
    /// authority is no longer configured, because nobody renews the issuer then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gives_way_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub course: Option<Course>,
}

/// The kinds of move that need special handling.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Course {
    /// From an external root to one that sentry creates itself.
    Leaving,
    /// Back to the old root of the previous rotation, which was rolled back before it ended.
    Return,
}

impl State {
    /// Whether sentry began the rotation by itself, because the CA was about to expire. If no trigger is stored, that
    /// is assumed if the phase began within `settings.before` of the old CA's expiry.
    pub fn is_automatic(&self, settings: Settings) -> bool {
        self.trigger.map_or(self.old_until - self.since <= settings.before, |trigger| trigger == Trigger::Expiry)
    }

    /// When the announced root counts as having reached all replicas and services: `settle` seconds after the
    /// announcement. Meaningful only in the phase Announce.
    pub fn settled_at(&self, settle: i64) -> i64 {
        self.waits_since.unwrap_or(self.since) + settle
    }

    /// The last second at which pods that trust only the old root accept new certificates. This is
    /// [`Self::latest_end`], unless a rotation without a bridge is in the phase Announce, and the user allows an
    /// outage. Then it is the end of the settle time.
    pub fn served_until(&self, settings: Settings) -> i64 {
        let waits = self.waits_since.is_some() && !settings.allows_outage;
        match self.phase {
            Phase::Announce if self.is_unbridged && !waits => self.settled_at(settings.settle),
            Phase::Announce | Phase::Sign => self.latest_end(),
        }
    }

    /// The last second at which pods that trust only the old root accept new certificates, if the user does not shorten
    /// a wait. With a bridge, that is the old CA's expiry or `gives_way_at`, whichever is earlier. Without one, it is
    /// the start of the phase Sign, or the deadline for that start.
    pub fn latest_end(&self) -> i64 {
        if self.is_unbridged { self.since } else { self.gives_way_at.unwrap_or(i64::MAX).min(self.old_until) }
    }

    pub fn new_root(&self, settle: i64) -> NewRoot {
        let published = match self.phase {
            Phase::Announce => self.waits_since.map(|since| since + settle),
            // The new root had reached all replicas and services before this phase began.
            Phase::Sign => Some(self.since),
        };
        NewRoot { id: self.root, published }
    }

    /// Reads the state from a snapshot. `None` if there is none, if it is invalid, or if it belongs to another bundle.
    pub fn of(snapshot: &Snapshot) -> Option<Self> {
        let state: Self = serde_json::from_slice(&snapshot.rotation.state).ok()?;
        (state.bundle == bundle_digest(snapshot)).then_some(state)
    }

    /// Writes the state into `snapshot`, with a digest of that snapshot's anchors and chain. Set those first.
    pub fn put(mut self, snapshot: &mut Snapshot) {
        self.bundle = bundle_digest(snapshot);
        snapshot.rotation.state = serde_json::to_vec(&self).expect("numbers and strings serialise");
    }
}

fn bundle_digest(snapshot: &Snapshot) -> String {
    let mut context = aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256);
    context.update(&snapshot.anchors);
    // Separates the two values, which never contain this byte.
    context.update(&[0]);
    context.update(&snapshot.chain);
    hex::encode(context.finish())
}

/// The trust anchors that are old roots of finished rotations, as opposed to anchors that a user has added.
pub fn former_roots(snapshot: &Snapshot) -> Vec<CertificateId> {
    let listed: Vec<CertificateId> = serde_json::from_slice(&snapshot.rotation.former_roots).unwrap_or_default();
    CertificateId::all_of(&snapshot.anchors).into_iter().filter(|anchor| listed.contains(anchor)).collect()
}

/// Ends a rotation, and records `roots` as former roots, which stay among the anchors until the command `retire`.
pub fn ended_keeping(snapshot: &Snapshot, roots: &[CertificateId]) -> Snapshot {
    let mut next = without_rotation(snapshot);
    let former = [&former_roots(snapshot), roots].concat();
    next.rotation.former_roots = serde_json::to_vec(&former).expect("numbers serialise");
    next
}

/// A copy of `snapshot` without the rotation's state, the next issuer and the user's command.
pub fn without_rotation(snapshot: &Snapshot) -> Snapshot {
    let (state, next_chain, next_key) = Default::default();
    let rotation = StoredRotation { state, next_chain, next_key, command: None, ..snapshot.rotation.clone() };
    Snapshot { rotation, ..snapshot.clone() }
}

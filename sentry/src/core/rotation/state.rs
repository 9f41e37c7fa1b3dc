//! What is stored of a rotation in progress. Earlier releases ignore the fields that they do not know, and drop them
//! with their next write.

use serde::{Deserialize, Serialize};

use super::decision::{NewRoot, Phase, Settings, Trigger};
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::snapshot::{Snapshot, StoredRotation};

/// Content of `root-rotation.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    pub phase: Phase,
    /// When the phase began. With `waits_since`, it is when the wait ends, so that a rollback to a release that does not
    /// wait cuts off no pod.
    pub since: i64,
    pub root: CertificateId,
    /// The old anchors, which are removed at the end.
    pub retiring: Vec<CertificateId>,
    /// SHA-256 of the anchors and the chain in this phase.
    pub bundle: String,
    /// Until when certificates of the old issuer may be in use.
    pub leaves_until: i64,
    /// The last second of the old CA.
    pub old_until: i64,
    /// Release 1.19.0 does not store it.
    pub trigger: Option<Trigger>,
    /// The new chain does not lead to the old anchor, which the user has accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unbridged: bool,
    /// The new root was among the anchors before, so it stays if the rotation is cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_trusted: bool,
    /// When a root was announced that every pod must have before its issuer signs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_since: Option<i64>,
    /// When the phase Sign gives way to the next move, because nobody renews its issuer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gives_way_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub course: Option<Course>,
}

/// The moves that differ from the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Course {
    /// From an external root to one of sentry.
    Leaving,
    /// Back to the root that the rotation before was to retire.
    Return,
}

impl State {
    /// Without a stored trigger, a rotation counts as automatic if it could have been.
    pub fn is_automatic(&self, settings: Settings) -> bool {
        self.trigger.map_or(self.old_until - self.since <= settings.before, |trigger| trigger == Trigger::Expiry)
    }

    /// When the announced root has reached everybody who reads the published anchors.
    pub fn settled_at(&self, settle: i64) -> i64 {
        self.waits_since.unwrap_or(self.since) + settle
    }

    /// The last second at which pods with only the old anchor accept new certificates.
    pub fn served_until(&self, settings: Settings) -> i64 {
        let waits = self.waits_since.is_some() && !settings.allows_outage;
        match self.phase {
            Phase::Announce if self.is_unbridged && !waits => self.settled_at(settings.settle),
            Phase::Announce | Phase::Sign => self.latest_end(),
        }
    }

    /// The same without a user's permission to end a wait.
    pub fn latest_end(&self) -> i64 {
        if self.is_unbridged { self.since } else { self.gives_way_at.unwrap_or(i64::MAX).min(self.old_until) }
    }

    pub fn new_root(&self, settle: i64) -> NewRoot {
        let published = match self.phase {
            Phase::Announce => self.waits_since.map(|since| since + settle),
            // The new root had reached everybody before this phase began.
            Phase::Sign => Some(self.since),
        };
        NewRoot { id: self.root, published }
    }

    /// `None` if the state is invalid or belongs to another bundle.
    pub fn of(snapshot: &Snapshot) -> Option<Self> {
        let state: Self = serde_json::from_slice(&snapshot.rotation.state).ok()?;
        (state.bundle == bundle_digest(snapshot)).then_some(state)
    }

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

/// The anchors that earlier rotations have kept, as opposed to those that a user has added.
pub fn former_roots(snapshot: &Snapshot) -> Vec<CertificateId> {
    let listed: Vec<CertificateId> = serde_json::from_slice(&snapshot.rotation.former_roots).unwrap_or_default();
    CertificateId::all_of(&snapshot.anchors).into_iter().filter(|anchor| listed.contains(anchor)).collect()
}

/// Ends a rotation, and notes that these anchors stay until the command `retire`.
pub fn ended_keeping(snapshot: &Snapshot, roots: &[CertificateId]) -> Snapshot {
    let mut next = without_rotation(snapshot);
    let former = [&former_roots(snapshot), roots].concat();
    next.rotation.former_roots = serde_json::to_vec(&former).expect("numbers serialise");
    next
}

pub fn without_rotation(snapshot: &Snapshot) -> Snapshot {
    let (state, next_chain, next_key) = Default::default();
    let rotation = StoredRotation { state, next_chain, next_key, command: None, ..snapshot.rotation.clone() };
    Snapshot { rotation, ..snapshot.clone() }
}

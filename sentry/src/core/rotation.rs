//! Replaces the root without restarts. Decides the next write from what is stored, the time, and the trust anchors of
//! the pods.
//!
//! | phase | anchors | signs | ends when |
//! |---|---|---|---|
//! | none | old | old issuer | a command is given, or the CA ends soon |
//! | announce | new, old | old issuer | both anchors have reached all replicas and services |
//! | sign | new, old | new issuer; its chain also leads to the old anchor | the old CA has ended; if a command began the rotation, already when all certificates of the old issuer have ended and no pod has only the old anchor |
//!
//! A rotation that nobody asked for takes nothing away. Another cluster or a proxy may have a copy of the old anchor, and
//! daprd verifies the history of a signed workflow against its anchors for as long as it is stored. So the old anchor
//! stays as a former root, which only the command `retire` removes.
//!
//! Workloads that have only the old anchor can verify every leaf until the last step: the chain continues from the new
//! issuer through the new root, signed by the old issuer, to the old anchor. Each step is one conditional write of the
//! Secret. So a crash leaves either the old or the new phase, and if two replicas write, one fails. The state contains
//! a digest of its bundle: if somebody else replaces the bundle, the rotation ends and the new bundle stays. Upstream's
//! sentry ignores the state and accepts the bundle of every phase.

use serde::{Deserialize, Serialize};

use super::bundle::X509Bundle;
use super::certificate_id::{CertificateId, pem_without};
use super::snapshot::{Snapshot, StoredRotation};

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

/// Content of `root-rotation.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    phase: Phase,
    /// When the phase began.
    since: i64,
    root: CertificateId,
    /// The old anchors, which are removed at the end.
    retiring: Vec<CertificateId>,
    /// SHA-256 of the anchors and the chain in this phase.
    bundle: String,
    /// Until when certificates of the old issuer may be in use.
    leaves_until: i64,
    /// The last second of the old CA.
    old_until: i64,
    /// Release 1.19.0 does not store it.
    trigger: Option<Trigger>,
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
    /// A user removed the roots that earlier rotations had kept.
    FormerRetired,
    /// A user cancelled the rotation before the new issuer signed.
    Cancelled,
    /// Somebody else changed the bundle or the state, which ended the rotation.
    Abandoned,
    /// A command was refused.
    Refused(&'static str),
}

/// The next action of a rotation.
#[derive(Debug, PartialEq)]
pub enum Step {
    Stay,
    /// Create a successor and store the result of [`announce`].
    Begin(Trigger),
    /// Store this snapshot.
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
    pub now: i64,
    /// Whether an app may sign the histories of its workflows.
    pub has_signed_histories: bool,
}

/// How long before the end of the old CA pods with only its anchor are reported.
const WARN_SECS: i64 = 14 * 24 * 3600;
/// A short-lived CA is replaced when this fraction of its lifetime remains.
const LIFE_PART: i64 = 3;

impl Plan {
    fn without_rotation(step: Step) -> Self {
        let old_anchor_pods = PodCount::Known(0);
        Self { phase: None, root: None, old_anchor_pods, blocked: None, needed_until: None, breaks_at: None, step }
    }
}

/// Returns the state and the next action. `count` returns how many pods do not trust a root.
pub fn plan(view: View<'_>, count: impl Fn(NewRoot) -> PodCount) -> Plan {
    if view.snapshot.rotation.state.is_empty() {
        return plan_start(view);
    }
    let Some(state) = State::of(view.snapshot) else {
        return Plan::without_rotation(Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned));
    };
    let root = state.new_root();
    let old_anchor_pods = count(root);
    let step = match state.phase {
        Phase::Announce => step_of_announce(view, &state),
        Phase::Sign => step_of_sign(view, &state, old_anchor_pods),
    };
    let needed_until = (old_anchor_pods != PodCount::Known(0)).then_some(state.old_until);
    Plan {
        phase: Some(state.phase),
        root: Some(root),
        old_anchor_pods,
        needed_until,
        breaks_at: needed_until.filter(|end| end - view.now <= WARN_SECS),
        ..Plan::without_rotation(step)
    }
}

fn plan_start(view: View<'_>) -> Plan {
    let bundle = view.bundle;
    let life = bundle.issuer_not_after() - bundle.issuer_not_before();
    let is_near =
        view.settings.before > 0 && bundle.chain_not_after() - view.now <= view.settings.before.min(life / LIFE_PART);
    let has_room = bundle.has_room_for_successor();
    let (step, blocked) = match view.snapshot.rotation.command.as_deref() {
        Some("start") if has_room => (Step::Begin(Trigger::Command), None),
        Some("start") => (refuse(view, "a path length leaves no room below the issuer"), None),
        Some("cancel") => (refuse(view, "no rotation is in progress"), None),
        Some("retire") => (retire_former_roots(view), None),
        Some(_) => (refuse(view, "allowed are start, cancel and retire"), None),
        None if !is_near => (Step::Stay, None),
        None if !has_room => (Step::Stay, Some(Blocked::PathLength)),
        None if view.snapshot.managed_by_others || !bundle.is_made_by_sentry() => (Step::Stay, Some(Blocked::UserCa)),
        None => (Step::Begin(Trigger::Expiry), None),
    };
    Plan { blocked, ..Plan::without_rotation(step) }
}

fn refuse(view: View<'_>, why: &'static str) -> Step {
    let mut next = view.snapshot.clone();
    next.rotation.command = None;
    Step::Write(Box::new(next), Change::Refused(why))
}

fn retire_former_roots(view: View<'_>) -> Step {
    let (mut former, in_use) = (former_roots(view.snapshot), view.bundle.anchors_of_chain());
    // Somebody may have restored an old CA.
    former.retain(|root| !in_use.contains(root));
    if former.is_empty() {
        return refuse(view, "no rotation is in progress, and none has kept a root");
    }
    let anchors = pem_without(&view.snapshot.anchors, &former);
    let next = Snapshot { anchors, rotation: StoredRotation::default(), ..view.snapshot.clone() };
    Step::Write(Box::new(next), Change::FormerRetired)
}

/// The anchors that earlier rotations have kept, as opposed to those that a user has added.
fn former_roots(snapshot: &Snapshot) -> Vec<CertificateId> {
    let listed: Vec<CertificateId> = serde_json::from_slice(&snapshot.rotation.former_roots).unwrap_or_default();
    CertificateId::all_of(&snapshot.anchors).into_iter().filter(|anchor| listed.contains(anchor)).collect()
}

fn step_of_announce(view: View<'_>, state: &State) -> Step {
    match view.snapshot.rotation.command.as_deref() {
        Some("cancel") => {
            let mut next = without_rotation(view.snapshot);
            next.anchors = pem_without(&next.anchors, &[state.root]);
            return Step::Write(Box::new(next), Change::Cancelled);
        }
        Some("start") => return refuse(view, "a rotation is in progress"),
        Some("retire") => return refuse(view, "the new issuer does not sign yet"),
        Some(_) => return refuse(view, "allowed are start, cancel and retire"),
        None => {}
    }
    let has_settled = view.now >= state.since + view.settings.settle;
    let ends_first = state.old_until - view.now <= view.settings.settle;
    if !has_settled && !ends_first {
        return Step::Stay;
    }
    let mut next = without_rotation(view.snapshot);
    next.chain.clone_from(&view.snapshot.rotation.next_chain);
    next.key.clone_from(&view.snapshot.rotation.next_key);
    if X509Bundle::load(next.x509(), view.now).is_err() {
        return Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned);
    }
    let leaves_until = (view.now + view.settings.ttl + view.settings.settle).min(state.old_until);
    State { phase: Phase::Sign, since: view.now, leaves_until, ..state.clone() }.put(&mut next);
    Step::Write(Box::new(next), Change::Signing)
}

fn step_of_sign(view: View<'_>, state: &State, old_anchor_pods: PodCount) -> Step {
    let command = view.snapshot.rotation.command.as_deref();
    match command {
        None | Some("retire") => {}
        Some("start") => return refuse(view, "a rotation is in progress; the command retire ends it"),
        Some("cancel") => return refuse(view, "the new issuer signs already"),
        Some(_) => return refuse(view, "allowed are start, cancel and retire"),
    }
    let leaves_are_gone = view.now > state.leaves_until;
    let is_done = leaves_are_gone && old_anchor_pods == PodCount::Known(0);
    let is_automatic = state.is_automatic(view.settings);
    if (is_automatic || !is_done) && command.is_none() && view.now <= state.old_until {
        return Step::Stay;
    }
    let mut next = without_rotation(view.snapshot);
    let change = if command.is_none() && (is_automatic || view.has_signed_histories) {
        let former = [former_roots(&next), state.retiring.clone()].concat();
        next.rotation.former_roots = serde_json::to_vec(&former).expect("numbers serialise");
        Change::Kept { left: old_anchor_pods }
    } else {
        next.anchors = pem_without(&next.anchors, &state.retiring);
        Change::Retired { left: old_anchor_pods, forced: !is_done }
    };
    // The new issuer comes first. All other certificates only led to the old anchor.
    let to_old_anchor: Vec<CertificateId> = CertificateId::all_of(&next.chain).iter().skip(1).copied().collect();
    next.chain = pem_without(&next.chain, &to_old_anchor);
    if X509Bundle::load(next.x509(), view.now).is_err() {
        return Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned);
    }
    Step::Write(Box::new(next), change)
}

/// A new CA whose root is also signed by the old issuer.
#[derive(Clone)]
pub struct Successor {
    pub root: Vec<u8>,
    /// The new issuer, the new root signed by the old issuer, and the old issuer's chain.
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
}

/// The snapshot that starts a rotation to `successor`.
pub fn announce(view: View<'_>, successor: &Successor, trigger: Trigger) -> Snapshot {
    let mut next = without_rotation(view.snapshot);
    next.anchors = [successor.root.as_slice(), view.bundle.anchors_pem().as_bytes()].concat();
    next.rotation.next_chain.clone_from(&successor.chain);
    next.rotation.next_key.clone_from(&successor.key);
    let state = State {
        phase: Phase::Announce,
        since: view.now,
        root: CertificateId::all_of(&successor.root).first().copied().unwrap_or_default(),
        retiring: view.bundle.anchors_of_chain(),
        bundle: String::new(),
        leaves_until: view.bundle.chain_not_after(),
        old_until: view.bundle.chain_not_after(),
        trigger: Some(trigger),
    };
    state.put(&mut next);
    next
}

impl State {
    /// Without a stored trigger, a rotation counts as automatic if it could have been.
    fn is_automatic(&self, settings: Settings) -> bool {
        self.trigger.map_or(self.old_until - self.since <= settings.before, |trigger| trigger == Trigger::Expiry)
    }

    fn new_root(&self) -> NewRoot {
        let published = match self.phase {
            Phase::Announce => None,
            // The new root had reached everybody before this phase began.
            Phase::Sign => Some(self.since),
        };
        NewRoot { id: self.root, published }
    }

    /// `None` if the state is invalid or belongs to another bundle.
    fn of(snapshot: &Snapshot) -> Option<Self> {
        let state: Self = serde_json::from_slice(&snapshot.rotation.state).ok()?;
        (state.bundle == bundle_digest(snapshot)).then_some(state)
    }

    fn put(mut self, snapshot: &mut Snapshot) {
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

fn without_rotation(snapshot: &Snapshot) -> Snapshot {
    let former_roots = snapshot.rotation.former_roots.clone();
    Snapshot { rotation: StoredRotation { former_roots, ..StoredRotation::default() }, ..snapshot.clone() }
}

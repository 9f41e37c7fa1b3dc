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
//! A move to or from an external authority is a rotation that counts as begun by a command.
//!
//! Workloads that have only the old anchor can verify every leaf until the last step: the chain continues from the new
//! issuer through the new root, signed by the old issuer, to the old anchor. Each step is one conditional write of the
//! Secret. So a crash leaves either the old or the new phase, and if two replicas write, one fails. The state contains
//! a digest of its bundle: if somebody else replaces the bundle, the rotation ends and the new bundle stays. Upstream's
//! sentry ignores the state and accepts the bundle of every phase.

use serde::{Deserialize, Serialize};

use super::bundle::{StoredX509, X509Bundle};
use super::bundle_error::BundlePart;
use super::ca_certificate::CaCertificate;
use super::certificate_id::{CertificateId, pem_without};
use super::issuer_record::IssuerRecord;
use super::snapshot::{Snapshot, StoredRotation};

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
    /// The new chain does not lead to the old anchor, which the user has accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_unbridged: bool,
    /// The new root was among the anchors before, so it stays if the rotation is cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    was_trusted: bool,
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
    /// Whether the move back from such an authority may cut off the sidecars that have only its root.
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

/// Why a CA that ends soon, or that is not renewed any more, is not replaced.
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
    /// The same, and pods with only the old root do not accept its certificates.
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

impl View<'_> {
    /// The user's command, unless it is for the external authority.
    pub fn command(&self) -> Option<&str> {
        self.snapshot.rotation.command.as_deref().filter(|command| !self.settings.is_external || *command != RENEW)
    }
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
    let needed_until = (old_anchor_pods != PodCount::Known(0)).then_some(state.served_until(view.settings.settle));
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
    let renewal = IssuerRecord::renewal_in(view.snapshot);
    let (step, blocked) = match view.command() {
        Some("start") if view.settings.is_external => {
            (refuse(view, "the root is that of an external authority; the command renew replaces the issuer"), None)
        }
        Some("start") if has_room => (Step::Begin(Trigger::Command), None),
        Some("start") => (refuse(view, "a path length leaves no room below the issuer"), None),
        Some("cancel") => (refuse(view, "no rotation is in progress"), None),
        Some("retire") => (retire_former_roots(view), None),
        Some(_) => (refuse(view, "allowed are start, cancel and retire"), None),
        // During a rollout, another replica may have got the issuer with newer settings.
        None if renewal
            .is_some_and(|it| view.settings.is_external || view.now < it.obtained + view.settings.settle) =>
        {
            (Step::Stay, None)
        }
        None if renewal.is_some() && (has_room || view.settings.allows_outage) => (Step::Begin(Trigger::Move), None),
        None if renewal.is_some() => (Step::Stay, Some(Blocked::PathLength)),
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
    let mut next = Snapshot { anchors, ..without_rotation(view.snapshot) };
    next.rotation.former_roots.clear();
    Step::Write(Box::new(next), Change::FormerRetired)
}

/// The anchors that earlier rotations have kept, as opposed to those that a user has added.
fn former_roots(snapshot: &Snapshot) -> Vec<CertificateId> {
    let listed: Vec<CertificateId> = serde_json::from_slice(&snapshot.rotation.former_roots).unwrap_or_default();
    CertificateId::all_of(&snapshot.anchors).into_iter().filter(|anchor| listed.contains(anchor)).collect()
}

fn step_of_announce(view: View<'_>, state: &State) -> Step {
    match view.command() {
        Some("cancel") => {
            let mut next = without_rotation(view.snapshot);
            if !state.was_trusted {
                next.anchors = pem_without(&next.anchors, &[state.root]);
            }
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
    Step::Write(Box::new(next), if state.is_unbridged { Change::SigningUnbridged } else { Change::Signing })
}

fn step_of_sign(view: View<'_>, state: &State, old_anchor_pods: PodCount) -> Step {
    let command = view.command();
    match command {
        None | Some("retire") => {}
        Some("start") => return refuse(view, "a rotation is in progress; the command retire ends it"),
        Some("cancel") => return refuse(view, "the new issuer signs already"),
        Some(_) => return refuse(view, "allowed are start, cancel and retire"),
    }
    let leaves_are_gone = view.now > state.leaves_until;
    let is_done = leaves_are_gone && old_anchor_pods == PodCount::Known(0);
    let is_automatic = state.is_automatic(view.settings);
    // A move to an external authority waits for the end of this rotation.
    let waits_for_expiry = is_automatic && !view.settings.is_external;
    if (waits_for_expiry || !is_done) && command.is_none() && view.now <= state.old_until {
        return Step::Stay;
    }
    let mut next = without_rotation(view.snapshot);
    let change = if command.is_none() && (is_automatic || view.has_signed_histories) {
        next = ended_keeping(&next, &state.retiring);
        Change::Kept { left: old_anchor_pods }
    } else {
        next.anchors = pem_without(&next.anchors, &state.retiring);
        Change::Retired { left: old_anchor_pods, forced: !is_done }
    };
    next.chain = view.bundle.lineage().own_pem().into_bytes();
    if X509Bundle::load(next.x509(), view.now).is_err() {
        return Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned);
    }
    Step::Write(Box::new(next), change)
}

/// A new CA. Unless the user accepts an outage, its root is also signed by the old issuer.
#[derive(Clone)]
pub struct Successor {
    pub root: Vec<u8>,
    /// The new issuer and its intermediates, the new root signed by the old issuer, and the old issuer's chain.
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
}

impl From<StoredX509> for Successor {
    /// Without a bridge to the old root.
    fn from(stored: StoredX509) -> Self {
        Self { root: stored.anchors, chain: stored.chain, key: stored.key }
    }
}

/// The snapshot that starts a rotation from `old`, which is the bundle of `snapshot`, to `successor`.
pub fn announce(snapshot: &Snapshot, old: &X509Bundle, successor: &Successor, trigger: Trigger, now: i64) -> Snapshot {
    let root = CertificateId::all_of(&successor.root).first().copied().unwrap_or_default();
    let mut next = without_rotation(snapshot);
    next.anchors = with_root(&snapshot.anchors, &successor.root);
    next.rotation.next_chain.clone_from(&successor.chain);
    next.rotation.next_key.clone_from(&successor.key);
    let state = State {
        phase: Phase::Announce,
        since: now,
        root,
        retiring: old.anchors_of_chain(),
        bundle: String::new(),
        leaves_until: old.chain_not_after(),
        old_until: old.chain_not_after(),
        trigger: Some(trigger),
        is_unbridged: !CertificateId::all_of(&successor.chain).contains(&old.issuer_id()),
        was_trusted: CertificateId::all_of(&snapshot.anchors).contains(&root),
    };
    state.put(&mut next);
    next
}

/// The anchors with `root` as the first, whose end `dapr mtls expiry` prints.
pub fn with_root(anchors: &[u8], root: &[u8]) -> Vec<u8> {
    let anchors = CaCertificate::read_all(anchors, BundlePart::Anchors).unwrap_or_default();
    let anchors: String = anchors.iter().map(CaCertificate::pem).collect();
    [root, &pem_without(anchors.as_bytes(), &CertificateId::all_of(root))].concat()
}

/// `None` if no rotation is in progress.
pub fn phase(snapshot: &Snapshot) -> Option<Phase> {
    State::of(snapshot).map(|state| state.phase)
}

/// The last second at which pods with only the old anchor accept new certificates. `None` except in the phase Sign,
/// because until then the new root may not have reached every injector, and may be withdrawn.
pub fn old_root_end(snapshot: &Snapshot) -> Option<i64> {
    State::of(snapshot).filter(|state| state.phase == Phase::Sign).map(|state| state.served_until(0))
}

/// Lets the rotation of `before` go on with `renewed`, which has another issuer below the same root. A successor that
/// was only announced is given up, because the issuer that bridged to it is gone.
pub fn carried_over(before: &Snapshot, renewed: Snapshot) -> Snapshot {
    let mut next = without_rotation(&renewed);
    next.rotation.command = renewed.rotation.command;
    if let Some(state) = State::of(before).filter(|state| state.phase == Phase::Sign) {
        state.put(&mut next);
    }
    next
}

/// Ends a rotation, and notes that these anchors stay until the command `retire`.
pub fn ended_keeping(snapshot: &Snapshot, roots: &[CertificateId]) -> Snapshot {
    let mut next = without_rotation(snapshot);
    let former = [&former_roots(snapshot), roots].concat();
    next.rotation.former_roots = serde_json::to_vec(&former).expect("numbers serialise");
    next
}

impl State {
    /// Without a stored trigger, a rotation counts as automatic if it could have been.
    fn is_automatic(&self, settings: Settings) -> bool {
        self.trigger.map_or(self.old_until - self.since <= settings.before, |trigger| trigger == Trigger::Expiry)
    }

    /// The last second at which pods with only the old anchor accept new certificates.
    fn served_until(&self, settle: i64) -> i64 {
        match self.phase {
            Phase::Announce if self.is_unbridged => self.since + settle,
            Phase::Sign if self.is_unbridged => self.since,
            Phase::Announce | Phase::Sign => self.old_until,
        }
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
    let (state, next_chain, next_key) = Default::default();
    let rotation = StoredRotation { state, next_chain, next_key, command: None, ..snapshot.rotation.clone() };
    Snapshot { rotation, ..snapshot.clone() }
}

//! The state machine that replaces the root certificate while applications keep running. It decides the next write from
//! the stored state, the time, and the trust anchors that the pods have.
//!
//! A rotation begins on the user's command, when the configuration asks for another root, or when a CA that sentry
//! created expires soon (`Blocked` has the exceptions). In the phase *Announce*, the new root is published beside the
//! old one while the old issuer still signs. This lasts until the new root has had time to reach all replicas and
//! services. In the phase *Sign*, the new issuer signs. This normally lasts until the old CA expires or the user gives
//! the command `retire`. A rotation that the user began also ends once the old issuer's leaves have expired and all
//! pods trust the new root.
//!
//! A *bridge* is a cross-signed certificate for the new root, signed by the old issuer, through which pods that trust
//! only the old root accept the new issuer. Without one, Announce also waits until all pods trust the new root, unless
//! the user allows an outage or the old CA is about to expire. A *move* is a CA migration, that is a rotation to or
//! from an external authority's root, and counts as begun by the user; see also [`moves`].
//!
//! The arrows of this diagram are named after the [`Change`] that a step reports:
//!
//! ```text
//!                  Announced                 Signing, SigningUnbridged
//! ┌─────────────┐ ───────────► ┌──────────┐ ───────────────────────────► ┌──────┐ ──┐ GivesWayAt, Resumed,
//! │ no rotation │              │ Announce │                              │ Sign │   │ or a return to the
//! └─────────────┘ ◄─────────── └──────────┘                              └──────┘ ◄─┘ old root
//!        ▲         Cancelled, TakenBack, Abandoned                           │
//!        └───────────────────────────────────────────────────────────────────┘
//!          Retired: the old root is removed. Kept, GaveWay: it stays among the anchors. Abandoned.
//! ```

mod decision;
pub mod held_roots;
pub mod moves;
pub mod removed_roots;
mod state;

pub use decision::{Blocked, Change, NewRoot, Phase, Plan, PodCount, RENEW, Settings, Step, Trigger, View};
pub use state::ended_keeping;

use super::authority::issuer_record::IssuerRecord;
use super::bundle::ca_certificate::CaCertificate;
use super::bundle::certificate_id::{CertificateId, pem_without};
use super::bundle::error::BundlePart;
use super::bundle::snapshot::Snapshot;
use super::bundle::{StoredX509, X509Bundle};
use state::{Course, State, former_roots, without_rotation};

/// Warnings about pods that trust only the old root begin this many seconds before those pods stop working.
const WARN_SECS: i64 = 14 * 24 * 3600;
/// An automatic rotation begins no earlier than in the last `1 / LIFE_PART` of the issuer's lifetime. This matters for
/// short-lived CAs.
const LIFE_PART: i64 = 3;
/// A rotation without a bridge stops waiting for pods this many seconds before the old issuer expires, in case sentry
/// is down at that moment. The margin is at most a tenth of the issuer's remaining time.
const LAST_SECS: i64 = 24 * 3600;

impl Plan {
    fn without_rotation(step: Step) -> Self {
        let old_anchor_pods = PodCount::Known(0);
        Self { phase: None, root: None, old_anchor_pods, blocked: None, needed_until: None, breaks_at: None, step }
    }
}

/// Returns the state of the rotation and its next step. `count` returns how many pods do not trust the new root.
///
/// Each step is one conditional write of the Secret. So a crash leaves either the old or the new phase, and if two
/// replicas write, one fails. The stored state contains a digest of its bundle: if somebody else replaces the bundle,
/// the rotation ends and their bundle stays. Upstream's sentry ignores the state, and accepts the bundle of every
/// phase.
pub fn plan(view: View<'_>, count: impl Fn(NewRoot) -> PodCount) -> Plan {
    if view.snapshot.rotation.state.is_empty() {
        return plan_start(view);
    }
    let Some(state) = State::of(view.snapshot) else {
        return Plan::without_rotation(Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned));
    };
    let root = state.new_root(view.settings.settle);
    let old_anchor_pods = count(root);
    let step = match state.phase {
        Phase::Announce => step_of_announce(view, &state, old_anchor_pods),
        Phase::Sign => step_of_sign(view, &state, old_anchor_pods),
    };
    let needed_until = (old_anchor_pods != PodCount::Known(0)).then_some(state.served_until(view.settings));
    Plan {
        phase: Some(state.phase),
        root: Some(root),
        old_anchor_pods,
        needed_until,
        breaks_at: needed_until.filter(|end| end - view.now <= WARN_SECS),
        ..Plan::without_rotation(step)
    }
}

/// The plan while no rotation is in progress: handles the user's command, or decides whether to begin a rotation.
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
        Some("start") => (refuse(view, "the CA's path length constraint does not allow a rotation"), None),
        Some("cancel") => (refuse(view, "no rotation is in progress"), None),
        Some("retire") => (retire_former_roots(view), None),
        Some(_) => (refuse(view, "allowed are start, cancel and retire"), None),
        // The issuer is from an external authority. Even if this replica has no authority configured, it waits for
        // `settle` before it migrates to a self-signed root: during a rollout, a replica with newer settings may have
        // obtained that issuer.
        None if renewal
            .is_some_and(|it| view.settings.is_external || view.now < it.obtained + view.settings.settle) =>
        {
            (Step::Stay, None)
        }
        None if renewal.is_some() => (Step::Begin(Trigger::Move), None),
        None if !is_near => (Step::Stay, None),
        None if !has_room => (Step::Stay, Some(Blocked::PathLength)),
        None if view.snapshot.managed_by_others || !bundle.is_made_by_sentry() => (Step::Stay, Some(Blocked::UserCa)),
        None => (Step::Begin(Trigger::Expiry), None),
    };
    Plan { blocked, ..Plan::without_rotation(step) }
}

/// The step that rejects the user's command and removes it from the store.
fn refuse(view: View<'_>, why: &'static str) -> Step {
    let mut next = view.snapshot.clone();
    next.rotation.command = None;
    Step::Write(Box::new(next), Change::Refused(why))
}

/// Handles the command `retire` outside a rotation: removes the old roots that finished rotations have kept.
fn retire_former_roots(view: View<'_>) -> Step {
    let (mut former, in_use) = (former_roots(view.snapshot), view.bundle.anchors_of_chain());
    // Keep a former root that is in use again, because somebody has restored an old CA.
    former.retain(|root| !in_use.contains(root));
    if former.is_empty() && removed_roots::are_all_retired(view.snapshot) {
        return refuse(view, "no rotation is in progress, and none has kept a root");
    }
    let mut next = without_rotation(view.snapshot);
    removed_roots::retire(&mut next, &former);
    next.rotation.former_roots.clear();
    Step::Write(Box::new(next), Change::FormerRetired)
}

/// Aborts a rotation in the phase Announce, and removes the new root unless it was a trust anchor before.
fn withdraw(view: View<'_>, state: &State, change: Change) -> Step {
    let mut next = without_rotation(view.snapshot);
    if !state.was_trusted {
        next.anchors = pem_without(&next.anchors, &[state.root]);
    }
    Step::Write(Box::new(next), change)
}

fn step_of_announce(view: View<'_>, state: &State, old_anchor_pods: PodCount) -> Step {
    match view.command() {
        Some("cancel") => return withdraw(view, state, Change::Cancelled),
        Some("start") => return refuse(view, "a rotation is in progress"),
        Some("retire") => return refuse(view, "the new issuer does not sign yet"),
        Some(_) => return refuse(view, "allowed are start, cancel and retire"),
        None => {}
    }
    let ends_first = state.old_until - view.now <= view.settings.settle;
    if !ends_first {
        if view.now < state.settled_at(view.settings.settle) {
            return Step::Stay;
        }
        if moves::is_taken_back(view, state) {
            return withdraw(view, state, Change::TakenBack);
        }
        let lacks_pods = old_anchor_pods != PodCount::Known(0) && view.now < state.served_until(view.settings);
        // The next issuer is overdue for renewal and expires before the present one, because its authority has failed
        // during the wait. Switching to it would shorten the CA's life.
        let is_stale =
            moves::announced_renewal(view.snapshot).is_some_and(|it| it.due < view.now && it.end < state.old_until);
        if state.waits_since.is_some() && (lacks_pods || is_stale) {
            return Step::Stay;
        }
    }
    let mut next = without_rotation(view.snapshot);
    next.chain.clone_from(&view.snapshot.rotation.next_chain);
    next.key.clone_from(&view.snapshot.rotation.next_key);
    if X509Bundle::load(next.x509(), view.now).is_err() {
        return Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned);
    }
    let leaves_until = (view.now + view.settings.ttl + view.settings.settle).min(state.old_until);
    State { phase: Phase::Sign, since: view.now, leaves_until, waits_since: None, ..state.clone() }.put(&mut next);
    let cuts_off = state.is_unbridged && old_anchor_pods != PodCount::Known(0);
    Step::Write(Box::new(next), if cuts_off { Change::SigningUnbridged } else { Change::Signing })
}

/// Decides whether the phase Sign ends, and whether the old root is then removed.
///
/// The command `retire` ends the phase at once, and removes the old root. Otherwise an automatic rotation removes
/// nothing. It lasts until the old CA expires, because another cluster or a proxy may have a copy of the old root; only
/// a move to an external authority ends it earlier. Afterwards that root stays among the anchors as a *former root*,
/// because daprd verifies a signed workflow's history against its anchors for as long as the workflow is stored. A
/// rotation that the user began also keeps the root if apps may sign histories. Only the command `retire` removes a
/// former root.
fn step_of_sign(view: View<'_>, state: &State, old_anchor_pods: PodCount) -> Step {
    let command = view.command();
    match command {
        None | Some("retire") => {}
        Some("start") => return refuse(view, "a rotation is in progress; the command retire ends it"),
        Some("cancel") => return refuse(view, "the new issuer signs already"),
        Some(_) => return refuse(view, "allowed are start, cancel and retire"),
    }
    let has_returned =
        state.course == Some(Course::Return) && view.now > state.since + view.settings.ttl + view.settings.settle;
    let leaves_are_gone = view.now > state.leaves_until || has_returned;
    let is_done = leaves_are_gone && old_anchor_pods == PodCount::Known(0);
    let is_automatic = state.is_automatic(view.settings);
    // An automatic rotation runs until the old CA expires, unless a move to an external authority is waiting for it.
    let waits_for_expiry = is_automatic && !view.settings.is_external;
    if (waits_for_expiry || !is_done) && command.is_none() && view.now <= state.old_until {
        return moves::step_towards_next(view, state);
    }
    let mut next = without_rotation(view.snapshot);
    let change = if command.is_none() && (is_automatic || view.has_signed_histories) {
        next = ended_keeping(&next, &state.retiring);
        Change::Kept { left: old_anchor_pods }
    } else {
        let take_out = if command.is_some() { removed_roots::retire } else { removed_roots::remove };
        take_out(&mut next, &state.retiring);
        Change::Retired { left: old_anchor_pods, forced: !is_done }
    };
    next.chain = view.bundle.lineage().own_pem().into_bytes();
    if X509Bundle::load(next.x509(), view.now).is_err() {
        return Step::Write(Box::new(without_rotation(view.snapshot)), Change::Abandoned);
    }
    Step::Write(Box::new(next), change)
}

/// The new CA of a rotation, in PEM. If possible, its chain includes a bridge to the old root.
#[derive(Clone)]
pub struct Successor {
    pub root: Vec<u8>,
    /// The new issuer and its intermediates. With a bridge, they are followed by the new root as signed by the old
    /// issuer, and by the old issuer's chain.
    pub chain: Vec<u8>,
    pub key: Vec<u8>,
}

impl From<StoredX509> for Successor {
    /// Takes the new CA as it is, without a bridge to the old root.
    fn from(stored: StoredX509) -> Self {
        Self { root: stored.anchors, chain: stored.chain, key: stored.key }
    }
}

/// Returns the snapshot that begins the phase Announce of a rotation to `successor`. `old` is the bundle of `snapshot`.
/// If the successor is from an external authority, the snapshot's [`IssuerRecord`] must already list it.
pub fn announce(snapshot: &Snapshot, old: &X509Bundle, successor: &Successor, trigger: Trigger, now: i64) -> Snapshot {
    let root = CertificateId::all_of(&successor.root).first().copied().unwrap_or_default();
    let mut next = without_rotation(snapshot);
    next.anchors = with_root(&snapshot.anchors, &successor.root);
    next.rotation.next_chain.clone_from(&successor.chain);
    next.rotation.next_key.clone_from(&successor.key);
    let is_unbridged = !CertificateId::all_of(&successor.chain).contains(&old.issuer_id());
    let end = old.chain_not_after();
    let is_leaving = trigger == Trigger::Move && moves::announced_renewal(&next).is_none();
    let state = State {
        phase: Phase::Announce,
        since: if is_unbridged { end - LAST_SECS.min((end - now) / 10) } else { now },
        root,
        retiring: old.anchors_of_chain(),
        bundle: String::new(),
        leaves_until: end,
        old_until: end,
        trigger: Some(trigger),
        is_unbridged,
        was_trusted: CertificateId::all_of(&snapshot.anchors).contains(&root),
        waits_since: is_unbridged.then_some(now),
        gives_way_at: None,
        course: is_leaving.then_some(Course::Leaving),
    };
    state.put(&mut next);
    next
}

/// Returns the PEM `anchors` with `root` added or moved to the front. The order matters because `dapr mtls expiry`
/// prints the expiry of the first anchor.
pub fn with_root(anchors: &[u8], root: &[u8]) -> Vec<u8> {
    let anchors = CaCertificate::read_all(anchors, BundlePart::Anchors).unwrap_or_default();
    let anchors: String = anchors.iter().map(CaCertificate::pem).collect();
    [root, &pem_without(anchors.as_bytes(), &CertificateId::all_of(root))].concat()
}

/// The phase of the stored rotation; `None` if no rotation is in progress.
pub fn phase(snapshot: &Snapshot) -> Option<Phase> {
    State::of(snapshot).map(|state| state.phase)
}

/// The last second at which pods that trust only the old root accept new certificates, for the annotation by which the
/// operator evicts them.
///
/// `None` without a rotation, and for one that was rolled back to the old root. Also `None` in the phase Announce,
/// unless that phase waits for pods to restart: the new root may not have reached every injector yet, and may still be
/// withdrawn.
pub fn old_root_end(snapshot: &Snapshot) -> Option<i64> {
    // If a rotation was rolled back, every pod has the root that stays, so none needs to restart.
    let state = State::of(snapshot).filter(|state| state.course != Some(Course::Return))?;
    (state.phase == Phase::Sign || state.waits_since.is_some()).then(|| state.latest_end())
}

/// Carries the rotation of `before` over to `renewed`, which has a new issuer below the same root. A rotation in the
/// phase Sign continues. One in the phase Announce is dropped, because the issuer that signed its bridge is gone.
pub fn carried_over(before: &Snapshot, renewed: Snapshot) -> Snapshot {
    let mut next = without_rotation(&renewed);
    next.rotation.command = renewed.rotation.command;
    if let Some(state) = State::of(before).filter(|state| state.phase == Phase::Sign) {
        State { gives_way_at: None, ..state }.put(&mut next);
    }
    next
}

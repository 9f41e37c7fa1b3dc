//! Replaces the root without restarts. Decides the next write from what is stored, the time, and the trust anchors of
//! the pods.
//!
//! | phase | anchors | signs | ends when |
//! |---|---|---|---|
//! | none | old | old issuer | a command is given, or the CA ends soon |
//! | announce | new, old | old issuer | both anchors have reached all replicas and services; without a bridge, also all pods |
//! | sign | new, old | new issuer; its chain also leads to the old anchor | the old CA has ended; if a command began the rotation, already when all certificates of the old issuer have ended and no pod has only the old anchor |
//!
//! A bridge is a cross-signed certificate, by which the new issuer's chain also leads to the old anchor.
//!
//! A rotation that nobody asked for takes nothing away. Another cluster or a proxy may have a copy of the old anchor, and
//! daprd verifies the history of a signed workflow against its anchors for as long as it is stored. So the old anchor
//! stays as a former root, which only the command `retire` removes.
//!
//! A move to or from an external authority is a rotation that counts as begun by a command. [`moves`] decides what
//! happens if the settings change during one.
//!
//! Workloads that have only the old anchor can verify every leaf until the last step: the chain continues from the new
//! issuer through the new root, signed by the old issuer, to the old anchor. Each step is one conditional write of the
//! Secret. So a crash leaves either the old or the new phase, and if two replicas write, one fails. The state contains
//! a digest of its bundle: if somebody else replaces the bundle, the rotation ends and the new bundle stays. Upstream's
//! sentry ignores the state and accepts the bundle of every phase.

mod decision;
pub mod held_roots;
pub mod moves;
pub mod removed_roots;
mod state;

pub use decision::{Blocked, Change, NewRoot, Phase, Plan, PodCount, RENEW, Settings, Step, Trigger, View};
pub use state::ended_keeping;

use super::bundle::ca_certificate::CaCertificate;
use super::bundle::certificate_id::{CertificateId, pem_without};
use super::bundle::error::BundlePart;
use super::bundle::snapshot::Snapshot;
use super::bundle::{StoredX509, X509Bundle};
use super::external::issuer_record::IssuerRecord;
use state::{Course, State, former_roots, without_rotation};

/// How long before the end of the old CA pods with only its anchor are reported.
const WARN_SECS: i64 = 14 * 24 * 3600;
/// A short-lived CA is replaced when this fraction of its lifetime remains.
const LIFE_PART: i64 = 3;
/// A wait for pods ends at most this long before the old issuer, in case sentry is down at that moment.
const LAST_SECS: i64 = 24 * 3600;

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
        None if renewal.is_some() => (Step::Begin(Trigger::Move), None),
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
    if former.is_empty() && removed_roots::are_all_retired(view.snapshot) {
        return refuse(view, "no rotation is in progress, and none has kept a root");
    }
    let mut next = without_rotation(view.snapshot);
    removed_roots::retire(&mut next, &former);
    next.rotation.former_roots.clear();
    Step::Write(Box::new(next), Change::FormerRetired)
}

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
        // The authority has failed during the wait, so its issuer may expire before the present one.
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
    // A move to an external authority waits for the end of this rotation.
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

/// A new CA. If possible, its root is also signed by the old issuer.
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

/// The snapshot that starts a rotation from `old`, which is the bundle of `snapshot`, to `successor`. If that is from an
/// external authority, the snapshot must have its record.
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

/// The last second at which pods with only the old anchor accept new certificates. `None` in a phase Announce that
/// waits for no pods, because the new root may not have reached every injector, and may be withdrawn.
pub fn old_root_end(snapshot: &Snapshot) -> Option<i64> {
    // After a return, no pod needs the root that ends.
    let state = State::of(snapshot).filter(|state| state.course != Some(Course::Return))?;
    (state.phase == Phase::Sign || state.waits_since.is_some()).then(|| state.latest_end())
}

/// Lets the rotation of `before` go on with `renewed`, which has another issuer below the same root. A successor that
/// was only announced is given up, because the issuer that bridged to it is gone.
pub fn carried_over(before: &Snapshot, renewed: Snapshot) -> Snapshot {
    let mut next = without_rotation(&renewed);
    next.rotation.command = renewed.rotation.command;
    if let Some(state) = State::of(before).filter(|state| state.phase == Phase::Sign) {
        State { gives_way_at: None, ..state }.put(&mut next);
    }
    next
}

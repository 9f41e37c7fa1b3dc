//! Decides what happens to a root rotation if the user changes or removes the external authority before it has ended. A
//! rotation to or from the root of an external authority is a CA migration, which the code calls a *move*.
//!
//! In the phase Announce, the old issuer still signs. If the configuration no longer asks for the new root of a move,
//! that root is withdrawn once `--root-rotation-settle` has passed, which lets a rollout of the configuration finish
//! first.
//!
//! In the phase Sign, the new issuer signs. If the old root is an external one that the configuration asks for again,
//! and every pod is sure to trust it still, the rotation is rolled back at once (a *return*). Otherwise, if the new
//! issuer's authority is no longer configured, the rotation *gives way*: it is cut short at a deadline, so that the
//! next move can begin before the issuer expires.

use super::decision::{Change, Phase, Step, Trigger, View};
use super::state::{Course, State, ended_keeping, without_rotation};
use crate::core::authority::issuer_record::{IssuerRecord, Renewal};
use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::error::BundlePart;
use crate::core::bundle::lineage::Lineage;
use crate::core::bundle::snapshot::Snapshot;
use crate::core::rotation::removed_roots;

/// Whether this issuer matches the configuration. With an external authority, it must chain to a root in
/// `--external-trust-anchors`. Without one, it must not have come from an authority.
fn is_wanted(view: View<'_>, lineage: &Lineage) -> bool {
    let is_own = || IssuerRecord::of(view.snapshot).renewal(lineage).is_none();
    view.pinned.map_or_else(is_own, |pinned| pinned.sign(lineage))
}

/// The next issuer of a rotation in the phase Announce, with its root.
fn announced(snapshot: &Snapshot) -> Option<Lineage> {
    Lineage::of(&snapshot.anchors, &snapshot.rotation.next_chain)
}

/// The renewal schedule of the next issuer in the phase Announce; `None` if there is no such issuer from an external
/// authority.
pub fn announced_renewal(snapshot: &Snapshot) -> Option<Renewal> {
    IssuerRecord::of(snapshot).renewal(&announced(snapshot)?)
}

/// The next issuer of a rotation that has no bridge (cross-signed certificate) to the old root, and so waits until
/// every pod trusts the new one. `None` if no rotation is waiting.
pub fn waiting(snapshot: &Snapshot) -> Option<Lineage> {
    State::of(snapshot)?.waits_since.and_then(|_| announced(snapshot))
}

/// Whether the rotation is a move whose announced issuer no longer matches the configuration.
pub(super) fn is_taken_back(view: View<'_>, state: &State) -> bool {
    let is_move = state.course == Some(Course::Leaving) || announced_renewal(view.snapshot).is_some();
    is_move && announced(view.snapshot).is_some_and(|next| !is_wanted(view, &next))
}

/// Whether sentry is moving, or is about to move, from an external root to its own, because no authority is configured
/// any more.
pub fn is_leaving(view: View<'_>) -> bool {
    let has_begun = || State::of(view.snapshot).is_some_and(|state| state.course == Some(Course::Leaving));
    !view.settings.is_external && (IssuerRecord::renewal_in(view.snapshot).is_some() || has_begun())
}

/// The step for a phase Sign that has not reached its normal end.
///
/// If the issuer's authority is no longer configured, nobody renews the issuer, so this sets a deadline halfway to its
/// expiry. The first half is for restarting the pods that trust only the old root, and the second half for the restarts
/// that the next move needs. The deadline is lifted if the authority is configured again.
pub(super) fn step_towards_next(view: View<'_>, state: &State) -> Step {
    let unrenewed = IssuerRecord::renewal_in(view.snapshot).filter(|_| !is_wanted(view, &view.bundle.lineage()));
    let gives_way_at = unrenewed.map(|issuer| state.gives_way_at.unwrap_or(view.now.midpoint(issuer.end)));
    if gives_way_at != state.gives_way_at {
        let mut next = view.snapshot.clone();
        State { gives_way_at, ..state.clone() }.put(&mut next);
        return Step::Write(Box::new(next), gives_way_at.map_or(Change::Resumed, Change::GivesWayAt));
    }
    // If the next move is to another authority, the rotation ends only once that has returned an issuer, so that pods
    // do not lose their connections if that authority never answers.
    let ended = given_way(view.snapshot, view.now).filter(|_| !view.settings.is_external);
    ended.map_or(Step::Stay, |next| Step::Write(Box::new(next), Change::GaveWay))
}

/// The snapshot with the rotation ended, if its deadline `gives_way_at` has passed. The old root stays among the
/// anchors, but the chain no longer leads to it.
pub fn given_way(snapshot: &Snapshot, now: i64) -> Option<Snapshot> {
    let state = State::of(snapshot).filter(|state| state.gives_way_at.is_some_and(|at| at < now))?;
    Some(Snapshot { chain: snapshot.lineage()?.own_pem().into_bytes(), ..ended_keeping(snapshot, &state.retiring) })
}

/// Whether a rotation in the phase Sign can be rolled back to `root`: that must be its old root, and every working pod
/// must still trust it. If the rotation's new root was a trust anchor before, as after an earlier return, some pods may
/// trust only that one, so the answer is no.
pub fn can_return_to(snapshot: &Snapshot, root: &CaCertificate) -> bool {
    let is_new = || snapshot.lineage().is_some_and(|present| !removed_roots::contain(snapshot, present.root()));
    let Some(state) = State::of(snapshot).filter(|state| state.phase == Phase::Sign && !state.was_trusted && is_new())
    else {
        return false;
    };
    let anchors = CaCertificate::read_all(&snapshot.anchors, BundlePart::Anchors).unwrap_or_default();
    let mut retiring = anchors.iter().filter(|anchor| state.retiring.contains(&CertificateId::of(&anchor.der)));
    retiring.any(|anchor| anchor.subject == root.subject && anchor.key == root.key)
}

/// Rolls back a rotation: returns a snapshot in the phase Sign, with `root` as the new root and the root of `left` as
/// the old one. `renewed` already has an issuer below `root`, and `left` is the issuer that it replaces.
pub fn returned(renewed: &Snapshot, root: &CaCertificate, left: &Lineage, now: i64) -> Snapshot {
    let mut next = without_rotation(renewed);
    let state = State {
        phase: Phase::Sign,
        since: now,
        root: CertificateId::of(&root.der),
        retiring: left.root_ids(),
        bundle: String::new(),
        leaves_until: left.end(),
        old_until: left.end(),
        trigger: Some(Trigger::Move),
        is_unbridged: false,
        was_trusted: true,
        waits_since: None,
        gives_way_at: None,
        course: Some(Course::Return),
    };
    state.put(&mut next);
    next
}

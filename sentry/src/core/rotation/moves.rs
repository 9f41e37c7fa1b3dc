//! What becomes of a rotation if the user names another authority, or none, before it has ended.
//!
//! | phase | the settings name | then |
//! |---|---|---|
//! | announce | not the announced root | that root is withdrawn, once a rollout of the settings has had its time |
//! | sign | the old root | its authority signs again at once, because every pod still has that root |
//! | sign | neither root | the rotation gives way to the next one, in time before its issuer expires |

use super::decision::{Change, Phase, Step, Trigger, View};
use super::state::{Course, State, ended_keeping, without_rotation};
use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::certificate_id::CertificateId;
use crate::core::bundle::error::BundlePart;
use crate::core::bundle::lineage::Lineage;
use crate::core::bundle::snapshot::Snapshot;
use crate::core::external::issuer_record::{IssuerRecord, Renewal};
use crate::core::rotation::removed_roots;

/// Whether the settings would keep an issuer like this one.
fn is_wanted(view: View<'_>, lineage: &Lineage) -> bool {
    let is_own = || IssuerRecord::of(view.snapshot).renewal(lineage).is_none();
    view.pinned.map_or_else(is_own, |pinned| pinned.sign(lineage))
}

fn announced(snapshot: &Snapshot) -> Option<Lineage> {
    Lineage::of(&snapshot.anchors, &snapshot.rotation.next_chain)
}

/// The times of an announced issuer from an external authority.
pub fn announced_renewal(snapshot: &Snapshot) -> Option<Renewal> {
    IssuerRecord::of(snapshot).renewal(&announced(snapshot)?)
}

/// The announced issuer of a move that waits until every pod has its root.
pub fn waiting(snapshot: &Snapshot) -> Option<Lineage> {
    State::of(snapshot)?.waits_since.and_then(|_| announced(snapshot))
}

pub(super) fn is_taken_back(view: View<'_>, state: &State) -> bool {
    let is_move = state.course == Some(Course::Leaving) || announced_renewal(view.snapshot).is_some();
    is_move && announced(view.snapshot).is_some_and(|next| !is_wanted(view, &next))
}

/// Whether no authority is named, although the pods are not yet independent of an external root.
pub fn is_leaving(view: View<'_>) -> bool {
    let has_begun = || State::of(view.snapshot).is_some_and(|state| state.course == Some(Course::Leaving));
    !view.settings.is_external && (IssuerRecord::renewal_in(view.snapshot).is_some() || has_begun())
}

/// The step in a phase Sign that would go on. If nobody renews its issuer, half of that issuer's time remains for the pods
/// with only the old root, and half for the restarts that the next move needs.
pub(super) fn step_towards_next(view: View<'_>, state: &State) -> Step {
    let unrenewed = IssuerRecord::renewal_in(view.snapshot).filter(|_| !is_wanted(view, &view.bundle.lineage()));
    let gives_way_at = unrenewed.map(|issuer| state.gives_way_at.unwrap_or(view.now.midpoint(issuer.end)));
    if gives_way_at != state.gives_way_at {
        let mut next = view.snapshot.clone();
        State { gives_way_at, ..state.clone() }.put(&mut next);
        return Step::Write(Box::new(next), gives_way_at.map_or(Change::Resumed, Change::GivesWayAt));
    }
    // For another authority, no pod is given up before that has answered.
    let ended = given_way(view.snapshot, view.now).filter(|_| !view.settings.is_external);
    ended.map_or(Step::Stay, |next| Step::Write(Box::new(next), Change::GaveWay))
}

/// The snapshot without the rotation, if its time to give way has come. The old anchor stays.
pub fn given_way(snapshot: &Snapshot, now: i64) -> Option<Snapshot> {
    let state = State::of(snapshot).filter(|state| state.gives_way_at.is_some_and(|at| at < now))?;
    Some(Snapshot { chain: snapshot.lineage()?.own_pem().into_bytes(), ..ended_keeping(snapshot, &state.retiring) })
}

/// Whether `root` is the one that a rotation in the phase Sign is to retire, and all pods that work have it. They need
/// not if the new root has signed before, as after a return.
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

/// Turns a rotation around. `renewed` has an issuer below `root`, which replaces that of `left`.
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

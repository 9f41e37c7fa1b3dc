//! Decides when sentry asks an external authority for an issuer, and what it stores of the answer.
//!
//! | stored | the answer |
//! |---|---|
//! | nothing | becomes the first bundle |
//! | an issuer below the same root | replaces the issuer, also an expired one; a root rotation goes on |
//! | an issuer below another root | begins a root rotation, which is called a move |
//! | an announced issuer below the same root, which waits for pods | replaces that issuer |
//!
//! A move begins only between rotations, so that replicas with different settings cannot keep undoing each other's work.
//! [`moves`] has the exceptions.

mod answer;
pub mod certificate_request;
pub mod issuer_failure;
pub mod issuer_record;

pub use answer::PinnedRoots;

use super::bundle::X509Bundle;
use super::bundle::error::BundleError;
use super::bundle::lineage::Lineage;
use super::bundle::snapshot::{Snapshot, StoredRotation};
use super::rotation::{self, Phase, RENEW, moves};
use issuer_failure::{Cause, Failure};
use issuer_record::IssuerRecord;

/// Seconds by which the clocks of the replicas and the API server differ even if all is well.
const LEAST_AGE: i64 = 3;

#[derive(Debug)]
pub struct Policy {
    pub roots: PinnedRoots,
    /// Whether a move may cut off the sidecars that have only the old root.
    pub allows_outage: bool,
}

/// Whether the stored bundle needs a new issuer. Fails if it needs a move that cannot begin. An empty or invalid bundle
/// needs none, because [`super::bundle::reconcile`] decides about those.
pub fn needs_issuer(snapshot: &Snapshot, policy: &Policy, now: i64) -> Result<bool, Failure> {
    let Some(lineage) = replaceable(snapshot, now) else { return needs_announced(snapshot, policy, now) };
    if !policy.roots.sign(&lineage) {
        if policy.roots.iter().any(|root| moves::can_return_to(snapshot, root)) {
            return Ok(true);
        }
        return check_move(snapshot, policy, now).map(|()| true);
    }
    let has_pinned_root = lineage.roots().iter().any(|root| policy.roots.iter().any(|pinned| pinned.der == root.der));
    let is_due = IssuerRecord::of(snapshot).renewal(&lineage).is_none_or(|renewal| renewal.due <= now);
    Ok(is_due || is_asked(snapshot) || !has_pinned_root)
}

fn is_asked(snapshot: &Snapshot) -> bool {
    snapshot.rotation.command.as_deref() == Some(RENEW) || !snapshot.rotation.requested_key.is_empty()
}

/// A move may wait for pods for longer than its issuer lasts.
fn needs_announced(snapshot: &Snapshot, policy: &Policy, now: i64) -> Result<bool, Failure> {
    match moves::waiting(snapshot).filter(|announced| policy.roots.sign(announced)) {
        Some(_) if is_asked(snapshot) || moves::announced_renewal(snapshot).is_none_or(|it| it.due <= now) => Ok(true),
        Some(_) if !policy.allows_outage => {
            Err(Failure::unbridgeable("so it waits until every pod has been restarted, and has that root"))
        }
        Some(_) | None => Ok(false),
    }
}

/// The lineage of a valid or expired bundle, unless its successor is announced already.
fn replaceable(snapshot: &Snapshot, now: i64) -> Option<Lineage> {
    let lineage = snapshot.lineage()?;
    match X509Bundle::load(snapshot.x509(), now) {
        Ok(_) if rotation::phase(snapshot) != Some(Phase::Announce) => Some(lineage),
        Err(BundleError::Expired) if lineage.end() < now => Some(lineage),
        _ => None,
    }
}

fn check_move(snapshot: &Snapshot, policy: &Policy, now: i64) -> Result<(), Failure> {
    match X509Bundle::load(snapshot.x509(), now) {
        Ok(_) if rotation::phase(snapshot).is_some() && moves::given_way(snapshot, now).is_none() => Err(Failure::new(
            Cause::RotationInProgress,
            "the move to the new root waits for the end of a root rotation: restart the pods that need the old root",
        )),
        Err(_) if !policy.allows_outage => Err(Failure::unbridgeable("because the issuer has expired")),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The latest NotBefore of an issuer that may sign now, because a peer whose clock is behind would refuse a later one.
/// The wait for that takes at most a tenth of the time that the stored issuer has left.
pub fn valid_since(snapshot: &Snapshot, skew: i64, now: i64) -> i64 {
    let left = snapshot.lineage().map_or(0, |lineage| lineage.end().saturating_sub(now));
    now - skew.min(left / 10).max(LEAST_AGE)
}

/// What to do with a new issuer.
#[derive(Debug)]
pub enum Adoption {
    /// Store this snapshot, in which the new issuer signs.
    Replace(Box<Snapshot>),
    /// The same, below the root that a rotation was to retire.
    Return(Box<Snapshot>),
    /// Store this snapshot, in which the new issuer is the announced one.
    Announced(Box<Snapshot>),
    /// Begin a rotation from this snapshot and its bundle.
    Move(Box<(Snapshot, X509Bundle)>),
    /// The bundle has changed since the request, and must stay as it is.
    Discard,
}

/// `new`: the result of [`PinnedRoots::read_answer`].
pub fn adopt(snapshot: &Snapshot, new: &X509Bundle, policy: &Policy, now: i64) -> Result<Adoption, Failure> {
    let stored = new.stored().clone();
    let mut next = Snapshot { chain: stored.chain, key: stored.key, ..snapshot.clone() };
    if snapshot.is_bare() {
        let first = Snapshot { anchors: stored.anchors, reset: false, rotation: StoredRotation::default(), ..next };
        return Ok(Adoption::Replace(Box::new(first)));
    }
    let Some(old) = replaceable(snapshot, now) else {
        if moves::waiting(snapshot).is_none_or(|announced| !announced.is_below(new.lineage().root())) {
            return Ok(Adoption::Discard);
        }
        let rotation = StoredRotation { next_chain: next.chain, next_key: next.key, ..next.rotation };
        return Ok(Adoption::Announced(Box::new(Snapshot { rotation, ..snapshot.clone() })));
    };
    next.anchors = rotation::with_root(&snapshot.anchors, &stored.anchors);
    if old.is_below(new.lineage().root()) {
        next.chain.extend(old.bridge_pem(now).bytes());
        return Ok(Adoption::Replace(Box::new(rotation::carried_over(snapshot, next))));
    }
    if moves::can_return_to(snapshot, new.lineage().root()) {
        return Ok(Adoption::Return(Box::new(moves::returned(&next, new.lineage().root(), &old, now))));
    }
    check_move(snapshot, policy, now)?;
    let from = moves::given_way(snapshot, now).unwrap_or_else(|| snapshot.clone());
    if let Ok(old) = X509Bundle::load(from.x509(), now) {
        return Ok(Adoption::Move(Box::new((from, old))));
    }
    // Nobody can use the expired issuer any more, so there is nothing to wait for.
    Ok(Adoption::Replace(Box::new(rotation::ended_keeping(&next, &old.root_ids()))))
}

//! Decides when sentry asks an external authority (OpenBao, Vault or cert-manager) for an issuer certificate, and how
//! the new issuer is stored. A *move* is a CA migration: a root rotation to or from an external root.
//!
//! | what is stored | what the new issuer does |
//! |---|---|
//! | nothing | becomes the first bundle |
//! | an issuer below the same root | replaces that issuer, even if it has expired; a rotation in progress continues |
//! | an issuer below another root | begins a move |
//! | the next issuer of a move that waits for pods to restart, below the same root | replaces that next issuer |
//!
//! A move begins only while no rotation is in progress, so that replicas with different settings cannot keep undoing
//! each other's work. [`moves`] has the exceptions. There are also two exceptions to the table: a valid issuer is not
//! replaced while a rotation announces its new root, and an expired issuer below another root is replaced without a
//! move, but only if the user allows an outage.

use super::authority::PinnedRoots;
use super::authority::issuer_failure::{Cause, Failure};
use super::authority::issuer_record::IssuerRecord;
use super::bundle::X509Bundle;
use super::bundle::error::BundleError;
use super::bundle::lineage::Lineage;
use super::bundle::snapshot::{Snapshot, StoredRotation};
use super::rotation::{self, Phase, RENEW, moves};

/// Min age of a new issuer before it signs, in seconds. Even healthy clocks of the replicas and the API server may
/// differ by this much.
const LEAST_AGE: i64 = 3;

/// The user's settings for issuers from an external authority.
#[derive(Debug)]
pub struct Policy {
    /// The *pinned* roots, from `--external-trust-anchors`. A new issuer must chain to one of them.
    pub roots: PinnedRoots,
    /// Whether a move may proceed even if that breaks the connections of sidecars that trust only the old root.
    pub allows_outage: bool,
}

/// Whether to ask the authority for an issuer now. That is the case if a renewal is due or was requested, if the stored
/// issuer did not come from an authority, or if the stored root is not a pinned one. Fails with the reason if a move is
/// needed but has to wait. While a rotation announces its new root, only the next issuer of a move that waits for pods
/// is renewed.
///
/// Returns false for an empty bundle, and for one that is invalid for another reason than its expiry, because
/// [`super::reconcile`] decides about those.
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

/// Whether the user has given the command `renew`, or an earlier request has not yielded an issuer yet.
fn is_asked(snapshot: &Snapshot) -> bool {
    snapshot.rotation.command.as_deref() == Some(RENEW) || !snapshot.rotation.requested_key.is_empty()
}

/// Whether the next issuer of a move, which does not sign yet, needs a renewal. A move may wait for pods to restart for
/// longer than that issuer is valid. While no renewal is due, the wait is reported as a failure, unless the policy
/// allows an outage.
fn needs_announced(snapshot: &Snapshot, policy: &Policy, now: i64) -> Result<bool, Failure> {
    match moves::waiting(snapshot).filter(|announced| policy.roots.sign(announced)) {
        Some(_) if is_asked(snapshot) || moves::announced_renewal(snapshot).is_none_or(|it| it.due <= now) => Ok(true),
        Some(_) if !policy.allows_outage => {
            Err(Failure::unbridgeable("so the move waits until every pod has been restarted and trusts that root"))
        }
        Some(_) | None => Ok(false),
    }
}

/// The stored issuer with its root, if a new issuer may replace it. That holds for an expired bundle, and for a valid
/// one unless a rotation is in the phase Announce.
fn replaceable(snapshot: &Snapshot, now: i64) -> Option<Lineage> {
    let lineage = snapshot.lineage()?;
    match X509Bundle::load(snapshot.x509(), now) {
        Ok(_) if rotation::phase(snapshot) != Some(Phase::Announce) => Some(lineage),
        Err(BundleError::Expired) if lineage.end() < now => Some(lineage),
        _ => None,
    }
}

/// Fails if a move cannot begin now: another rotation is in progress and has not reached a deadline at which it is cut
/// short, or the issuer has expired and the policy allows no outage.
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

/// The latest NotBefore that a new issuer may have in order to sign now, because a peer whose clock is behind would
/// refuse a later one.
///
/// This is normally `now - skew`. If the stored issuer expires soon, the margin shrinks to a tenth of its remaining
/// lifetime, but never below `LEAST_AGE`. With no stored issuer, it is `LEAST_AGE`.
pub fn valid_since(snapshot: &Snapshot, skew: i64, now: i64) -> i64 {
    let left = snapshot.lineage().map_or(0, |lineage| lineage.end().saturating_sub(now));
    now - skew.min(left / 10).max(LEAST_AGE)
}

/// What to do with a new issuer.
#[derive(Debug)]
pub enum Adoption {
    /// Store this snapshot, in which the new issuer signs.
    Replace(Box<Snapshot>),
    /// Store this snapshot, which rolls back the rotation in progress. The new issuer is below the old root, and signs
    /// at once.
    Return(Box<Snapshot>),
    /// Store this snapshot, in which the new issuer replaces the next issuer of a waiting move. It does not sign yet.
    Announced(Box<Snapshot>),
    /// Begin a rotation to the new issuer's root, starting from this snapshot and its old bundle.
    Move(Box<(Snapshot, X509Bundle)>),
    /// The bundle has changed since the request, and must stay as it is.
    Discard,
}

/// Decides how the issuer `new`, which is the result of [`PinnedRoots::read_answer`], goes into the stored bundle.
/// Fails if that needs a move that cannot begin now.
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
    // The old issuer has expired and is of no use to anybody, so switch at once, without a rotation.
    Ok(Adoption::Replace(Box::new(rotation::ended_keeping(&next, &old.root_ids()))))
}

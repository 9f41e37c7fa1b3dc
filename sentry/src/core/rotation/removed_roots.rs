//! `removed-roots.json`: the roots that sentry has taken out of the anchors. A sidecar that had one goes on trusting it
//! until it restarts, which matters if the user has retired that root because a key below it was stolen.

use serde::{Deserialize, Serialize};

use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::certificate_id::{CertificateId, pem_without};
use crate::core::bundle::error::BundlePart;
use crate::core::bundle::snapshot::Snapshot;

/// Older ones are forgotten.
const MOST: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
struct Removed {
    /// See [`CaCertificate::key_digest`]. A sidecar may have another certificate of the same root.
    key: String,
    is_retired: bool,
}

fn keys(snapshot: &Snapshot) -> Vec<String> {
    let anchors = CaCertificate::read_all(&snapshot.anchors, BundlePart::Anchors).unwrap_or_default();
    anchors.iter().map(CaCertificate::key_digest).collect()
}

/// Newest first.
fn stored(snapshot: &Snapshot) -> Vec<Removed> {
    serde_json::from_slice(&snapshot.rotation.removed_roots).unwrap_or_default()
}

/// Without those that are among the anchors again.
fn read(snapshot: &Snapshot) -> Vec<Removed> {
    let trusted = keys(snapshot);
    stored(snapshot).into_iter().filter(|root| !trusted.contains(&root.key)).collect()
}

fn write(snapshot: &mut Snapshot, roots: impl Iterator<Item = Removed>) {
    let roots: Vec<_> = roots.take(MOST).collect();
    snapshot.rotation.removed_roots = serde_json::to_vec(&roots).expect("strings serialise");
}

/// Takes these anchors out, and remembers them.
pub fn remove(snapshot: &mut Snapshot, roots: &[CertificateId]) {
    let (earlier, before) = (read(snapshot), keys(snapshot));
    snapshot.anchors = pem_without(&snapshot.anchors, roots);
    let trusted = keys(snapshot);
    let removed = before.into_iter().filter(|key| !trusted.contains(key));
    write(snapshot, removed.map(|key| Removed { key, is_retired: false }).chain(earlier));
}

/// The same on the user's command. It also counts for the roots whose rotations have ended before the command came.
pub fn retire(snapshot: &mut Snapshot, roots: &[CertificateId]) {
    remove(snapshot, roots);
    let all = read(snapshot);
    write(snapshot, all.into_iter().map(|root| Removed { is_retired: true, ..root }));
}

/// Whether this root was removed once, even if it is among the anchors again.
pub fn contain(snapshot: &Snapshot, root: &CaCertificate) -> bool {
    let key = root.key_digest();
    stored(snapshot).iter().any(|removed| removed.key == key)
}

pub fn are_all_retired(snapshot: &Snapshot) -> bool {
    read(snapshot).iter().all(|root| root.is_retired)
}

/// The digests of the retired roots' keys, separated by commas.
pub fn published(snapshot: &Snapshot) -> Option<String> {
    let retired: Vec<_> = read(snapshot).into_iter().filter(|root| root.is_retired).map(|root| root.key).collect();
    (!retired.is_empty()).then(|| retired.join(","))
}

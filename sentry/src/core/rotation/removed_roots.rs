//! `removed-roots.json`: the roots that sentry has removed from the trust anchors.
//!
//! A running sidecar keeps trusting a removed root until it restarts. That matters if the user has *retired* the root,
//! with the command `retire`, because a key below it was stolen. So the retired roots are published in the ConfigMap,
//! and `kubectl dapr` lists the sidecars that still trust one.

use serde::{Deserialize, Serialize};

use crate::core::bundle::ca_certificate::CaCertificate;
use crate::core::bundle::certificate_id::{CertificateId, pem_without};
use crate::core::bundle::error::BundlePart;
use crate::core::bundle::snapshot::Snapshot;

/// Max number of remembered roots. The oldest ones are dropped.
const MAX_ROOTS: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
struct Removed {
    /// The root's [`CaCertificate::key_digest`]. A root is identified by its key, because a sidecar may have a
    /// different certificate of the same root.
    key: String,
    /// Whether the command `retire` removed this root, or was given after its removal.
    is_retired: bool,
}

/// The key digests of the current trust anchors.
fn keys(snapshot: &Snapshot) -> Vec<String> {
    let anchors = CaCertificate::read_all(&snapshot.anchors, BundlePart::Anchors).unwrap_or_default();
    anchors.iter().map(CaCertificate::key_digest).collect()
}

/// All recorded roots, the most recently removed one first.
fn stored(snapshot: &Snapshot) -> Vec<Removed> {
    serde_json::from_slice(&snapshot.rotation.removed_roots).unwrap_or_default()
}

/// The recorded roots, except those that have become trust anchors again.
fn read(snapshot: &Snapshot) -> Vec<Removed> {
    let trusted = keys(snapshot);
    stored(snapshot).into_iter().filter(|root| !trusted.contains(&root.key)).collect()
}

fn write(snapshot: &mut Snapshot, roots: impl Iterator<Item = Removed>) {
    let roots: Vec<_> = roots.take(MAX_ROOTS).collect();
    snapshot.rotation.removed_roots = serde_json::to_vec(&roots).expect("strings serialise");
}

/// Removes `roots` from the trust anchors, and records them as removed.
pub fn remove(snapshot: &mut Snapshot, roots: &[CertificateId]) {
    let (earlier, before) = (read(snapshot), keys(snapshot));
    snapshot.anchors = pem_without(&snapshot.anchors, roots);
    let trusted = keys(snapshot);
    let removed = before.into_iter().filter(|key| !trusted.contains(key));
    write(snapshot, removed.map(|key| Removed { key, is_retired: false }).chain(earlier));
}

/// Handles the command `retire`: removes `roots` like [`remove`], and marks all recorded roots as retired. That
/// includes those that rotations had removed before the command was given.
pub fn retire(snapshot: &mut Snapshot, roots: &[CertificateId]) {
    remove(snapshot, roots);
    let all = read(snapshot);
    write(snapshot, all.into_iter().map(|root| Removed { is_retired: true, ..root }));
}

/// Whether this root is recorded as removed, even if it is among the anchors again. In that case the record lasts only
/// until the next [`remove`] or [`retire`].
pub fn contain(snapshot: &Snapshot, root: &CaCertificate) -> bool {
    let key = root.key_digest();
    stored(snapshot).iter().any(|removed| removed.key == key)
}

pub fn are_all_retired(snapshot: &Snapshot) -> bool {
    read(snapshot).iter().all(|root| root.is_retired)
}

/// The value of the ConfigMap's annotation `dapr.io/retired-roots`: the key digests of the retired roots, separated by
/// commas. `None` if there are none.
pub fn published(snapshot: &Snapshot) -> Option<String> {
    let retired: Vec<_> = read(snapshot).into_iter().filter(|root| root.is_retired).map(|root| root.key).collect();
    (!retired.is_empty()).then(|| retired.join(","))
}

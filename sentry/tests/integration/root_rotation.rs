//! Root rotations. In every phase, workloads with the old, the new or both anchors can verify each other, until none
//! needs the old one. Chains are verified as in the control plane, by the crate `identity`.

use std::time::Duration;

use identity::{SpiffeId, TrustAnchors};
use rustls_pki_types::{CertificateDer, UnixTime};
use sentry::clock::unix_now;
use sentry::core::bundle::certificate_id::CertificateId;
use sentry::core::bundle::snapshot::{PublicCopy, Snapshot};
use sentry::core::bundle::{StoredX509, X509Bundle};
use sentry::core::issuance::profile::Leaf;
use sentry::core::issuance::validity::{Lifetimes, leaf_validity};
use sentry::core::keys::PrivateKey;
use sentry::core::reconcile::wanted_copy;
use sentry::core::rotation::{
    self, Blocked, Change, NewRoot, Phase, Plan, PodCount, Settings, Step, Trigger, View, plan,
};
use sentry::issuer::sign_leaf;
use sentry::new_ca::{generate_ca, generate_successor};

mod former_roots;
mod phases;
mod simulation;

use crate::support::api::CLUSTER_SENTRY;
use crate::support::{self, Ca, certificates};

const DAY: i64 = 24 * 3600;
const TTL: i64 = 10 * DAY;
const SETTLE: i64 = 600;
/// Allowed error of a clock, in seconds.
const SKEW: i64 = 900;
const SETTINGS: Settings =
    Settings { before: 90 * DAY, settle: SETTLE, ttl: TTL, is_external: false, allows_outage: false };

fn sentry_id() -> SpiffeId {
    SpiffeId::parse(CLUSTER_SENTRY).unwrap()
}

fn lifetimes() -> Lifetimes {
    Lifetimes::try_new(Duration::from_secs(TTL.unsigned_abs()), Duration::from_secs(SKEW.unsigned_abs())).unwrap()
}

fn snapshot(stored: &StoredX509) -> Snapshot {
    Snapshot {
        anchors: stored.anchors.clone(),
        chain: stored.chain.clone(),
        key: stored.key.clone(),
        copy: Some(PublicCopy { anchors: stored.anchors.clone(), ..PublicCopy::default() }),
        ..Snapshot::default()
    }
}

fn load(snapshot: &Snapshot, now: i64) -> X509Bundle {
    X509Bundle::load(snapshot.x509(), now).unwrap()
}

/// The certificate chain of a sidecar, and when it is renewed.
#[derive(Clone)]
struct Presented {
    chain: Vec<CertificateDer<'static>>,
    renew_at: i64,
}

fn issue(bundle: &X509Bundle, now: i64) -> Presented {
    let key = PrivateKey::from_pem(rcgen::KeyPair::generate().unwrap().serialize_pem().as_bytes()).unwrap();
    let id = SpiffeId::parse("spiffe://public/ns/ns/app").unwrap();
    let validity = leaf_validity(lifetimes(), now, bundle.chain_not_after(), 0.5).unwrap();
    let leaf =
        sign_leaf(bundle, &Leaf { id: &id, dns: &[], images: None, key: key.public(), validity, serial: [7; 16] })
            .unwrap();
    let chain = std::iter::once(leaf).chain(bundle.chain_der().map(<[u8]>::to_vec)).map(CertificateDer::from).collect();
    Presented { chain, renew_at: validity.not_before + (validity.not_after - validity.not_before) / 2 }
}

fn verifies(anchors: &[u8], presented: &Presented, now: i64) -> bool {
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.unsigned_abs()));
    TrustAnchors::parse(anchors.to_vec()).unwrap().verify(&presented.chain, now).is_ok()
}

fn view<'a>(snapshot: &'a Snapshot, bundle: &'a X509Bundle, now: i64) -> View<'a> {
    View { snapshot, bundle, settings: SETTINGS, pinned: None, now, has_signed_histories: false }
}

fn look(snapshot: &Snapshot, now: i64, pods: PodCount) -> Plan {
    let bundle = load(snapshot, now);
    plan(view(snapshot, &bundle, now), |_| pods)
}

/// The snapshot after the command `start`.
fn announced(snapshot: &Snapshot, now: i64) -> Snapshot {
    begun(snapshot, now, Trigger::Command)
}

fn begun(snapshot: &Snapshot, now: i64, trigger: Trigger) -> Snapshot {
    let bundle = load(snapshot, now);
    let successor = generate_successor(&sentry_id(), lifetimes(), &bundle, now).unwrap();
    publish(rotation::announce(snapshot, &bundle, &successor, trigger, now))
}

fn publish(mut snapshot: Snapshot) -> Snapshot {
    snapshot.copy = Some(wanted_copy(&snapshot));
    snapshot
}

fn written(plan: Plan) -> (Snapshot, Change) {
    let Step::Write(next, change) = plan.step else { panic!("{plan:?}") };
    (publish(*next), change)
}

fn command(snapshot: &Snapshot, command: &str) -> Snapshot {
    let mut snapshot = snapshot.clone();
    snapshot.rotation.command = Some(command.into());
    snapshot
}

//! Root rotations. In every phase, workloads with the old, the new or both anchors can verify each other, until none
//! needs the old one. Chains are verified as in the control plane, by the crate `identity`.

use std::collections::BTreeSet;
use std::time::Duration;

use identity::{SpiffeId, TrustAnchors};
use proptest::prelude::*;
use rustls_pki_types::{CertificateDer, UnixTime};
use sentry::clock::unix_now;
use sentry::core::bundle::{StoredX509, X509Bundle};
use sentry::core::certificate_id::CertificateId;
use sentry::core::keys::PrivateKey;
use sentry::core::profile::Leaf;
use sentry::core::reconcile::{Action, JwtRules, ReplicaState, next_action};
use sentry::core::rotation::{
    self, Blocked, Change, NewRoot, Phase, Plan, PodCount, Settings, Step, Trigger, View, plan,
};
use sentry::core::snapshot::{PublicCopy, Snapshot, StoredRotation};
use sentry::core::validity::{Lifetimes, leaf_validity};
use sentry::issuer::sign_leaf;
use sentry::new_ca::{generate_ca, generate_successor};

mod former_roots;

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
        copy: Some(PublicCopy { anchors: stored.anchors.clone(), jwks: Vec::new() }),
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
    View { snapshot, bundle, settings: SETTINGS, now, has_signed_histories: false }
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
    snapshot.copy = Some(snapshot.wanted_copy());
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

#[test]
fn workloads_with_the_old_or_the_new_anchor_verify_each_other_in_every_phase() {
    let olds = [
        generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap(),
        Ca::new(&rcgen::PKCS_ED25519).stored(),
        Ca::new(&rcgen::PKCS_ECDSA_P256_SHA256).stored(),
        Ca::new(&rcgen::PKCS_ECDSA_P384_SHA384).stored(),
        Ca::new(&rcgen::PKCS_RSA_SHA256).stored(),
        Ca::with_intermediate().stored(),
    ];
    for stored in olds {
        let now = unix_now();
        let before = snapshot(&stored);
        let old_leaf = issue(&load(&before, now), now);
        let asked = look(&command(&before, "start"), now, PodCount::Known(0));
        assert_eq!(asked.step, Step::Begin(Trigger::Command));

        let announce = announced(&before, now);
        assert_eq!(certificates(&announce.anchors).len(), 2);
        let announced_leaf = issue(&load(&announce, now), now);
        for anchors in [&before.anchors, &announce.anchors] {
            assert!(verifies(anchors, &old_leaf, now) && verifies(anchors, &announced_leaf, now));
        }
        assert_eq!(look(&announce, now + SETTLE - 1, PodCount::Known(1)).step, Step::Stay);

        let now = now + SETTLE;
        let (sign, change) = written(look(&announce, now, PodCount::Known(1)));
        assert_eq!((change, &sign.anchors), (Change::Signing, &announce.anchors));
        assert!(sign.rotation.next_key.is_empty());
        let [old_type, new_type] = [&before, &sign].map(|snapshot| load(snapshot, now).key().public().key_type());
        assert_eq!(new_type, old_type);
        let new_leaf = issue(&load(&sign, now), now);
        let new_root = support::certificates(&sign.anchors).remove(0);
        let new_only = sentry::core::keys::pem_block("CERTIFICATE", new_root).into_bytes();
        assert!(verifies(&before.anchors, &new_leaf, now), "old anchor and new leaf");
        assert!(verifies(&sign.anchors, &new_leaf, now) && verifies(&new_only, &new_leaf, now));
        assert!(verifies(&sign.anchors, &old_leaf, now));
        assert!(!verifies(&new_only, &old_leaf, now), "the old root must stay until the last old leaf has ended");

        let leaves_end = now + TTL + SETTLE;
        assert_eq!(look(&sign, leaves_end, PodCount::Known(0)).step, Step::Stay);
        assert_eq!(look(&sign, leaves_end + 1, PodCount::Known(1)).step, Step::Stay);
        assert_eq!(look(&sign, leaves_end + 1, PodCount::Unknown).step, Step::Stay);
        let (retired, change) = written(look(&sign, leaves_end + 1, PodCount::Known(0)));
        assert_eq!(change, Change::Retired { left: PodCount::Known(0), forced: false });
        assert_eq!(retired.anchors, new_only);
        let last_leaf = issue(&load(&retired, leaves_end + 1), leaves_end + 1);
        assert_eq!(last_leaf.chain.len(), 2, "leaf and issuer, as with a new CA");
        assert!(verifies(&new_only, &last_leaf, leaves_end + 1) && verifies(&sign.anchors, &last_leaf, leaves_end + 1));
        assert_eq!(look(&retired, leaves_end + 2, PodCount::Known(0)).step, Step::Stay);
    }
}

/// For some pods only the time is known at which they read the anchors. The new root had reached all of them only when
/// the phase `sign` began.
#[test]
fn anchors_read_before_the_phase_sign_may_lack_the_new_root() {
    let before = snapshot(&Ca::new(&rcgen::PKCS_ED25519).stored());
    let announce = announced(&before, unix_now());
    let new = CertificateId::all_of(&announce.anchors)[0];
    let root = look(&announce, unix_now(), PodCount::Known(0)).root;
    assert_eq!(root, Some(NewRoot { id: new, published: None }));
    let signs_since = unix_now() + SETTLE + 7;
    let (sign, _) = written(look(&announce, signs_since, PodCount::Known(1)));
    let root = look(&sign, signs_since + DAY, PodCount::Known(1)).root;
    assert_eq!(root, Some(NewRoot { id: new, published: Some(signs_since) }));
}

#[test]
fn only_a_ca_that_sentry_created_is_replaced_before_its_end() {
    let own = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let end = load(&own, unix_now()).chain_not_after();
    assert_eq!(look(&own, end - 90 * DAY - 1, PodCount::Known(0)).step, Step::Stay);
    assert_eq!(look(&own, end - 90 * DAY, PodCount::Known(0)).step, Step::Begin(Trigger::Expiry));
    let never = Settings { before: 0, ..SETTINGS };
    let bundle = load(&own, end);
    let view = View { settings: never, ..view(&own, &bundle, end) };
    assert_eq!(plan(view, |_| PodCount::Known(0)).step, Step::Stay);

    let from_helm = Snapshot { managed_by_others: true, ..own.clone() };
    let blocked = look(&from_helm, end - 90 * DAY, PodCount::Known(0));
    assert_eq!((blocked.step, blocked.blocked), (Step::Stay, Some(Blocked::UserCa)));

    let users = snapshot(&Ca::new(&rcgen::PKCS_ED25519).stored());
    let end = load(&users, unix_now()).chain_not_after();
    let blocked = look(&users, end - DAY, PodCount::Known(0));
    assert_eq!((blocked.step, blocked.blocked), (Step::Stay, Some(Blocked::UserCa)));
}

/// Otherwise a CA that lives shorter than `before` would be replaced again and again.
#[test]
fn a_short_lived_ca_is_replaced_when_a_third_of_its_life_is_left() {
    let now = unix_now();
    let at = |seconds| time::OffsetDateTime::from_unix_timestamp(now + seconds).unwrap();
    let ca = Ca::with(&rcgen::PKCS_ED25519, |which, params| {
        (params.not_before, params.not_after) = (at(-DAY), at(29 * DAY));
        if which == 1 {
            params.distinguished_name = support::authority(CLUSTER_SENTRY).distinguished_name;
        }
    });
    let own = snapshot(&ca.stored());
    assert_eq!(look(&own, now + 19 * DAY - 1, PodCount::Known(0)).step, Step::Stay);
    assert_eq!(look(&own, now + 19 * DAY, PodCount::Known(0)).step, Step::Begin(Trigger::Expiry));
}

#[test]
fn the_new_issuer_signs_before_the_old_ca_ends_however_late_the_rotation_began() {
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let end = load(&before, unix_now()).chain_not_after();
    let announce = announced(&before, end - SETTLE - 60);
    assert_eq!(look(&announce, end - SETTLE - 1, PodCount::Known(0)).step, Step::Stay);
    let (sign, change) = written(look(&announce, end - SETTLE, PodCount::Known(0)));
    assert_eq!(change, Change::Signing);
    assert!(verifies(&announce.anchors, &issue(&load(&sign, end), end), end + DAY));
}

#[test]
fn a_path_length_below_two_blocks_a_rotation() {
    let with_length = |length: u8| {
        let ca = Ca::with(&rcgen::PKCS_ED25519, |which, params| {
            if which == 1 {
                params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(length));
            }
        });
        snapshot(&ca.stored())
    };
    for length in [0, 1] {
        let tight = with_length(length);
        let (left, change) = written(look(&command(&tight, "start"), unix_now(), PodCount::Known(0)));
        assert!(matches!(change, Change::Refused(_)), "{change:?}");
        assert_eq!(left, tight, "the command is removed, the bundle unchanged");
        let near_end = look(&tight, load(&tight, unix_now()).chain_not_after() - DAY, PodCount::Known(0));
        assert_eq!((near_end.step, near_end.blocked), (Step::Stay, Some(Blocked::PathLength)));
        // The reason: the old anchor does not lead to the new issuer.
        let sign = written(look(&announced(&tight, unix_now()), unix_now() + SETTLE, PodCount::Known(0))).0;
        assert!(!verifies(&tight.anchors, &issue(&load(&sign, unix_now()), unix_now()), unix_now()));
    }
    let wide = with_length(2);
    let plan = look(&command(&wide, "start"), unix_now(), PodCount::Known(0));
    assert_eq!(plan.step, Step::Begin(Trigger::Command));
    let sign = written(look(&announced(&wide, unix_now()), unix_now() + SETTLE, PodCount::Known(0))).0;
    assert!(verifies(&wide.anchors, &issue(&load(&sign, unix_now()), unix_now()), unix_now()));
}

#[test]
fn pods_with_only_the_old_root_keep_it_until_its_end_or_a_command() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let end = load(&before, now).chain_not_after();
    let (sign, _) = written(look(&announced(&before, now), now + SETTLE, PodCount::Known(3)));
    for left in [PodCount::Known(3), PodCount::Unknown] {
        let early = look(&sign, end - 15 * DAY, left);
        assert_eq!((&early.step, early.breaks_at), (&Step::Stay, None));
        let warned = look(&sign, end - 14 * DAY, left);
        assert_eq!((&warned.step, warned.breaks_at), (&Step::Stay, Some(end)));
        assert_eq!(look(&sign, end, left).step, Step::Stay);
        let (_, change) = written(look(&sign, end + 1, left));
        assert_eq!(change, Change::Retired { left, forced: true });
        let (_, change) = written(look(&command(&sign, "retire"), now + SETTLE, left));
        assert_eq!(change, Change::Retired { left, forced: true });
    }
}

#[test]
fn other_anchors_survive_a_rotation() {
    let now = unix_now();
    let other = Ca::new(&rcgen::PKCS_ED25519);
    let mut stored = generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap();
    stored.anchors.extend_from_slice(other.root_pem.as_bytes());
    let (sign, _) = written(look(&announced(&snapshot(&stored), now), now + SETTLE, PodCount::Known(0)));
    let (retired, _) = written(look(&sign, now + 2 * SETTLE + TTL + 1, PodCount::Known(0)));
    let kept = CertificateId::all_of(&retired.anchors);
    assert_eq!(kept.len(), 2);
    assert!(kept.contains(&CertificateId::all_of(other.root_pem.as_bytes())[0]));
}

#[test]
fn a_bundle_of_another_writer_ends_the_rotation_and_stays() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let users = Ca::new(&rcgen::PKCS_ECDSA_P256_SHA256).stored();
    let announce = announced(&before, now);
    let (sign, _) = written(look(&announce, now + SETTLE, PodCount::Known(0)));
    for rotating in [announce.clone(), sign] {
        let overwritten = Snapshot { rotation: rotating.rotation.clone(), ..snapshot(&users) };
        let (next, change) = written(look(&overwritten, now + SETTLE, PodCount::Known(0)));
        assert_eq!((change, next), (Change::Abandoned, snapshot(&users)));
        let mut spoiled = rotating.clone();
        spoiled.rotation.state = b"{".to_vec();
        let (next, change) = written(look(&spoiled, now + SETTLE, PodCount::Known(0)));
        assert_eq!((change, &next.chain, &next.key), (Change::Abandoned, &rotating.chain, &rotating.key));
    }
    let mut lost = announce;
    lost.rotation.next_key.clear();
    let (next, change) = written(look(&lost, now + SETTLE, PodCount::Known(0)));
    assert_eq!((change, &next.key), (Change::Abandoned, &before.key), "the old issuer still signs");
}

#[test]
fn a_command_that_does_not_fit_the_phase_is_refused_and_removed() {
    let now = unix_now();
    let before = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
    let announce = announced(&before, now);
    let (sign, _) = written(look(&announce, now + SETTLE, PodCount::Known(0)));
    let rows: [(&Snapshot, &[&str]); 3] = [
        (&before, &["cancel", "retire", "x"]),
        (&announce, &["start", "retire", "x"]),
        (&sign, &["start", "cancel", "x"]),
    ];
    for (phase, commands) in rows {
        for text in commands {
            let (next, change) = written(look(&command(phase, text), now, PodCount::Known(0)));
            assert!(matches!(change, Change::Refused(_)), "{text}: {change:?}");
            assert_eq!(&next, phase);
        }
    }
    let (cancelled, change) = written(look(&command(&announce, "cancel"), now, PodCount::Known(0)));
    assert_eq!((change, cancelled), (Change::Cancelled, before));
}

/// A sidecar. Its trust anchors never change, but its leaf does.
struct Pod {
    anchors: Vec<u8>,
    presented: Presented,
}

#[derive(Default)]
struct Replica {
    /// Seconds by which its clock is ahead of the API server's.
    ahead: i64,
    held: Option<X509Bundle>,
    read: Option<(Snapshot, u64)>,
    looked_at: i64,
}

/// The anchors in the ConfigMap before its last change. Injectors may still use them for a while.
struct PreviousAnchors {
    anchors: Vec<u8>,
    replaced_at: i64,
}

/// The cluster: Secret and ConfigMap as one snapshot with a version, replicas and sidecars.
struct World {
    now: i64,
    stored: Snapshot,
    version: u64,
    previous: PreviousAnchors,
    replicas: [Replica; 2],
    pods: Vec<Pod>,
    phases: BTreeSet<&'static str>,
}

impl World {
    fn new(clocks: [i64; 2]) -> Self {
        let stored = snapshot(&generate_ca(&sentry_id(), lifetimes(), unix_now()).unwrap());
        let previous = PreviousAnchors { anchors: stored.anchors.clone(), replaced_at: 0 };
        let mut world = Self {
            now: unix_now(),
            stored,
            version: 0,
            previous,
            replicas: clocks.map(|ahead| Replica { ahead, ..Replica::default() }),
            pods: Vec::new(),
            phases: BTreeSet::new(),
        };
        world.both_look();
        world
    }

    fn copy(&self) -> &[u8] {
        &self.stored.copy.as_ref().unwrap().anchors
    }

    fn read(&mut self, index: usize) {
        self.replicas[index].read = Some((self.stored.clone(), self.version));
    }

    /// Handles what was read, like `bundle_reconciler`.
    fn act(&mut self, index: usize) {
        let Some((read, version)) = self.replicas[index].read.take() else { return };
        let starting = ReplicaState::Starting { waited: false, others_running: false };
        let rules = JwtRules { algorithm: None, key_id: None };
        let local = self.now + self.replicas[index].ahead;
        let Action::Adopt { bundle, repair_copy } = next_action(&read, starting, rules, local) else {
            panic!("the bundle is invalid during a rotation");
        };
        let count = |root: NewRoot| {
            PodCount::Known(
                self.pods.iter().filter(|pod| !CertificateId::all_of(&pod.anchors).contains(&root.id)).count(),
            )
        };
        let view = view(&read, &bundle.x509, self.now);
        let planned = plan(view, count);
        if repair_copy {
            let copy = read.wanted_copy();
            if version == self.version {
                self.previous = PreviousAnchors { anchors: self.copy().to_vec(), replaced_at: self.now };
                self.stored.copy = Some(copy);
                self.version += 1;
            }
        } else {
            self.phases.extend(planned.phase.map(Phase::name));
            let next = match planned.step {
                Step::Stay => None,
                Step::Begin(trigger) => {
                    let successor = generate_successor(&sentry_id(), lifetimes(), &bundle.x509, self.now).unwrap();
                    Some(rotation::announce(view.snapshot, view.bundle, &successor, trigger, view.now))
                }
                Step::Write(next, change) => {
                    assert_ne!(change, Change::Abandoned, "there is no other writer");
                    Some(*next)
                }
            };
            if let Some(next) = next
                && version == self.version
            {
                self.stored = Snapshot { copy: self.stored.copy.clone(), ..next };
                self.version += 1;
            }
        }
        self.replicas[index].held = Some(bundle.x509);
        self.replicas[index].looked_at = self.now;
    }

    fn both_look(&mut self) {
        for index in [0, 1] {
            self.read(index);
            self.act(index);
        }
    }

    fn sign(&self, index: usize) -> Presented {
        let Replica { held, ahead, .. } = &self.replicas[index];
        issue(held.as_ref().unwrap(), self.now + ahead)
    }

    /// Lets time pass. Replicas check the store, at the latest after `SETTLE`, and sidecars renew their leaves.
    fn advance(&mut self, seconds: i64, late: Option<usize>) {
        self.now += seconds;
        for index in [0, 1] {
            if late != Some(index) || self.now - self.replicas[index].looked_at > SETTLE - 60 {
                self.read(index);
                self.act(index);
            }
        }
        for index in 0..self.pods.len() {
            if self.now >= self.pods[index].presented.renew_at {
                self.pods[index].presented = self.sign(index % 2);
            }
        }
        // If all anchors of a pod have ended, it needs a restart, as the warnings said.
        let now = self.now;
        self.pods.retain(|pod| {
            certificates(&pod.anchors).iter().any(|der| {
                let (_, root) = x509_parser::parse_x509_certificate(der).unwrap();
                root.validity().not_after.timestamp() >= now
            })
        });
    }

    fn start_pod(&mut self, late_injector: bool, replica: usize) {
        let is_late = late_injector && self.now - self.previous.replaced_at < SETTLE;
        let anchors = if is_late { self.previous.anchors.clone() } else { self.copy().to_vec() };
        let presented = self.sign(replica);
        self.pods.push(Pod { anchors, presented });
    }

    /// All running workloads can verify each other, including the control plane and sentry.
    fn check(&self) {
        let own = [self.sign(0), self.sign(1)];
        // Most pods have the same anchors.
        let mut anchor_sets: BTreeSet<&[u8]> = self.pods.iter().map(|pod| pod.anchors.as_slice()).collect();
        anchor_sets.insert(self.copy());
        if self.now - self.previous.replaced_at < SETTLE {
            anchor_sets.insert(&self.previous.anchors);
        }
        for anchors in anchor_sets {
            for presented in self.pods.iter().map(|pod| &pod.presented).chain(&own) {
                assert!(verifies(anchors, presented, self.now), "a call would fail");
            }
        }
    }

    fn step(&mut self, which: u8, choice: u8) {
        let replica = usize::from(choice) % 2;
        match which {
            0..=2 => self.advance(300, (choice < 4).then_some(replica)),
            3..=5 => self.advance(i64::from(choice) * DAY / 4, None),
            6 => self.read(replica),
            7 => self.act(replica),
            // A crash between reading and writing, then a restart.
            8 => {
                self.replicas[replica] = Replica { ahead: self.replicas[replica].ahead, ..Replica::default() };
                self.read(replica);
                self.act(replica);
            }
            9 | 10 if self.pods.len() < 4 => self.start_pod(choice < 4, replica),
            11 if !self.pods.is_empty() => {
                self.pods.remove(usize::from(choice) % self.pods.len());
            }
            12 => {
                let text = ["start", "start", "start", "cancel", "x"][usize::from(choice) % 5];
                self.stored.rotation.command = Some(text.into());
                self.version += 1;
            }
            _ => self.both_look(),
        }
    }
}

/// The clocks of two replicas are wrong in opposite directions, and both check the store as soon as a phase may end.
#[test]
fn a_rotation_succeeds_although_clocks_differ_by_twice_the_allowed_skew() {
    for clocks in [[SKEW, -SKEW], [-SKEW, SKEW]] {
        let mut world = World::new(clocks);
        world.start_pod(false, 0);
        world.start_pod(false, 1);
        world.stored.rotation.command = Some("start".into());
        world.version += 1;
        for _ in 0..4 {
            world.both_look();
            world.check();
            world.start_pod(true, 0);
            world.advance(SETTLE / 2, None);
            world.check();
        }
        assert!(world.phases.contains("sign"), "{:?}", world.phases);
    }
}

proptest! {
    // Each case creates a hundred certificates, so there are fewer cases than usual.
    #![proptest_config(ProptestConfig::with_cases((ProptestConfig::default().cases / 5).max(1)))]

    /// The clocks of replicas differ by twice the allowed skew. Replicas check the store late, crash between reading
    /// and writing, and overtake each other. Sidecars start with outdated anchors, and users give commands. No call
    /// ever fails, and in the end all have one new root.
    #[test]
    fn no_call_fails_in_any_phase_and_all_replicas_use_one_new_root(
        moves in proptest::collection::vec((0u8..14, 0u8..8), 10..60),
        clocks in prop::array::uniform2(prop::sample::select(vec![-SKEW, 0, SKEW])),
    ) {
        let mut world = World::new(clocks);
        let first_root = CertificateId::all_of(&world.stored.anchors)[0];
        world.start_pod(false, 0);
        world.check();
        for (which, choice) in moves {
            world.step(which, choice);
            world.check();
        }
        // The last command may be to cancel. The first check repairs the ConfigMap, the second obeys.
        world.both_look();
        world.both_look();
        // All old sidecars are restarted, and time passes.
        if CertificateId::all_of(&world.stored.anchors).as_ref() == [first_root] {
            world.stored.rotation.command = Some("start".into());
            world.version += 1;
            world.both_look();
            world.both_look();
        }
        while world.pods.len() < 2 {
            world.start_pod(true, 1);
        }
        for _ in 0..12 {
            world.advance(2 * DAY, None);
            world.check();
            world.both_look();
            let copy = world.copy().to_vec();
            for pod in &mut world.pods {
                pod.anchors.clone_from(&copy);
            }
            world.check();
        }
        world.both_look();
        prop_assert!(world.phases.contains("announce") && world.phases.contains("sign"), "{:?}", world.phases);
        let left = CertificateId::all_of(&world.stored.anchors);
        prop_assert!(left.len() == 1 && left[0] != first_root);
        prop_assert_eq!(&world.stored.rotation, &StoredRotation::default());
        prop_assert_eq!(world.copy(), world.stored.anchors.as_slice());
        for replica in &world.replicas {
            prop_assert_eq!(&replica.held.as_ref().unwrap().stored().anchors, &world.stored.anchors);
        }
    }
}

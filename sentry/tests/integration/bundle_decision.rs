//! No new root is created while a valid one exists, partial material is never overwritten, and all replicas end up with
//! one bundle.

use std::sync::LazyLock;

use proptest::prelude::*;
use sentry::clock::unix_now;
use sentry::core::bundle::snapshot::{PublicCopy, Snapshot};
use sentry::core::bundle::{Bundle, StoredX509, X509Bundle};
use sentry::core::issuance::validity::Lifetimes;
use sentry::core::keys::PrivateKey;
use sentry::core::reconcile::{Action, JwtRules, JwtSource, Problem, ReplicaState, X509Source, next_action};
use sentry::core::tokens::jwks::JwtBundle;
use sentry::new_ca::generate_ca;

use crate::support::Ca;

const NO_JWT: JwtRules<'static> = JwtRules { algorithm: None, key_id: None };
static A: LazyLock<StoredX509> = LazyLock::new(|| Ca::new(&rcgen::PKCS_ED25519).stored());
static B: LazyLock<StoredX509> = LazyLock::new(|| Ca::new(&rcgen::PKCS_ECDSA_P256_SHA256).stored());

fn bundle(stored: &StoredX509) -> Bundle {
    Bundle { x509: X509Bundle::load(stored.clone(), unix_now()).unwrap(), jwt: None }
}

fn snapshot(stored: Option<&StoredX509>, copy: &[u8]) -> Snapshot {
    let part = |part: fn(&StoredX509) -> &Vec<u8>| stored.map_or_else(Vec::new, |stored| part(stored).clone());
    Snapshot {
        anchors: part(|stored| &stored.anchors),
        chain: part(|stored| &stored.chain),
        key: part(|stored| &stored.key),
        copy: Some(PublicCopy { anchors: copy.to_vec(), ..PublicCopy::default() }),
        ..Snapshot::default()
    }
}

const STARTING: ReplicaState<'static> = ReplicaState::Starting { waited: false, others_running: false };

#[test]
fn an_empty_store_without_other_replicas_gets_a_new_ca() {
    let action = next_action(&snapshot(None, b""), STARTING, NO_JWT, unix_now());
    assert!(matches!(action, Action::Create { x509: X509Source::New, .. }), "{action:?}");
}

#[test]
fn a_missing_or_different_configmap_is_repaired_from_the_secret() {
    for copy in [&b""[..], b"garbage", &B.anchors] {
        let action = next_action(&snapshot(Some(&A), copy), STARTING, NO_JWT, unix_now());
        let Action::Adopt { bundle: adopted, repair_copy: true } = action else { panic!("{action:?}") };
        assert_eq!(*adopted.x509.stored(), *A);
    }
}

#[test]
fn a_running_replica_restores_its_bundle_unless_a_reset_is_requested() {
    let held = bundle(&A);
    let mut emptied = snapshot(None, &A.anchors);
    let action = next_action(&emptied, ReplicaState::Running(&held), NO_JWT, unix_now());
    assert!(matches!(action, Action::Create { x509: X509Source::InUse, .. }), "{action:?}");
    emptied.reset = true;
    let action = next_action(&emptied, ReplicaState::Running(&held), NO_JWT, unix_now());
    assert!(matches!(action, Action::Create { x509: X509Source::New, .. }), "{action:?}");
}

#[test]
fn a_starting_replica_waits_for_one_that_may_have_the_lost_bundle() {
    assert_eq!(next_action(&snapshot(None, &A.anchors), STARTING, NO_JWT, unix_now()), Action::AwaitRestore);
    let seen = ReplicaState::Starting { waited: false, others_running: true };
    assert_eq!(next_action(&snapshot(None, b""), seen, NO_JWT, unix_now()), Action::AwaitRestore);
    let waited = ReplicaState::Starting { waited: true, others_running: true };
    let action = next_action(&snapshot(None, &A.anchors), waited, NO_JWT, unix_now());
    assert!(matches!(action, Action::Create { x509: X509Source::New, .. }), "{action:?}");
}

#[test]
fn a_missing_key_is_named() {
    let mut partial = snapshot(Some(&A), b"");
    partial.key.clear();
    let action = next_action(&partial, STARTING, NO_JWT, unix_now());
    assert_eq!(action, Action::Refuse(Problem::Partial { missing: vec!["issuer.key"] }));
}

#[test]
fn an_expired_bundle_is_refused_and_not_replaced() {
    let in_three_thousand_years = unix_now() + 3000 * 365 * 24 * 3600;
    let action = next_action(&snapshot(Some(&A), &A.anchors), STARTING, NO_JWT, in_three_thousand_years);
    let Action::Refuse(problem) = action else { panic!("{action:?}") };
    assert_eq!(problem.reason(), "expired");
}

/// One value: missing, from A, from B, or invalid.
fn item(choice: usize, part: fn(&StoredX509) -> &Vec<u8>) -> Vec<u8> {
    match choice {
        0 => Vec::new(),
        1 => part(&A).clone(),
        2 => part(&B).clone(),
        _ => b"-----BEGIN garbage".to_vec(),
    }
}

#[test]
fn every_combination_of_missing_changed_and_garbage_keys_keeps_the_rules() {
    let held = bundle(&A);
    let states = [
        STARTING,
        ReplicaState::Starting { waited: true, others_running: false },
        ReplicaState::Starting { waited: false, others_running: true },
        ReplicaState::Running(&held),
    ];
    for case in 0..4 * 4 * 4 * 4 * 2 {
        let choice = |place: u32| (case / 4usize.pow(place)) % 4;
        let choices = [choice(0), choice(1), choice(2)];
        let snapshot = Snapshot {
            anchors: item(choices[0], |stored| &stored.anchors),
            chain: item(choices[1], |stored| &stored.chain),
            key: item(choices[2], |stored| &stored.key),
            copy: Some(PublicCopy { anchors: item(choice(3), |stored| &stored.anchors), ..PublicCopy::default() }),
            reset: case >= 256,
            ..Snapshot::default()
        };
        let bare = choices == [0, 0, 0];
        let whole = choices == [1, 1, 1] || choices == [2, 2, 2];
        for replica in states {
            let running = matches!(replica, ReplicaState::Running(_));
            match next_action(&snapshot, replica, NO_JWT, unix_now()) {
                Action::Adopt { bundle, repair_copy } => {
                    assert!(whole, "{choices:?}");
                    assert_eq!(bundle.x509.stored().anchors, snapshot.anchors);
                    assert_eq!(repair_copy, choice(3) != choices[0]);
                }
                Action::Create { x509: X509Source::New, .. } => {
                    assert!(bare, "{choices:?}");
                    assert!(snapshot.reset || !running, "a running replica gave up its bundle");
                }
                Action::Create { x509: X509Source::InUse, .. } => assert!(bare && running && !snapshot.reset),
                Action::Create { x509: X509Source::Stored, .. } => panic!("nothing is missing but JWT"),
                Action::AwaitRestore => assert!(bare && !running && !snapshot.reset),
                Action::Refuse(_) => assert!(!bare && !whole, "{choices:?}"),
            }
        }
    }
}

fn jwt_items() -> JwtBundle {
    let pem = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem().into_bytes();
    JwtBundle::of_key(PrivateKey::from_pem(&pem).unwrap(), pem, None, "ES256")
}

/// Missing JWT values are made, stored ones are never replaced, and invalid ones are refused.
#[test]
fn jwt_values_are_made_only_if_they_are_missing() {
    let (one, other, none, garbage) = (jwt_items(), jwt_items(), Vec::new(), b"garbage".to_vec());
    let (held_without, mut held_with) = (bundle(&A), bundle(&A));
    held_with.jwt = Some(JwtBundle::load(one.key_pem.clone(), one.jwks_json.clone(), None).unwrap());
    let (with, without) = (ReplicaState::Running(&held_with), ReplicaState::Running(&held_without));
    let rows = [
        (&none, &none, Some("ES256"), STARTING, "New"),
        (&none, &none, Some("ES256"), without, "New"),
        (&none, &none, Some("ES256"), with, "InUse"),
        (&none, &none, None, STARTING, "adopted without tokens"),
        (&one.key_pem, &none, Some("ES256"), with, "StoredKey"),
        (&one.key_pem, &none, None, STARTING, "adopted without tokens"),
        (&none, &one.jwks_json, Some("ES256"), with, "partial_jwt"),
        (&none, &one.jwks_json, None, STARTING, "adopted without tokens"),
        (&one.key_pem, &one.jwks_json, Some("ES256"), STARTING, "adopted"),
        (&other.key_pem, &other.jwks_json, Some("ES256"), with, "adopted"),
        (&one.key_pem, &one.jwks_json, None, STARTING, "adopted"),
        (&one.key_pem, &one.jwks_json, Some("RS256"), STARTING, "invalid_jwt"),
        (&one.key_pem, &other.jwks_json, Some("ES256"), with, "invalid_jwt"),
        (&one.key_pem, &garbage, None, STARTING, "invalid_jwt"),
        (&garbage, &one.jwks_json, Some("ES256"), with, "invalid_jwt"),
    ];
    for (row, (key, jwks, algorithm, replica, expected)) in rows.into_iter().enumerate() {
        let stored = Snapshot { jwt_key: key.clone(), jwks: jwks.clone(), ..snapshot(Some(&A), b"") };
        let rules = JwtRules { algorithm: algorithm.map(|name| name.parse().unwrap()), key_id: None };
        let found = match next_action(&stored, replica, rules, unix_now()) {
            Action::Adopt { bundle, .. } if bundle.jwt.is_some() => "adopted".to_owned(),
            Action::Adopt { .. } => "adopted without tokens".to_owned(),
            Action::Create { x509: X509Source::Stored, jwt } => format!("{jwt:?}"),
            Action::Refuse(problem) => problem.reason().to_owned(),
            action => panic!("{action:?}"),
        };
        assert_eq!(found, expected, "row {row}");
    }
}

/// A reset replaces what was lost, even if this replica still holds it. A lost CA costs no stored JWT key.
#[test]
fn jwt_values_are_independent_of_the_ca() {
    let jwt = jwt_items();
    let mut held = bundle(&A);
    held.jwt = Some(JwtBundle::load(jwt.key_pem.clone(), jwt.jwks_json.clone(), None).unwrap());
    let rules = JwtRules { algorithm: Some("ES256".parse().unwrap()), key_id: None };
    let reset = Snapshot { reset: true, ..snapshot(Some(&A), b"") };
    let action = next_action(&reset, ReplicaState::Running(&held), rules, unix_now());
    assert_eq!(action, Action::Create { x509: X509Source::Stored, jwt: JwtSource::New });
    let lost = Snapshot { jwt_key: jwt.key_pem, jwks: jwt.jwks_json, ..snapshot(None, b"") };
    let action = next_action(&lost, STARTING, rules, unix_now());
    assert_eq!(action, Action::Create { x509: X509Source::New, jwt: JwtSource::Stored });
}

/// The stored objects, with versions for conditional writes.
#[derive(Default)]
struct World {
    secret: Option<StoredX509>,
    secret_version: u64,
    copy: Vec<u8>,
    copy_version: u64,
    /// Pods cannot be listed, so another replica may always run.
    is_blind: bool,
    /// Violations: new CAs although a valid one existed.
    violations: Vec<String>,
}

/// What a replica read and has not handled yet.
struct Read {
    snapshot: Snapshot,
    secret_version: u64,
    copy_version: u64,
}

#[derive(Default)]
struct Replica {
    alive: bool,
    held: Option<Bundle>,
    /// Version of the Secret at which it waits, and the number of other steps since.
    waiting: Option<(u64, u32)>,
    read: Option<Read>,
}

/// Reads, or handles what was read. A crash can happen between the two.
fn step(world: &mut World, replicas: &mut [Replica; 2], index: usize) {
    let other = replicas[1 - index].alive && replicas[1 - index].held.is_some();
    let someone_holds = replicas.iter().any(|replica| replica.alive && replica.held.is_some());
    let me = &mut replicas[index];
    if !me.alive {
        return;
    }
    let Some(Read { snapshot: read, secret_version, copy_version }) = me.read.take() else {
        let World { secret, secret_version, copy, copy_version, .. } = &*world;
        let snapshot = snapshot(secret.as_ref(), copy);
        me.read = Some(Read { snapshot, secret_version: *secret_version, copy_version: *copy_version });
        return;
    };
    me.waiting = me.waiting.filter(|(version, _)| *version == secret_version);
    let waited = me.waiting.is_some_and(|(_, steps)| steps >= 4 || !other);
    let replica = match &me.held {
        Some(bundle) => ReplicaState::Running(bundle),
        None => ReplicaState::Starting { waited, others_running: other || world.is_blind },
    };
    let write = |world: &mut World, stored: StoredX509| {
        if world.secret_version == secret_version {
            world.secret = Some(stored);
            world.secret_version += 1;
        }
    };
    match next_action(&read, replica, NO_JWT, unix_now()) {
        Action::Adopt { bundle, repair_copy } => {
            me.waiting = None;
            if repair_copy && world.copy_version == copy_version {
                world.copy.clone_from(&bundle.x509.stored().anchors);
                world.copy_version += 1;
            }
            me.held = Some(*bundle);
        }
        Action::Create { x509: X509Source::New, .. } => {
            let sentry = identity::SpiffeId::parse("spiffe://td/ns/n/dapr-sentry").unwrap();
            let stored = generate_ca(&sentry, Lifetimes::default(), unix_now()).unwrap();
            let lands = world.secret_version == secret_version;
            if lands && (world.secret.is_some() || someone_holds) {
                world.violations.push("a new root while a usable one exists".into());
            }
            write(world, stored);
        }
        Action::Create { .. } => {
            let stored = me.held.as_ref().expect("only replicas with a bundle restore it").x509.stored().clone();
            write(world, stored);
        }
        Action::AwaitRestore => me.waiting = Some(me.waiting.unwrap_or((secret_version, 0))),
        Action::Refuse(_) => me.alive = false,
    }
    if let Some((_, steps)) = &mut replicas[1 - index].waiting {
        *steps += 1;
    }
}

/// Two replicas start, stop and crash between any two writes, while a user empties the Secret and changes the copy, and
/// the API server sometimes lists no pods. Then all run undisturbed.
fn play(moves: &[u8]) -> Result<(), TestCaseError> {
    let mut world = World::default();
    let mut replicas = [Replica::default(), Replica::default()];
    for next in moves {
        match next {
            0..=3 => step(&mut world, &mut replicas, 0),
            4..=7 => step(&mut world, &mut replicas, 1),
            8 => replicas[0] = Replica { alive: true, ..Replica::default() },
            9 => replicas[1] = Replica { alive: true, ..Replica::default() },
            10 => {
                world.secret = None;
                world.secret_version += 1;
            }
            11 => world.is_blind = !world.is_blind,
            _ => {
                world.copy = b"spoiled".to_vec();
                world.copy_version += 1;
            }
        }
    }
    for replica in &mut replicas {
        replica.alive = true;
    }
    for _ in 0..30 {
        step(&mut world, &mut replicas, 0);
        step(&mut world, &mut replicas, 1);
    }
    prop_assert!(world.violations.is_empty(), "{:?}", world.violations);
    let anchors = world.secret.expect("a bundle is stored in the end").anchors;
    prop_assert_eq!(&world.copy, &anchors);
    for replica in &replicas {
        let held = replica.held.as_ref().expect("every replica has a bundle in the end");
        prop_assert_eq!(&held.x509.stored().anchors, &anchors);
    }
    Ok(())
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(testkit::few_or_all(16, 256)))]

    #[test]
    fn replicas_never_create_a_second_root_and_end_up_with_one_bundle(
        moves in proptest::collection::vec(0u8..13, 10..60),
    ) {
        play(&moves)?;
    }
}

/// Replica 1 begins to wait before replica 0 creates the first bundle, and does not see that bundle before it is
/// emptied. Its wait must start again, because replica 0 has not checked the store yet.
#[test]
fn a_wait_starts_again_if_the_secret_changed() {
    play(&[12, 9, 8, 0, 4, 4, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 10, 4, 4]).unwrap();
}

//! Two replicas with wrong clocks rotate the root, while sidecars start and users give commands.

use std::collections::BTreeSet;

use proptest::prelude::*;
use sentry::core::bundle::snapshot::StoredRotation;
use sentry::core::reconcile::{Action, JwtRules, ReplicaState, next_action};

use super::*;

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
            let copy = wanted_copy(&read);
            if version == self.version {
                if copy.anchors != self.copy() {
                    self.previous = PreviousAnchors { anchors: self.copy().to_vec(), replaced_at: self.now };
                }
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
    #![proptest_config(ProptestConfig::with_cases(testkit::few_or_all(8, 51)))]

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
        prop_assert_eq!(StoredRotation { removed_roots: Vec::new(), ..world.stored.rotation.clone() }, StoredRotation::default());
        prop_assert_eq!(world.copy(), world.stored.anchors.as_slice());
        for replica in &world.replicas {
            prop_assert_eq!(&replica.held.as_ref().unwrap().stored().anchors, &world.stored.anchors);
        }
    }
}

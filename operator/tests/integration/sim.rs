//! Simulated sidecars: what each release of daprd asks the operator for, and what each answer and event does
//! to it; and an operator's index that serves them while objects, Secrets, pods and connections change.

mod daprd;
mod trials;
mod truth;
mod world;

use std::collections::BTreeMap;

use daprd::{Release, WRONG_HOST};
use operator::core::api_kind::ApiKind;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngSeed, TestRunner};
use truth::Stored;
use world::{APPS, CONFIGURATIONS, Fault, IMPOSSIBLE, NAMESPACES, OPERATORS, World};

/// A step of the simulation. Numbers select an existing sidecar, operator, object or request.
#[derive(Debug, Clone)]
enum Step {
    Store {
        kind: usize,
        namespace: usize,
        name: usize,
        spec: u32,
        secret: usize,
        elsewhere: bool,
        scopes: usize,
        label: u32,
        bad: bool,
    },
    Delete {
        kind: usize,
        namespace: usize,
        name: usize,
    },
    Secret {
        namespace: usize,
        name: usize,
        keys: usize,
        value: u32,
    },
    Start {
        release: usize,
        namespace: usize,
        app: usize,
        configuration: usize,
    },
    Stop {
        at: usize,
    },
    Restart {
        operator: usize,
    },
    List {
        operator: usize,
        kind: usize,
    },
    ListAll {
        operator: usize,
    },
    Watch {
        operator: usize,
        kind: usize,
    },
    Answer {
        operator: usize,
        which: usize,
        late: bool,
    },
    Call {
        at: usize,
        which: usize,
    },
    Send {
        at: usize,
        kind: usize,
    },
    Receive {
        at: usize,
        kind: usize,
    },
    /// Delivers all messages between a sidecar and its operator.
    Settle {
        at: usize,
    },
    Poll {
        at: usize,
    },
    Break {
        at: usize,
    },
    Notice {
        at: usize,
    },
    ReadLedgers {
        operator: usize,
    },
    DelayLedgers {
        operator: usize,
    },
    Pass {
        seconds: u64,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let kind = 0..7_usize;
    let operator = 0..OPERATORS;
    let store =
        (kind.clone(), 0..2_usize, 0..2_usize, 0..3_u32, 0..6_usize, any::<bool>(), 0..4_usize, (0..3_u32, 0..5_u32));
    let step = prop_oneof![
        6 => store.prop_map(|(kind, namespace, name, spec, secret, elsewhere, scopes, (label, bad))| Step::Store {
            kind, namespace, name, spec, secret, elsewhere, scopes, label, bad: bad == 0,
        }),
        1 => (kind.clone(), 0..2_usize, 0..2_usize).prop_map(|(kind, namespace, name)| Step::Delete { kind, namespace, name }),
        2 => (0..2_usize, 0..2_usize, 0..4_usize, 0..4_u32).prop_map(|(namespace, name, keys, value)| Step::Secret { namespace, name, keys, value }),
        1 => (0..Release::ALL.len(), 0..2_usize, 0..2_usize, 0..3_usize).prop_map(|(release, namespace, app, configuration)| Step::Start { release, namespace, app, configuration }),
        1 => (0..9_usize).prop_map(|at| Step::Stop { at }),
        1 => operator.clone().prop_map(|operator| Step::Restart { operator }),
        1 => (operator.clone(), kind.clone()).prop_map(|(operator, kind)| Step::List { operator, kind }),
        3 => operator.clone().prop_map(|operator| Step::ListAll { operator }),
        10 => (operator.clone(), kind.clone()).prop_map(|(operator, kind)| Step::Watch { operator, kind }),
        2 => operator.clone().prop_map(|operator| Step::ReadLedgers { operator }),
        1 => operator.clone().prop_map(|operator| Step::DelayLedgers { operator }),
        6 => (operator, 0..9_usize, 0..4_u8).prop_map(|(operator, which, late)| Step::Answer { operator, which, late: late == 0 }),
        6 => (0..9_usize).prop_map(|at| Step::Settle { at }),
        20 => (0..9_usize, 0..9_usize).prop_map(|(at, which)| Step::Call { at, which }),
        6 => (0..9_usize, kind.clone()).prop_map(|(at, kind)| Step::Send { at, kind }),
        6 => (0..9_usize, kind).prop_map(|(at, kind)| Step::Receive { at, kind }),
        2 => (0..9_usize).prop_map(|at| Step::Poll { at }),
        1 => (0..9_usize).prop_map(|at| Step::Break { at }),
        2 => (0..9_usize).prop_map(|at| Step::Notice { at }),
        2 => (0..200_u64).prop_map(|seconds| Step::Pass { seconds }),
    ];
    proptest::collection::vec(step, 1..220)
}

fn play(world: &mut World, step: &Step) {
    world.tick();
    match *step {
        Step::Store { kind, namespace, name, spec, secret, elsewhere, scopes, label, bad } => {
            let kind = ApiKind::ALL[kind];
            let refers = matches!(
                kind,
                ApiKind::Component | ApiKind::Configuration | ApiKind::HttpEndpoint | ApiKind::McpServer
            );
            let secrets = ["s1", "s1", "s2", IMPOSSIBLE];
            let secret = secrets
                .get(secret)
                .filter(|_| refers)
                .map(|name| ((*name).to_owned(), if secret == 1 { "k2" } else { "k1" }.to_owned()));
            let scopes =
                [&[][..], &APPS[..1], &APPS[1..], &APPS[..]][if kind == ApiKind::Configuration { 0 } else { scopes }];
            // A missing Secret is the fault of neither a change nor the operator, so it ends no sidecar here.
            let is_required = kind == ApiKind::Component && secret.is_none();
            world.store(Stored {
                kind,
                name: CONFIGURATIONS[name].to_owned(),
                namespace: NAMESPACES[namespace].to_owned(),
                spec: if bad && is_required { WRONG_HOST.parse().unwrap() } else { spec + 1 },
                secret,
                refers_elsewhere: elsewhere,
                scopes: scopes.iter().map(|app| (*app).to_owned()).collect(),
                label,
                is_unreadable: bad && matches!(kind, ApiKind::Configuration | ApiKind::McpServer),
                version: 0,
                generation: 0,
                uid: 0,
                is_required,
            });
        }
        Step::Delete { kind, namespace, name } => {
            world.delete(&(NAMESPACES[namespace].to_owned(), ApiKind::ALL[kind], CONFIGURATIONS[name].to_owned()));
        }
        Step::Secret { namespace, name, keys, value } => {
            let data: BTreeMap<_, _> = ["k1", "k2"].iter().take(keys).map(|key| ((*key).to_owned(), value)).collect();
            world.set_secret(NAMESPACES[namespace], ["s1", "s2"][name], (keys > 0).then_some(data));
        }
        Step::Start { release, namespace, app, configuration } => {
            let configuration = CONFIGURATIONS.get(configuration).copied();
            world.start_sidecar(Release::ALL[release], NAMESPACES[namespace], APPS[app], configuration);
        }
        Step::Stop { at } => world.stop_sidecar(at),
        Step::Restart { operator } => world.restart_operator(operator),
        Step::List { operator, kind } => world.list(operator, ApiKind::ALL[kind]),
        Step::ListAll { operator } => world.list_all(operator),
        Step::Watch { operator, kind } => drop(world.watch(operator, ApiKind::ALL[kind])),
        Step::Answer { operator, which, late } => drop(world.answer_secret(operator, which, late)),
        Step::Settle { at } => world.settle(at),
        Step::Call { at, which } => drop(world.call(at, which)),
        Step::Send { at, kind } => world.send(at, ApiKind::ALL[kind]),
        Step::Receive { at, kind } => world.receive(at, ApiKind::ALL[kind]),
        Step::Poll { at } => world.poll(at),
        Step::Break { at } => world.break_connection(at),
        Step::Notice { at } => drop(world.notice_break(at)),
        Step::ReadLedgers { operator } => world.read_ledgers(operator),
        Step::DelayLedgers { operator } => world.delay_ledgers(operator),
        Step::Pass { seconds } => world.pass(seconds),
    }
}

/// Runs the steps and returns the violations.
fn violations(fault: Fault, steps: &[Step]) -> Vec<String> {
    let mut world = World::new(fault);
    for (release, app) in
        [(Release::V1_18, APPS[0]), (Release::V1_18_0, APPS[1]), (Release::V1_17, APPS[0]), (Release::V1_16, APPS[1])]
    {
        world.start_sidecar(release, NAMESPACES[0], app, None);
    }
    for step in steps {
        play(&mut world, step);
        if !world.violations.is_empty() {
            return world.violations;
        }
    }
    world.heal();
    // A canary that got a bad version and its correction exits, and only its next start shows that the second one works.
    if !world.ended.is_empty() {
        world.restart_exited();
        world.settle_all(3);
    }
    world.check_convergence();
    if fault == Fault::None {
        world.check_rebuild();
    }
    world.check_finished_changes();
    world.violations
}

/// By default the runs are always the same. With `PROPTEST_CASES` that number of random runs is made.
fn config() -> ProptestConfig {
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    if std::env::var_os("PROPTEST_CASES").is_some() {
        config
    } else {
        ProptestConfig { cases: RUNS, rng_seed: RngSeed::Fixed(1), ..config }
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn no_sidecar_is_harmed_and_every_change_arrives(steps in steps()) {
        prop_assert_eq!(violations(Fault::None, &steps).into_iter().next(), None);
    }
}

fn object(kind: ApiKind, name: usize, secret: usize) -> Step {
    let kind = kind.index();
    Step::Store { kind, namespace: 0, name, spec: 0, secret, elsewhere: false, scopes: 0, label: 0, bad: false }
}

/// The object `a`. As a Component without a Secret, it does not start.
fn bad_object(kind: ApiKind, secret: usize, scopes: usize) -> Step {
    let kind = kind.index();
    Step::Store { kind, namespace: 0, name: 0, spec: 0, secret, elsewhere: false, scopes, label: 0, bad: true }
}

/// The Configuration was just created, and no watch has reported it yet.
#[test]
fn a_sidecar_that_is_quicker_than_its_configuration_exits_and_nobody_harmed_it() {
    let steps = [
        Step::Start { release: 0, namespace: 0, app: 0, configuration: 1 },
        Step::List { operator: 0, kind: ApiKind::Configuration.index() },
        object(ApiKind::Configuration, 1, 4),
        Step::Call { at: 4, which: 0 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// A reference to a Secret was just added to the Configuration, and the Secret is read late.
#[test]
fn a_sidecar_that_starts_with_the_last_complete_configuration_reloads_for_the_next() {
    let steps = [
        object(ApiKind::Configuration, 1, 4),
        Step::List { operator: 0, kind: ApiKind::Configuration.index() },
        object(ApiKind::Configuration, 1, 0),
        Step::List { operator: 0, kind: ApiKind::Configuration.index() },
        Step::Start { release: 2, namespace: 0, app: 0, configuration: 1 },
        Step::Answer { operator: 0, which: 0, late: true },
        Step::Call { at: 4, which: 0 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// The operator restarts while one Component refers to an invalid name of a Secret and another one was deleted.
#[test]
fn a_component_deleted_while_no_operator_ran_goes_although_polls_are_refused() {
    let steps = [
        object(ApiKind::Component, 1, 0),
        Step::Secret { namespace: 0, name: 0, keys: 1, value: 0 },
        Step::List { operator: 0, kind: ApiKind::Component.index() },
        Step::Answer { operator: 0, which: 0, late: false },
        Step::Delete { kind: ApiKind::Component.index(), namespace: 0, name: 1 },
        Step::List { operator: 0, kind: ApiKind::Resiliency.index() },
        object(ApiKind::Component, 0, 3),
        Step::Call { at: 0, which: 0 },
        Step::Call { at: 4, which: 0 },
        Step::Restart { operator: 0 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// The sidecar resolves a header of the endpoint itself, so it would take a repetition for a change.
#[test]
fn a_change_that_a_sidecar_received_is_not_repeated_after_its_connection_broke() {
    let kind = ApiKind::HttpEndpoint.index();
    let endpoint = |spec| Step::Store {
        kind,
        namespace: 0,
        name: 0,
        spec,
        secret: 4,
        elsewhere: true,
        scopes: 0,
        label: 0,
        bad: false,
    };
    let steps = [
        endpoint(0),
        Step::ListAll { operator: 0 },
        Step::Start { release: 3, namespace: 0, app: 0, configuration: 2 },
        Step::Settle { at: 4 },
        endpoint(1),
        Step::Watch { operator: 0, kind },
        Step::Send { at: 4, kind },
        Step::Receive { at: 4, kind },
        Step::Break { at: 4 },
        Step::Settle { at: 4 },
        Step::Notice { at: 4 },
        Step::Settle { at: 4 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// The sidecar gets no `DELETED`, and the new object has a lower generation than the one that it runs.
#[test]
fn an_object_that_was_created_again_while_a_sidecar_of_1_19_was_away_arrives() {
    for kind in [ApiKind::Component, ApiKind::McpServer, ApiKind::Subscription] {
        let (first, kind) = (object(kind, 0, 4), kind.index());
        let steps = [
            first.clone(),
            first,
            Step::ListAll { operator: 0 },
            Step::Start { release: 4, namespace: 0, app: 0, configuration: 2 },
            Step::Settle { at: 4 },
            Step::Break { at: 4 },
            Step::Delete { kind, namespace: 0, name: 0 },
            Step::Store {
                kind,
                namespace: 0,
                name: 0,
                spec: 1,
                secret: 4,
                elsewhere: false,
                scopes: 0,
                label: 0,
                bad: false,
            },
        ];
        assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
    }
}

#[test]
fn a_new_operator_reloads_no_sidecar_for_an_endpoint_that_is_older_than_its_pod() {
    let kind = ApiKind::HttpEndpoint.index();
    let steps = [
        Step::Store {
            kind,
            namespace: 1,
            name: 0,
            spec: 0,
            secret: 4,
            elsewhere: true,
            scopes: 0,
            label: 0,
            bad: false,
        },
        Step::ListAll { operator: 0 },
        Step::Pass { seconds: 5 },
        Step::Start { release: 3, namespace: 1, app: 0, configuration: 2 },
        Step::Settle { at: 4 },
        Step::Restart { operator: 0 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
    assert_ne!(violations(Fault::RepeatsEverything, &steps), Vec::<String>::new());
}

#[test]
fn a_new_operator_learns_from_the_ledger_what_a_sidecar_has_missed() {
    let kind = ApiKind::HttpEndpoint.index();
    let endpoint = |spec| Step::Store {
        kind,
        namespace: 0,
        name: 0,
        spec,
        secret: 4,
        elsewhere: true,
        scopes: 0,
        label: 0,
        bad: false,
    };
    for missed in [Step::Delete { kind, namespace: 0, name: 0 }, endpoint(1)] {
        let mut steps = vec![endpoint(0), Step::ListAll { operator: 0 }, Step::Settle { at: 0 }];
        steps.extend([Step::Restart { operator: 0 }, missed]);
        assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
        assert_ne!(violations(Fault::KeepsNoLedger, &steps), Vec::<String>::new());
    }
}

/// A Component that does not start is changed to one whose Secret cannot exist.
#[test]
fn a_reload_that_waits_for_an_unfinished_trial_arrives_after_the_correction() {
    let steps = [
        Step::Start { release: 0, namespace: 0, app: 0, configuration: 0 },
        Step::ListAll { operator: 0 },
        bad_object(ApiKind::Component, 4, 0),
        bad_object(ApiKind::Component, 3, 2),
        bad_object(ApiKind::Resiliency, 0, 2),
        Step::Start { release: 2, namespace: 0, app: 1, configuration: 2 },
        Step::Call { at: 5, which: 2 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// A Component on trial gets a reference to a missing Secret, and a sidecar starts with that version.
#[test]
fn the_end_of_a_trial_does_not_take_a_sidecar_back_to_an_older_version() {
    let steps = [
        object(ApiKind::Component, 0, 0),
        object(ApiKind::Component, 1, 4),
        Step::ListAll { operator: 0 },
        Step::List { operator: 0, kind: ApiKind::Component.index() },
        object(ApiKind::Component, 1, 0),
        Step::Start { release: 2, namespace: 0, app: 0, configuration: 2 },
        object(ApiKind::Configuration, 0, 0),
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// The sidecar has come from another replica, and its connection breaks while the reload waits for a trial.
#[test]
fn a_reload_that_waits_for_a_trial_outlasts_a_broken_connection() {
    let steps = [
        Step::ListAll { operator: 1 },
        Step::Call { at: 1, which: 1 },
        Step::Call { at: 1, which: 5 },
        bad_object(ApiKind::Component, 0, 0),
        Step::Settle { at: 1 },
        Step::Restart { operator: 1 },
        bad_object(ApiKind::Component, 4, 2),
        bad_object(ApiKind::HttpEndpoint, 4, 2),
        Step::Settle { at: 1 },
        Step::Break { at: 1 },
        Step::Settle { at: 1 },
    ];
    assert_eq!(violations(Fault::None, &steps), Vec::<String>::new());
}

/// Number of runs by default. They are enough to notice each [`Fault`].
const RUNS: u32 = 96;

#[test]
fn each_fault_is_noticed() {
    for fault in [Fault::DeletesUnreadable, Fault::WaitsForSecrets] {
        let mut runner = TestRunner::deterministic();
        let noticed = (1..=RUNS).find(|_| {
            let steps = steps().new_tree(&mut runner).unwrap().current();
            !violations(fault, &steps).is_empty()
        });
        println!("{fault:?}: noticed in run {noticed:?}");
        assert!(noticed.is_some(), "{fault:?}");
    }
}

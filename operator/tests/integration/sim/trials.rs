//! A namespace of running sidecars gets one bad change, amid everything else that may happen to them.

use proptest::prelude::*;

use super::*;

const SIDECARS: usize = 6;

fn component(spec: u32, bad: bool) -> Step {
    let kind = ApiKind::Component.index();
    Step::Store { kind, namespace: 0, name: 0, spec, secret: 4, elsewhere: false, scopes: 0, label: 0, bad }
}

/// Sidecars of each release, on both operators, that run a Component unless it `is_new`.
fn running(fault: Fault, is_new: bool) -> World {
    let mut world = World::new(fault);
    play(&mut world, &object(ApiKind::Configuration, 0, 4));
    if !is_new {
        play(&mut world, &component(0, false));
    }
    for number in 0..SIDECARS {
        let release = Release::ALL[Release::ALL.len() - 1 - number % 4];
        world.start_sidecar(release, NAMESPACES[0], APPS[number % 2], Some(CONFIGURATIONS[0]));
    }
    world.settle_all(2);
    for at in 0..SIDECARS / 2 {
        world.break_connection(at);
        world.call(at, 1);
    }
    world.settle_all(2);
    world
}

/// The steps that neither change an object nor take a sidecar away. An operator may restart only if `restarts`.
fn weather(restarts: bool) -> impl Strategy<Value = Vec<Step>> {
    steps().prop_map(move |mut steps| {
        steps.retain(|step| match step {
            Step::Store { .. } | Step::Delete { .. } | Step::Stop { .. } => false,
            Step::Restart { .. } | Step::Break { .. } => restarts,
            _ => true,
        });
        steps
    })
}

/// Plays a bad change, and returns how many running sidecars it has ended.
fn ended(fault: Fault, is_new: bool, during: &[Step], after: &[Step]) -> (World, usize) {
    let mut world = running(fault, is_new);
    for step in [component(1, true)].iter().chain(during) {
        play(&mut world, step);
    }
    world.settle_all(3);
    for step in after {
        play(&mut world, step);
    }
    world.settle_all(3);
    let ended = world.ended.values().sum();
    (world, ended)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: config().cases / 4, ..config() })]

    #[test]
    fn a_bad_change_ends_one_sidecar_for_each_operator_and_its_correction_reaches_all(
        is_new: bool, during in weather(false), after in weather(true),
    ) {
        let (mut world, ended) = ended(Fault::None, is_new, &during, &after);
        prop_assert!((1..=OPERATORS).contains(&ended), "{ended} have ended");
        world.heal();
        world.check_convergence();
        world.restart_exited();
        world.settle_all(3);
        world.check_convergence();
        prop_assert_eq!(world.violations.first(), None);
        prop_assert_eq!(world.ended.values().sum::<usize>(), ended);
    }
}

#[test]
fn without_a_trial_all_end_and_without_a_ledger_a_restart_ends_more() {
    let restarts = [Step::Restart { operator: 0 }, Step::Restart { operator: 1 }];
    let ended = |fault| ended(fault, false, &[], &restarts).1;
    assert_eq!([ended(Fault::None), ended(Fault::TriesNothing)], [OPERATORS, SIDECARS]);
    assert!(ended(Fault::KeepsNoLedger) > OPERATORS);
}

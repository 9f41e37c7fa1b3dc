//! Searches the life of a CA: two replicas whose values change and return, authorities that fail, commands, pods that
//! restart or stay for ever, and years. The certificates and sentry's decisions are real.

mod invariants;
mod world;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use proptest_state_machine::{ReferenceStateMachine, StateMachineTest, prop_state_machine};
use tokio::runtime::Runtime;

use super::site::{DAY, SETTLE};
use world::World;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Origin {
    Sentry,
    Authority,
    /// A user's CA with the path length 0.
    UpstreamsManual,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Values {
    authority: Option<usize>,
    allows_outage: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Service {
    OpenBao,
    CertManager,
    /// Its issuers have the path length 0.
    Strict,
    Down,
    /// A cert-manager whose answers are no CA.
    Useless,
}

#[derive(Clone, Copy, Debug)]
pub enum Change {
    Nothing,
    Upgrade(Values),
    /// Only one replica gets the values.
    StuckUpgrade(Values),
    Rollback,
    RestartReplica(usize),
    Authority(usize, Service),
    Command(&'static str),
    RestartPod(usize),
    RestartPods,
}

struct Life;

impl ReferenceStateMachine for Life {
    /// With whether workflows are signed.
    type State = (Origin, bool);
    /// With the seconds that pass afterwards.
    type Transition = (Change, i64);

    fn init_state() -> BoxedStrategy<Self::State> {
        (select(vec![Origin::Sentry, Origin::Authority, Origin::UpstreamsManual]), any::<bool>()).boxed()
    }

    fn transitions(_: &Self::State) -> BoxedStrategy<Self::Transition> {
        use Service::{CertManager, Down, OpenBao, Strict, Useless};
        let values = (select(vec![None, Some(0), Some(1)]), prop::bool::weighted(0.15))
            .prop_map(|(authority, allows_outage)| Values { authority, allows_outage });
        let service = select(vec![OpenBao, CertManager, Strict, Down, Useless]);
        let change = prop_oneof![
            1 => Just(Change::Nothing),
            5 => values.clone().prop_map(Change::Upgrade),
            1 => values.prop_map(Change::StuckUpgrade),
            3 => Just(Change::Rollback),
            1 => (0..2usize).prop_map(Change::RestartReplica),
            3 => (0..2usize, service).prop_map(|(which, service)| Change::Authority(which, service)),
            4 => select(vec!["start", "cancel", "retire", "retire", "renew"]).prop_map(Change::Command),
            2 => (0..world::PODS).prop_map(Change::RestartPod),
            1 => Just(Change::RestartPods),
        ];
        (change, select(vec![0, SETTLE / 2, 6 * SETTLE, 6 * SETTLE, 2 * DAY, 35 * DAY, 100 * DAY])).boxed()
    }

    fn apply(state: Self::State, _: &Self::Transition) -> Self::State {
        state
    }
}

impl StateMachineTest for Life {
    type SystemUnderTest = (Runtime, World);
    type Reference = Self;

    fn init_test(&(origin, has_signed_histories): &(Origin, bool)) -> (Runtime, World) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let world = runtime.block_on(World::new(origin, has_signed_histories));
        (runtime, world)
    }

    fn apply(
        (runtime, mut world): (Runtime, World),
        _: &(Origin, bool),
        (change, seconds): (Change, i64),
    ) -> (Runtime, World) {
        runtime.block_on(world.change(change, seconds));
        (runtime, world)
    }

    fn teardown((runtime, mut world): (Runtime, World), _: (Origin, bool)) {
        runtime.block_on(world.the_manuals_remedies_work());
    }
}

prop_state_machine! {
    // A case takes seconds. PROPTEST_RNG_SEED chooses other ones.
    #![proptest_config(ProptestConfig {
        max_shrink_iters: 30,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(testkit::few_or_all(2, 50))
    })]

    #[test]
    fn sentry_signs_and_pods_trust_each_other_or_the_user_was_told_in_time(sequential 4..14 => Life);
}

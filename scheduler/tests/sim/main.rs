//! Simulates whole clusters of schedulers in Kubernetes, on one thread and with paused time.
//!
//! Raft, the hub, the job store, its upkeep and repair, and the services for streams are the real ones. The rest is
//! modelled:
//!
//! | module | has |
//! |---|---|
//! | [`operator`] | the course of a run: rollouts, scaling, faults, and the checks after them |
//! | [`stateful_set`] | Kubernetes, which goes by readiness |
//! | [`replica`] | start and stop of a replica, and its link to the leader |
//! | [`sidecar`] | daprd's rules for streams and host lists, and an app with jobs of all kinds |
//! | [`network`] | delays, cuts, cached DNS and the Service |
//! | [`drive`] | log and tables on a disk with limited throughput, which tears pages, flips bits and fills up |
//! | [`ledger`] | what happened to each job |
//!
//! `make sim-scheduler SEEDS=5000` plays more seeds, and `SIM_SEED=42 make sim-scheduler` replays one and prints what
//! happens.

mod drive;
mod ledger;
mod network;
mod operator;
mod replica;
mod sidecar;
mod stateful_set;
mod world;

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::Timestamp;
use parking_lot::Mutex;
use testkit::log::LogLines;
use testkit::seeds::{Violations, explore, replayed, survey, wanted};

use crate::operator::{Operator, STEPS, Step};
use crate::world::{World, ms};

/// Number of seeds in `make test`.
const FEW_SEEDS: u64 = 2;
/// The same in `make sim-scheduler`.
const ALL_SEEDS: u64 = 1000;
/// Among so many seeds, each kind of step is the first one twice.
const VARIED_SEEDS: u64 = 2 * STEPS.len() as u64;
/// A mistake must be noticed within so many seeds.
const ATTEMPTS: u64 = 60;
const EPOCH: Timestamp = Timestamp::constant(1_800_000_000, 0);

const DURABLE: &str = "an acknowledged job is on the disks of a majority";
const NONE_LOST: &str = "an acknowledged job is delivered or stored";
const NONE_EARLY: &str = "no job runs before its time, whatever one clock says";
const LIMITED: &str = "no more jobs run at once than their limit allows";
const NO_ROOM: &str = "no job is stored while a volume is full";
const CALM: &str = "a follower that pauses for some seconds stays in the list";
const ONE_CLUSTER: &str = "there is one cluster";
const IN_TIME: &str = "a pause of the majority or a wrong clock delays jobs little";
const ONCE: &str = "a pause of the majority or a handover repeats no job";
const EQUAL: &str = "all replicas end with equal rows";
const HEALS: &str = "no replica fails, and the cluster becomes whole again";

/// A fault of the scheduler that the simulation must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    /// A replica ends all streams after 2.8 s without a leader.
    EndsStreams,
    /// Replicas that stop or are silent lose their votes, and a pod is ready as soon as it runs.
    Shrinks,
    /// A replica with `--force-new-cluster` does not hear the others when it asks them.
    ForcesUnasked,
    /// The checkpoints of the replica with this ordinal lack the jobs of the next day.
    Forgets(usize),
}

/// Plays a seed up to its first violation. `steps`: what the operator chooses from.
fn play(seed: u64, mistake: Option<Mistake>, steps: &[Step]) -> Arc<World> {
    simulate(seed, mistake, async |world| Operator::new(world).run(steps).await)
}

fn simulate(seed: u64, mistake: Option<Mistake>, course: impl AsyncFnOnce(&Arc<World>)) -> Arc<World> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        raft::seed_thread(seed);
        scheduler::replica::simulate_clock(EPOCH);
        let world = World::new(seed, mistake);
        tokio::select! {
            biased;
            () = world.failed.cancelled() => {}
            () = note_log(&world), if replayed().is_some() => {}
            () = course(&world) => {}
        }
        world.switch_off();
        world
    })
}

/// Adds the log of the Raft layer to the history.
async fn note_log(world: &World) {
    let (log, mut noted) = (LogLines::of("raft"), 0);
    loop {
        tokio::time::sleep(ms(10)).await;
        if log.count() > noted {
            log.all().drain(noted..).for_each(|line| world.note(format_args!("    {line}")));
            noted = log.count();
        }
    }
}

#[test]
fn clusters_keep_their_jobs_and_deliver_them() {
    if let Some(seed) = replayed() {
        let world = play(seed, None, &STEPS);
        println!("{}", world.history.lock().join("\n"));
        return assert_eq!(world.violations(), Violations::new());
    }
    let (seeds, seen) = (wanted(FEW_SEEDS, ALL_SEEDS), Mutex::new(BTreeSet::<&str>::new()));
    let found = survey("scheduler clusters", seeds.clone(), |seed| {
        let world = play(seed, None, &STEPS);
        seen.lock().extend(world.seen.lock().iter());
        world.violations()
    });
    assert_eq!(found, Violations::new());
    if seeds.end - seeds.start >= VARIED_SEEDS {
        let all = ["checkpoint sent", "large job", "outdated DNS", "repair", "stand-in", "stream waits for its calls"];
        assert_eq!(seen.into_inner(), all.into(), "the seeds must reach all of these");
    }
}

#[test]
#[ignore = "searches many seeds: run `make sim-scheduler`"]
fn mistakes_are_noticed() {
    for (mistake, steps, invariant) in [
        (Mistake::EndsStreams, &[Step::PauseMajority][..], ONCE),
        (Mistake::EndsStreams, &[Step::PauseMajority], IN_TIME),
        (Mistake::Shrinks, &[Step::Rollout, Step::PowerLoss], DURABLE),
        (Mistake::ForcesUnasked, &[Step::LeaveForced], ONE_CLUSTER),
        (Mistake::Forgets(0), &[Step::Pause], NONE_LOST),
        (Mistake::Forgets(1), &[Step::Pause], EQUAL),
    ] {
        let play = |seed| play(seed, Some(mistake), steps).violations();
        let found = explore(0..ATTEMPTS, play, |found| found.contains_key(invariant));
        assert!(found.contains_key(invariant), "{mistake:?} went unnoticed: {found:?}");
    }
}

/// Nobody can tell it that its clock is wrong, so it follows a jump that lasts.
#[test]
fn a_single_replica_gets_its_recurring_jobs_back_when_its_clock_returns() {
    let world = simulate(1, None, async |world| Operator::alone(world).outlast_jump().await);
    assert_eq!(world.violations(), Violations::new());
}

/// tokio has no seed for the order in which it wakes the waiters of a channel. So events of one instant may come in
/// another order, and now and then a replay needs another attempt.
#[test]
#[ignore = "plays a seed up to five times: run `make sim-scheduler`"]
fn a_seed_gives_the_same_history_again() {
    testkit::log::switch_off();
    let history = || BTreeSet::from_iter(play(0, None, &STEPS).history.lock().clone());
    let mut histories = BTreeSet::new();
    assert!((0..5).any(|_| !histories.insert(history())), "five runs had five histories");
}

//! The course of a run: an operator and bad luck take some steps under load. Then the cluster must have all jobs.
//!
//! Steps overlap. But a second disk is lost only when the cluster has recovered from the first one, and the number of
//! replicas changes only while nothing else happens.

mod hardware;
mod pressure;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::Machine;
use raft::core::majority;
use runtime::CancellationToken;
use scheduler::core::state::layout;
use scheduler::core::{PART, Row};
use scheduler::storage::replicated_state::ReplicatedState;
use tokio::time::{Instant, sleep, sleep_until};

use crate::ledger::{Job, Kind, NEXT_DAY, Order, named};
use crate::replica::{Process, State};
use crate::sidecar::Sidecar;
use crate::stateful_set::Template;
use crate::world::{World, ms};
use crate::{EQUAL, HEALS, IN_TIME, NONE_LOST, ONCE};

const STEPS_PER_RUN: usize = 6;
/// Time limit for anything that must happen.
const PATIENCE: Duration = Duration::from_mins(3);
/// How long after a pause of the majority a due job may still wait. If a follower stands for election just as the old
/// leader continues, both lose, and the next election comes after the voters' lease.
const LATENESS: Duration = Duration::from_secs(4);
/// What a replica does about an event, it has begun within this time.
const AFTERMATH: Duration = Duration::from_secs(5);
const LONG: Order = Order { due_in: ms(0), takes: ms(20_000), size: 10, kind: Kind::Once };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Rollout,
    Scale,
    /// Evicts each pod.
    Drain,
    Crash,
    PowerLoss,
    /// All machines lose power.
    Blackout,
    Pause,
    PauseMajority,
    Partition,
    LoseDisk,
    /// Sets `--force-new-cluster` for a healthy cluster, and forgets it.
    LeaveForced,
    /// Loses all disks but one, and uses `--force-new-cluster` as documented.
    Recover,
    FlipBit,
    FillVolume,
    /// The clock of one replica is a day wrong for a while.
    Jump,
    /// Many reminders wait for their limit, while the leader changes.
    Burst,
    /// A follower gets no CPU for some seconds.
    Starve,
}

pub const STEPS: [Step; 17] = [
    Step::Rollout,
    Step::Scale,
    Step::Drain,
    Step::Crash,
    Step::PowerLoss,
    Step::Blackout,
    Step::Pause,
    Step::PauseMajority,
    Step::Partition,
    Step::LoseDisk,
    Step::LeaveForced,
    Step::Recover,
    Step::FlipBit,
    Step::FillVolume,
    Step::Jump,
    Step::Burst,
    Step::Starve,
];

pub struct Operator {
    world: Arc<World>,
    sidecars: [Arc<Sidecar>; 2],
    has_volumes: bool,
    /// A disk was lost since the cluster was whole.
    is_fragile: bool,
    /// End of the last pause or partition.
    calm_from: Instant,
}

/// Schedules about two jobs in a second.
async fn load(world: Arc<World>, sidecars: [Arc<Sidecar>; 2]) {
    for sidecar in sidecars.iter().cycle() {
        sleep(ms(world.draw("load", 1..1000))).await;
        let (due_in, takes) = (ms(world.draw("due", 0..3000)), ms(world.draw("takes", 0..50)));
        let short = Order { due_in, takes, size: 100 << world.draw("size", 0..4), kind: Kind::Once };
        let order = match world.draw("kind", 0..100) {
            0 => Order { size: PART + 1000, ..short },
            1..6 => LONG,
            6..12 => Order { kind: Kind::Ticks(4), ..short },
            12..18 => Order { kind: Kind::Fails(2), ..short },
            18..24 => Order { kind: Kind::Limited, ..short },
            _ => short,
        };
        sidecar.schedule(if world.draw("stays", 0..4) == 0 { Order { due_in: NEXT_DAY, ..order } } else { order });
    }
}

/// All that must be equal on the replicas.
fn rows(state: &ReplicatedState) -> (Vec<Row>, proto::jobs::v1::Header) {
    let rows = state.jobs().rows().range(&[], layout::END.into());
    (rows.filter(|(key, _)| ![layout::HEADER, layout::META].contains(&&**key)).collect(), state.jobs().header())
}

impl Operator {
    pub fn new(world: &Arc<World>) -> Self {
        let has_volumes = world.fixed("volumes", 0..3) > 0;
        let mut set = world.set.lock();
        set.template = Template { revision: 0, replicas: 3, forced: (world.fixed("forced", 0..6) == 0).then_some(0) };
        (set.has_volumes, world.ledger.lock().replicas) = (has_volumes, 3);
        world.note(format_args!("volumes: {has_volumes}"));
        world.spawn(world.clone().run_kubernetes());
        let sidecars = [0, 1].map(|number| Sidecar::start(world, number));
        Self { world: world.clone(), sidecars, has_volumes, is_fragile: true, calm_from: Instant::now() }
    }

    pub async fn run(mut self, steps: &[Step]) {
        let (world, stop) = (self.world.clone(), CancellationToken::new());
        let load = stop.clone().run_until_cancelled_owned(load(world.clone(), self.sidecars.clone()));
        world.spawn(async move { load.await.unwrap_or_default() });
        self.until_whole().await;
        let mut next = usize::try_from(world.seed()).expect("it fits") % steps.len();
        for _ in 0..STEPS_PER_RUN {
            sleep(ms(world.draw("gap", 1..6000))).await;
            world.note(format_args!("== {:?}", steps[next]));
            self.take(steps[next]).await;
            next = world.index("step", steps.len());
        }
        self.until_whole().await;
        stop.cancel();
        sleep(AFTERMATH).await;
        self.check_end().await;
    }

    async fn take(&mut self, step: Step) {
        let world = self.world.clone();
        let replaces_pods = matches!(step, Step::Rollout | Step::Drain | Step::PowerLoss | Step::LeaveForced);
        if step == Step::LoseDisk || (replaces_pods && !self.has_volumes) {
            if self.is_fragile {
                self.until_whole().await;
            }
            self.is_fragile = true;
        }
        let (replicas, time) = (world.template().replicas, ms(world.draw("time", 500..25_000)));
        let one = world.index("one", replicas);
        match step {
            Step::Rollout => self.change(|template| template.revision += 1),
            Step::LeaveForced => self.change(|template| template.forced = Some(one)),
            Step::Scale => self.scale().await,
            Step::Drain => {
                for ordinal in 0..replicas {
                    self.until(HEALS, "an eviction", || world.set.lock().evict(&world, ordinal)).await;
                }
            }
            Step::PowerLoss => world.set.lock().kill(&world, one, State::Lost),
            Step::Blackout if self.has_volumes => {
                (0..replicas).for_each(|each| world.set.lock().kill(&world, each, State::Lost));
            }
            Step::LoseDisk if replicas > 1 => self.lose_disk(one),
            Step::Recover if replicas > 1 && self.has_volumes => self.recover(one).await,
            Step::Crash | Step::Blackout | Step::LoseDisk | Step::Recover => {
                world.set.lock().kill(&world, one, State::Ended);
            }
            Step::Pause => world.processes().get(one).into_iter().for_each(|process| self.pause(process, time)),
            Step::PauseMajority => self.pause_majority(one, ms(world.draw("majority", 3000..10_000))).await,
            Step::FlipBit => self.flip_bit(one).await,
            Step::FillVolume => self.fill_volume(one, time).await,
            Step::Jump => self.jump(one, time).await,
            Step::Burst => self.burst().await,
            Step::Starve => self.starve(one).await,
            Step::Partition => {
                // It may still reach one of the others.
                let (reached, until) = (world.index("reached", 2 * replicas), Instant::now() + time);
                let cut = (0..replicas).filter(|other| *other != reached).map(|other| (one.min(other), one.max(other)));
                world.note(format_args!("scheduler-{one} reaches only scheduler-{reached} for {time:?}"));
                world.network.lock().cuts.extend(cut.map(|pair| (pair, until)));
                self.calm_from = self.calm_from.max(until);
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut Template)) {
        change(&mut self.world.set.lock().template);
    }

    fn pause(&mut self, process: &Arc<Process>, time: Duration) {
        let (world, process) = (self.world.clone(), process.clone());
        process.set_state(&world, State::Suspended);
        self.calm_from = self.calm_from.max(Instant::now() + time);
        self.world.spawn(async move {
            sleep(time).await;
            process.set_state(&world, State::Running);
        });
    }

    fn lose_disk(&self, ordinal: usize) {
        let mut set = self.world.set.lock();
        set.kill(&self.world, ordinal, State::Lost);
        set.drives.remove(&ordinal);
    }

    async fn scale(&mut self) {
        self.until_whole().await;
        // A single replica without a volume loses its jobs at each restart.
        let is_single = self.has_volumes && self.world.draw("single", 0..2) == 0;
        let before = self.world.template().replicas;
        let replicas = if before != 3 {
            3
        } else if is_single {
            1
        } else {
            5
        };
        self.world.ledger.lock().replicas = replicas.min(before);
        self.change(|template| template.replicas = replicas);
        self.until_whole().await;
    }

    async fn recover(&mut self, survivor: usize) {
        // The flag has an effect only after a start without it.
        self.change(|template| template.forced = None);
        self.until_whole().await;
        let others: Vec<_> = self.world.set.lock().drives.keys().copied().filter(|other| *other != survivor).collect();
        for other in others {
            self.lose_disk(other);
        }
        sleep(ms(3000)).await;
        {
            let mut ledger = self.world.ledger.lock();
            (ledger.cluster, ledger.replicas) = (None, 1);
            // Only the last jobs may be missing on this disk.
            let is_last = |job: &Job| job.acknowledged.is_some_and(|at| at.elapsed() < ms(4000));
            let lost = ledger.jobs.iter_mut().filter(|job| is_last(job) && !job.copies.contains_key(&survivor));
            lost.for_each(|job| job.acknowledged = None);
        }
        self.change(|template| template.forced = Some(survivor));
        self.until_whole().await;
    }

    /// Suspends a majority while long jobs run on the streams, and short ones become due.
    async fn pause_majority(&mut self, first: usize, time: Duration) {
        let (processes, world) = (self.until_calm().await, self.world.clone());
        let earlier = world.ledger.lock().jobs.len();
        // In some runs each stream has one.
        (0..world.draw("long jobs", 8..30)).for_each(|_| self.sidecars[0].schedule(LONG));
        for second in 0..12 {
            self.sidecars[1].schedule(Order { due_in: ms(1000 * second), ..Order::default() });
        }
        sleep(ms(world.draw("pause", 1000..2000))).await;
        processes
            .iter()
            .cycle()
            .skip(first)
            .take(majority(processes.len()))
            .for_each(|process| self.pause(process, time));
        let resumed = Instant::now() + time;
        sleep(time + LATENESS + AFTERMATH).await;
        for (number, job) in world.ledger.lock().jobs.iter().enumerate().skip(earlier) {
            let began = job.calls.first().copied().unwrap_or_else(Instant::now);
            let late = job.due().map(|due| began.saturating_duration_since(due.max(resumed))).unwrap_or_default();
            if late > LATENESS {
                world.violate(IN_TIME, &format!("job {number} waited {late:?} longer than a pause of {time:?}"));
            }
            if job.calls.len() > 1 && matches!(job.order.kind, Kind::Once | Kind::Limited) {
                world.violate(ONCE, &format!("job {number} ran again after a pause of {time:?}"));
            }
        }
    }

    /// Waits until the cluster is whole, and sidecars have all their streams. Returns the replicas.
    async fn until_calm(&mut self) -> Vec<Arc<Process>> {
        self.until_whole().await;
        let processes = self.world.processes();
        self.until(HEALS, "all streams", || self.sidecars.iter().all(|sidecar| sidecar.is_connected_to(&processes)))
            .await;
        // Deliveries on earlier streams are repeated meanwhile.
        sleep(AFTERMATH).await;
        processes
    }

    /// Waits for a condition, which the invariant demands.
    async fn until(&self, invariant: &'static str, what: &str, condition: impl Fn() -> bool) {
        let began = Instant::now();
        while !condition() {
            if began.elapsed() > PATIENCE {
                let status = |process: &Arc<Process>| process.parts().map(|parts| parts.replica.node.status());
                let all: Vec<_> = self.world.processes().iter().map(status).collect();
                self.world.violate(invariant, &format!("waited in vain for {what}: {all:?}"));
            }
            sleep(ms(250)).await;
        }
    }

    /// Waits until the rollout is over, and exactly the wanted replicas vote.
    async fn until_whole(&mut self) {
        sleep_until(self.calm_from).await;
        let (world, replicas) = (&self.world, self.world.template().replicas);
        let votes = |process: &Arc<Process>| {
            let status = process.parts().map(|parts| parts.replica.node.status());
            status.is_some_and(|status| status.quorum && status.votes && status.voters == replicas)
        };
        let is_sound = |ordinal| !world.set.lock().drives[&ordinal].is_damaged.load(Ordering::Relaxed);
        let is_rolled_out = || {
            let is_rolled_out = world.set.lock().is_rolled_out(world);
            is_rolled_out && (0..replicas).all(is_sound)
        };
        self.until(HEALS, "a whole cluster", || is_rolled_out() && world.processes().iter().all(votes)).await;
        world.note(format_args!("the cluster is whole"));
        (world.ledger.lock().replicas, self.is_fragile) = (replicas, false);
    }

    /// Each replica must have exactly the jobs of the next day, in memory and after a loss of power.
    async fn check_end(&self) {
        let world = &self.world;
        let replicas: Vec<_> = world.processes().iter().filter_map(|process| Some(process.parts()?.replica)).collect();
        let stored = || -> Vec<_> {
            let keys: Vec<_> =
                replicas[0].machine.with(|state| state.jobs().all().map(|job| job.spec.key.clone()).collect());
            keys.iter().flat_map(|key| named(key.as_bytes())).collect()
        };
        let stays = |number: &usize| world.ledger.lock().stays(*number);
        let all_rows = || replicas.iter().map(|replica| replica.machine.with(|state| rows(state))).collect::<Vec<_>>();
        self.until(NONE_LOST, "the delivery of all due jobs", || stored().iter().all(stays)).await;
        let jobs = world.ledger.lock().jobs.len();
        for number in 0..jobs {
            let is_owed = || {
                let job = &world.ledger.lock().jobs[number];
                job.acknowledged.is_some() && !job.is_done()
            };
            // A late request may just have been acknowledged, and a follower applies it after the leader.
            let what = format!("job {number}: {:?}", world.ledger.lock().jobs[number]);
            self.until(NONE_LOST, &what, || !is_owed() || stored().contains(&number)).await;
        }
        // A replica applies what a majority has synced, also while its own disk still writes it.
        let are_idle = || world.set.lock().drives.values().all(|drive| drive.is_idle());
        self.until(EQUAL, "equal rows", || are_idle() && all_rows().windows(2).all(|pair| pair[0] == pair[1])).await;
        let (expected, mut set) = (all_rows(), world.set.lock());
        for (ordinal, expected) in expected.into_iter().enumerate() {
            set.kill(world, ordinal, State::Lost);
            let (store, volume) = set.drives[&ordinal].mount(&raft::Faults::default()).expect("the log opens");
            if rows(&Machine::read_stopped(store, volume).expect("the jobs are readable")) != expected {
                world.violate(EQUAL, &format!("the disk of scheduler-{ordinal} has other rows than its memory had"));
            }
        }
    }
}

//! A simulation of a cluster: its members with their copies of the jobs, the leader, and sidecars. These faults happen
//! for a minute:
//!
//! - Replicas crash, lose their disks, are suspended, or are cut off from the others, and connections break. If the
//!   leader has no majority, another one follows.
//! - Members leave in order, and others join: there are one to five. Leaders hand over.
//! - Disks are slow or full.
//! - The clocks of the leaders differ, and leap.
//! - Sidecars open and end their streams, stop reading them, or vanish without ending them.
//!
//! Then all faults end, and due jobs must be delivered in time, and every job to its end.
//!
//! Raft does not run here: `leadership` models what it guarantees. Placement's simulation shows these guarantees with
//! the same crate `raft`, its elections, logs and disks. Here each result of a job is an entry of the log, so they
//! would take almost all the time.
//!
//! A seed determines the whole run. `make sim-scheduler SEEDS=5000` plays more seeds, and
//! `SIM_SEED=42 make sim-scheduler` replays one and prints what happens.

mod faults;
mod invariants;
mod leadership;
mod log;
mod replica;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use scheduler::core::{
    Command, Dispatcher, Event, Existing, FailurePolicy, Job, Jobs, Now, Outcome, Plan, Portion, Read, Record, Request,
    StreamId, Target,
};
use testkit::seeds::{Violations, explore, replayed, survey, wanted};

use self::invariants::{ALL_TICKS, CONSISTENT, IN_TIME, Invariants, NONE_LOST, ONE_OWNER};
use self::log::Log;
use self::replica::{Link, Mail, Replica, post, receive};
use super::model::{actor, app, at, put, spec, start};
use crate::ONE_CLUSTER;

/// Number of seeds in `make test`.
const SEEDS: u64 = 300;
/// Largest size of the cluster.
const MOST: usize = 5;
/// Jobs of the limited actor type that may be under way at a time, and those of them with the concurrency key.
const LIMITS: (u32, u32) = (2, 1);
const CONCURRENCY_KEY: &str = "key";
const FAULTS_END: SignedDuration = SignedDuration::from_secs(60);
/// Time limit for the delivery of all jobs.
const END: SignedDuration = SignedDuration::from_secs(900);

/// Mistakes that the service could make. The simulation must notice each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    None,
    /// A leader does not wait for replicas to report their streams.
    NoHold,
    /// Deliveries that a sidecar does not read are not taken back.
    KeepUnread,
    /// The leader does not repeat a record that could not be written.
    NoRetry,
    /// Answers that are not in the log are not reported to the leader.
    ForgetAnswers,
    /// Replicas that were away continue without the snapshot.
    SkipSnapshot,
    /// Jobs end after their first tick.
    EndEarly,
    /// Jobs continue after their expiry.
    IgnoreExpiry,
}

/// A delivery that a sidecar works on.
struct Work {
    stream: StreamId,
    id: u64,
    job: Arc<Job>,
    until: Timestamp,
    outcome: Outcome,
}

struct World {
    random: StdRng,
    mistake: Mistake,
    /// Whether it prints what happens.
    is_replay: bool,
    now: Timestamp,
    /// Difference between the leader's clock and model time.
    leap: SignedDuration,
    /// All acknowledged jobs, whatever the replicas have.
    jobs: Jobs,
    log: Log,
    /// Proposed records and when they are committed, in log order.
    proposed: Mail<Record>,
    /// Records that could not be written.
    unwritten: Vec<Record>,
    is_disk_slow: bool,
    is_disk_full: bool,
    /// `None` while no replica leads.
    dispatcher: Option<Dispatcher>,
    /// The place of the replica that leads, or that led last.
    leader: usize,
    /// When it was elected.
    elected: Timestamp,
    /// When it last had a majority.
    proven: Timestamp,
    /// Reads of the leader that have not begun, and answers on their way to it.
    reads: Vec<Read>,
    portions: Vec<Portion>,
    replicas: [Replica; MOST],
    streams: BTreeSet<StreamId>,
    /// Streams that are not read, and what waits for them.
    unread: BTreeMap<StreamId, Vec<u64>>,
    /// Streams whose sidecar has vanished, and when their replica notices it.
    vanished: BTreeMap<StreamId, Timestamp>,
    work: Vec<Work>,
    invariants: Invariants,
}

fn targets() -> [Target; 3] {
    [app("a"), actor("t", "1"), actor("limited", "1")]
}

fn is_limited(job: &Job) -> bool {
    job.spec.target.audience == actor("limited", "").audience
}

/// The place of the replica that serves a stream. The number of a replica changes, but not modulo [`MOST`].
fn place(stream: StreamId) -> usize {
    usize::try_from(stream.replica).expect("small") % MOST
}

impl World {
    fn new(seed: u64, mistake: Mistake, is_replay: bool) -> Self {
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            mistake,
            is_replay,
            now: start(),
            leap: SignedDuration::ZERO,
            jobs: Jobs::default(),
            log: Log::new(mistake != Mistake::SkipSnapshot),
            proposed: Mail::new(),
            unwritten: vec![],
            is_disk_slow: false,
            is_disk_full: false,
            dispatcher: None,
            leader: 0,
            elected: start(),
            proven: start(),
            reads: vec![],
            portions: vec![],
            replicas: Default::default(),
            streams: BTreeSet::new(),
            unread: BTreeMap::new(),
            vanished: BTreeMap::new(),
            work: vec![],
            invariants: Invariants::default(),
        };
        world.found_cluster();
        world
    }

    /// Time since the model began.
    fn age(&self) -> SignedDuration {
        self.now.duration_since(start())
    }

    /// Returns the time on the leader's clocks.
    fn read_clocks(&self) -> Now {
        Now { clock: self.now + self.leap, ..at(self.now) }
    }

    fn after(&mut self, most: i64) -> Timestamp {
        self.now + SignedDuration::from_millis(self.random.random_range(0..=most))
    }

    fn note(&self, what: Arguments<'_>) {
        if self.is_replay {
            println!("{:>6} ms: {what}", self.age().as_millis());
        }
    }

    fn run(&mut self) {
        while self.invariants.first_violation.is_none() {
            self.now = self.after(150);
            match self.invariants.owed() {
                _ if self.age() < FAULTS_END => {
                    self.request();
                    self.disturb();
                }
                None => return,
                Some(job) if self.age() > END => {
                    let violation = format!("{} was not delivered to its end", job.name());
                    self.invariants.blame(IN_TIME, violation);
                }
                Some(_) => self.heal(),
            }
            self.check_leadership();
            self.connect();
            self.check_links();
            self.check_streams();
            self.write();
            self.replicate();
            self.read_jobs();
            self.carry_messages();
            self.answer();
            self.lead(Event::Tick);
            self.check();
        }
    }

    /// A client schedules, replaces or deletes a job. Without a leader, or while the disk is full, this is refused.
    fn request(&mut self) {
        if self.dispatcher.is_none() || self.is_disk_full || !self.random.random_ratio(1, 4) {
            return;
        }
        let target = &targets()[self.random.random_range(0..3)];
        let name = self.random.random_range(0..10).to_string();
        if self.random.random_ratio(1, 8) {
            return self.propose(Record::Delete(target.key(&name).expect("a valid name")));
        }
        let schedule = ["@every 1s", "@every 300ms", "*/2 * * * * *"][self.random.random_range(0..3)];
        let repeats = self.random.random_range(1..5);
        let request = Request {
            schedule: (repeats > 1).then(|| schedule.into()),
            due_time: (repeats == 1 || self.random.random()).then(|| "700ms".into()),
            ttl: (repeats > 1 && self.random.random_ratio(1, 4)).then(|| "2s".into()),
            repeats: Some(repeats),
            failure_policy: self.random.random::<bool>().then_some(FailurePolicy::Drop),
        };
        let now = self.read_clocks().clock;
        let mut spec = spec(target, &name, request, now).expect("a valid job");
        spec.concurrency_key = self.random.random::<bool>().then(|| CONCURRENCY_KEY.into());
        self.propose(put(spec, Existing::Replace, now));
    }

    fn propose(&mut self, record: Record) {
        if self.is_disk_full {
            return self.unwritten.push(record);
        }
        let committed = self.after(if self.is_disk_slow { 2000 } else { 20 });
        post(&mut self.proposed, committed, record);
    }

    /// The leader proposes records again that could not be written.
    fn write(&mut self) {
        if self.dispatcher.is_none() || self.is_disk_full {
            return;
        }
        for record in std::mem::take(&mut self.unwritten) {
            if self.mistake != Mistake::NoRetry {
                self.propose(record);
            }
        }
    }

    /// Passes an event to the leader, and carries out its commands.
    fn lead(&mut self, event: Event) {
        let now = self.read_clocks();
        let Some(dispatcher) = &mut self.dispatcher else { return };
        for command in dispatcher.step(now, event.compared_with(self.replicas[self.leader].state.jobs())) {
            match command {
                Command::Propose(record) => {
                    let record = self.spoil(record);
                    self.invariants.check_end(&record, &self.jobs, now.clock);
                    self.propose(record);
                }
                Command::Read(read) => self.reads.push(read),
                Command::Deliver { stream, job } => self.deliver(stream, job),
                Command::Parked { job, error } => {
                    self.invariants.blame(ALL_TICKS, format!("{}: {error}", job.name()));
                }
            }
        }
    }

    /// Changes the next state of a job if that is the injected mistake.
    fn spoil(&self, mut record: Record) -> Record {
        let Record::Settle { key, trigger, progress } = &mut record else { return record };
        let Some(job) = self.jobs.get(key).filter(|job| job.trigger() == *trigger) else { return record };
        match self.mistake {
            Mistake::EndEarly => *progress = None,
            Mistake::IgnoreExpiry if progress.is_none() => {
                let endless = Plan { expiry: None, ..job.spec.plan.clone() };
                let counter = job.progress.counter.next(job.progress.tick);
                *progress = endless.progress(counter, self.now).expect("the schedule was read before");
            }
            _ => {}
        }
        record
    }

    fn deliver(&mut self, stream: StreamId, job: Arc<Job>) {
        self.invariants.check_delivery(&job, self.read_clocks().clock);
        let arrival = self.after(30);
        let replica = &mut self.replicas[place(stream)];
        if replica.link >= Link::Open && replica.number == stream.replica {
            post(&mut replica.deliveries, arrival, (stream, job));
        }
    }

    fn carry_messages(&mut self) {
        for place in 0..MOST {
            while let Some(event) = receive(&mut self.replicas[place].events, self.now) {
                self.hear(place, event);
            }
            while self.replicas[place].condition.is_awake()
                && let Some((stream, job)) = receive(&mut self.replicas[place].deliveries, self.now)
            {
                self.give(stream, job);
            }
        }
    }

    /// A replica sends a job to a sidecar.
    fn give(&mut self, stream: StreamId, job: Arc<Job>) {
        let replica = &mut self.replicas[place(stream)];
        let Some(id) = replica.tracker.start(stream, job.clone(), replica.state.jobs()) else { return };
        if let Some(unread) = self.unread.get_mut(&stream) {
            return unread.push(id);
        }
        self.note(format_args!("{stream:?} gets {}: {:?}", job.name(), job.trigger()));
        let under_way: Vec<_> = self.work.iter().map(|work| &work.job).collect();
        self.invariants.check_work(&job, &under_way);
        let outcome = if self.random.random_ratio(1, 3) { Outcome::Failed } else { Outcome::Success };
        let until = self.after(2000);
        self.work.push(Work { stream, id, job, until, outcome });
    }

    /// Passes results of sidecars to the leader.
    fn answer(&mut self) {
        while let Some(done) = self.work.iter().position(|work| self.has_result(work)) {
            let Work { stream, id, job, outcome, .. } = self.work.remove(done);
            self.note(format_args!("{stream:?} has {outcome:?} for {:?}", job.trigger()));
            self.invariants.answer(job.trigger(), stream);
            let event = self.replicas[place(stream)].tracker.answer(stream, id, outcome);
            self.tell(place(stream), event.expect("it was given"));
        }
    }

    fn has_result(&self, work: &Work) -> bool {
        work.until <= self.now && self.is_awake(work.stream) && !self.vanished.contains_key(&work.stream)
    }

    fn check(&mut self) {
        if let Some(Err(violation)) = self.dispatcher.as_ref().map(Dispatcher::check) {
            self.invariants.blame(CONSISTENT, violation.to_string());
        }
        let under_way: Vec<_> = self.work.iter().map(|work| &work.job).collect();
        self.invariants.check_delays(&self.jobs, &under_way, self.now, self.leap);
    }
}

fn play(seed: u64, mistake: Mistake, is_replay: bool) -> Violations {
    let mut world = World::new(seed, mistake, is_replay);
    world.run();
    let at = world.age();
    let violation = world.invariants.first_violation.into_iter();
    let replay = format!("replay: SIM_SEED={seed} make sim-scheduler");
    violation.map(|(invariant, what)| (invariant, format!("seed {seed} at {at}: {what}; {replay}"))).collect()
}

#[test]
fn every_job_is_delivered_to_its_end_in_time_one_tick_after_another_and_within_limits() {
    // It uses all processors.
    let _alone = ONE_CLUSTER.blocking_lock();
    let found = match replayed() {
        Some(seed) => play(seed, Mistake::None, true),
        None => survey("scheduler", wanted(SEEDS), |seed| play(seed, Mistake::None, false)),
    };
    assert_eq!(found, Violations::new());
}

#[test]
fn mistakes_are_noticed() {
    let _alone = ONE_CLUSTER.blocking_lock();
    for (mistake, invariant) in [
        (Mistake::NoHold, ONE_OWNER),
        (Mistake::KeepUnread, IN_TIME),
        (Mistake::NoRetry, IN_TIME),
        (Mistake::ForgetAnswers, IN_TIME),
        (Mistake::SkipSnapshot, NONE_LOST),
        (Mistake::EndEarly, ALL_TICKS),
        (Mistake::IgnoreExpiry, ALL_TICKS),
    ] {
        let found = explore(0..SEEDS, |seed| play(seed, mistake, false), |found| found.contains_key(invariant));
        assert!(found.contains_key(invariant), "{mistake:?} went unnoticed: {found:?}");
    }
}

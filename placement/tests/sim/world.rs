//! The scheduler: a queue of events with their times, and one seeded random generator.
//!
//! Streams deliver in order, each message after its own delay. A lost leader takes its state machine and its
//! uncommitted records with it. The next leader starts from the replicated state.
//!
//! The state machine has its own clock. It never goes back, but it runs up to 5 % faster or slower than that of the
//! sidecars, and may *leap* ahead of it, as in a virtual machine that is moved. The leader's process may be *stalled*:
//! then messages wait, and limits expire before they are read. Raft may stall as well. Clients may vanish without
//! closing their connection, which the server notices by keepalive.

mod clock;
mod leader;
mod plan;
mod sidecars;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::{Dissemination, Event, Ledger, Message, Order, Record, Settings, SidecarVersion, StreamId};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use self::clock::Disturbance;
use super::sidecar::Sidecar;

const TYPES: [&str; 3] = ["a", "b", "c"];
/// Faults happen until this time.
pub const CHAOS: Duration = Duration::from_mins(1);
/// All sidecars must have the same table at this time. Holds, limits and reconnects are over by then.
pub const END: Duration = Duration::from_secs(150);

/// Above the delay of any message.
const TRAVEL: Duration = Duration::from_millis(25);

pub fn line(at: Duration, what: &impl Debug) -> String {
    format!("{:>9.3} {what:?}", at.as_secs_f64())
}

pub fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A fault that is injected to show that an invariant notices it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// LOCKs are acknowledged before the sidecars have ended their turns.
    SkippedAckCheck,
    SkippedHold,
    SecondLock,
    /// The state machine is not told that a stream was half-closed.
    UnnoticedEnd,
    /// UPDATEs without hosts are acknowledged before the sidecars got them.
    SkippedTypes,
    /// Hosts that gain actors from 1.16 sidecars are unlocked at once.
    SkippedDrain,
    /// One sidecar in ten gets no UNLOCK.
    LostUnlock,
    /// One limit is a little too short for healthy sidecars.
    HastyLimit,
}

#[derive(Clone, Debug)]
enum Happening {
    Connect(usize),
    ToServer(StreamId, Message),
    ToSidecar(usize, StreamId, Order),
    /// The sidecar notices the end of its stream.
    EndSeen(usize, StreamId),
    /// The server notices the end of the stream.
    Gone(StreamId),
    Committed(u64, Record),
    Tick,
    LeaderLost,
    LeaderElected,
    Crash(usize),
    Restart(usize),
    Reset(usize),
    Freeze(usize, Duration),
    Retype(usize),
    Heartbeat(usize),
    /// The clock of the state machine leaps ahead.
    Leap(Duration),
    /// The leader's process is suspended.
    Stall(Duration),
    Wake(Duration),
    /// Raft commits nothing for this time.
    StallLog(Duration),
}

impl Happening {
    /// Whether the event is handled by the leader's process.
    fn needs_leader(&self) -> bool {
        matches!(self, Self::Connect(_) | Self::ToServer(..) | Self::Gone(_) | Self::Committed(..) | Self::Tick)
    }
}

fn settings(fault: Fault) -> Settings {
    // Short, so that it happens during the simulation.
    let mut settings = Settings { forget: Duration::from_secs(35), ..Settings::default() };
    match fault {
        Fault::SkippedHold => settings.hold = Duration::ZERO,
        Fault::SkippedDrain => settings.limits.v116_drain = Duration::ZERO,
        Fault::HastyLimit => settings.limits.disseminate = ms(1900),
        _ => {}
    }
    settings
}

pub struct World {
    rng: StdRng,
    fault: Fault,
    verbose: bool,
    now: Duration,
    seq: u64,
    queue: BTreeMap<(Duration, u64), Happening>,
    pub sidecars: Vec<Sidecar>,
    machine: Option<Dissemination>,
    ledger: Ledger,
    leadership: u64,
    next_stream: u64,
    tick_at: Option<Duration>,
    owners: BTreeMap<StreamId, usize>,
    /// Arrival time of the last message on each stream and direction.
    arrivals: BTreeMap<(StreamId, bool), Duration>,
    lock_acks: BTreeMap<StreamId, u64>,
    /// Hosts whose end the server saw, unless they have a newer stream.
    departed: BTreeMap<Arc<str>, Duration>,
    pub rounds: u64,
    pub timeouts: u64,
    /// How far the state machine's clock is ahead, and its rate.
    ahead: Duration,
    rate: f64,
    /// Share of sidecars that vanish without closing their connection.
    silent: f64,
    stalled_until: Duration,
    log_stalled_until: Duration,
    /// When each table was proposed.
    proposed: BTreeMap<u64, Duration>,
    disturbances: Vec<Disturbance>,
    /// A healthy sidecar that lost its stream to a limit.
    pub punished: Option<String>,
    violation: Option<String>,
    history: Vec<(Duration, Happening)>,
    may_move_actors: bool,
}

impl World {
    pub fn new(seed: u64, fault: Fault, verbose: bool) -> Self {
        let mut world = Self::empty(seed, fault, verbose);
        (world.rate, world.silent) = (world.rng.random_range(0.95..1.05), 0.25);
        let count = world.rng.random_range(2..7);
        for index in 0..count {
            let sidecar = world.random_sidecar(index);
            world.sidecars.push(sidecar);
            let at = ms(world.rng.random_range(0..3000));
            world.schedule(at, Happening::Connect(index));
            world.schedule(ms(500), Happening::Heartbeat(index));
        }
        world.plan_chaos(count);
        world
    }

    /// Healthy 1.18 sidecars that connect on request.
    pub fn of_v118(seed: u64, count: usize) -> Self {
        let mut world = Self::empty(seed, Fault::None, false);
        for index in 0..count {
            let mut sidecar = world.random_sidecar(index);
            (sidecar.version, sidecar.types, sidecar.drain) = (SidecarVersion::V118, vec!["a".into()], ms(20));
            world.sidecars.push(sidecar);
        }
        world
    }

    fn empty(seed: u64, fault: Fault, verbose: bool) -> Self {
        let ledger = Ledger::default();
        let settings = settings(fault);
        Self {
            rng: StdRng::seed_from_u64(seed),
            fault,
            verbose,
            now: Duration::ZERO,
            seq: 0,
            queue: BTreeMap::new(),
            sidecars: Vec::new(),
            machine: Some(Dissemination::new(settings)),
            ledger,
            leadership: 0,
            next_stream: 0,
            tick_at: None,
            owners: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            lock_acks: BTreeMap::new(),
            departed: BTreeMap::new(),
            rounds: 0,
            timeouts: 0,
            ahead: Duration::ZERO,
            rate: 1.0,
            silent: 0.0,
            stalled_until: Duration::ZERO,
            log_stalled_until: Duration::ZERO,
            proposed: BTreeMap::new(),
            disturbances: Vec::new(),
            punished: None,
            violation: None,
            history: Vec::new(),
            may_move_actors: true,
        }
    }

    pub fn now(&self) -> Duration {
        self.now
    }

    pub fn history(&self) -> Vec<String> {
        self.history.iter().map(|(at, what)| line(*at, what)).collect()
    }

    pub fn machine(&self) -> Option<&Dissemination> {
        self.machine.as_ref()
    }

    /// Whether the sidecar's stream belongs to the current leader. After the loss of one, a sidecar may not notice the end
    /// of its stream for seconds.
    pub fn has_leader(&self, sidecar: &Sidecar) -> bool {
        self.machine.is_some() && sidecar.stream.is_some_and(|stream| stream.replica == self.leadership)
    }

    /// A rule of the protocol or an invariant that was violated in the last step.
    pub fn violation(&self) -> Option<&String> {
        self.violation.as_ref()
    }

    /// Whether the last event could change which actors a sidecar runs.
    pub fn may_move_actors(&self) -> bool {
        self.may_move_actors
    }

    pub fn departed(&self) -> &BTreeMap<Arc<str>, Duration> {
        &self.departed
    }

    pub fn connect_at(&mut self, at: Duration, index: usize) {
        self.schedule(at, Happening::Connect(index));
    }

    pub fn crash_at(&mut self, at: Duration, index: usize) {
        self.schedule(at, Happening::Crash(index));
    }

    fn schedule(&mut self, at: Duration, what: Happening) {
        self.seq += 1;
        self.queue.insert((at.max(self.now), self.seq), what);
    }

    /// Handles one event. Returns false at the end.
    pub fn advance(&mut self) -> bool {
        let Some(((at, _), what)) = self.queue.pop_first() else { return false };
        if at > END {
            return false;
        }
        self.now = at;
        self.may_move_actors = !matches!(what, Happening::Heartbeat(_) | Happening::Tick | Happening::ToServer(..));
        if self.verbose {
            println!("{}", line(at, &what));
        }
        if self.may_move_actors {
            self.history.push((at, what.clone()));
        }
        self.happen(what);
        if let Some(violation) = self.sidecars.iter().find_map(|s| s.violation.clone()) {
            self.violation.get_or_insert(violation);
        }
        true
    }

    fn happen(&mut self, what: Happening) {
        if self.now < self.stalled_until && what.needs_leader() {
            // The process handles its timers when it wakes up.
            if !matches!(what, Happening::Tick) {
                self.schedule(self.stalled_until, what);
            }
            return;
        }
        match what {
            Happening::Connect(who) => self.connect(who),
            Happening::ToServer(stream, message) => self.step(Event::Received { stream, message }),
            Happening::ToSidecar(who, stream, order) => self.deliver(who, stream, order),
            Happening::EndSeen(who, stream) => self.end_seen(who, stream),
            Happening::Gone(stream) => self.gone(stream),
            Happening::Committed(leadership, record) if leadership == self.leadership => self.committed(&record),
            Happening::Committed(..) => {}
            Happening::Tick => self.tick(),
            Happening::LeaderLost => self.lose_leader(),
            Happening::LeaderElected => self.elect(),
            Happening::Crash(who) => self.crash(who),
            Happening::Restart(who) => self.restart(who),
            Happening::Reset(who) => self.reset(who),
            Happening::Freeze(who, length) => self.freeze(who, length),
            Happening::Retype(who) => self.retype(who),
            Happening::Heartbeat(who) => self.heartbeat(who),
            Happening::Leap(length) => self.leap(length),
            Happening::Stall(length) => self.stall(length),
            Happening::Wake(slept) => self.wake(slept),
            Happening::StallLog(length) => self.stall_log(length),
        }
    }
}

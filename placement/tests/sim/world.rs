//! The scheduler of the simulated cluster: a queue of events in virtual time. The tasks of the replicas run in the same
//! runtime.
//!
//! Streams deliver in order, each message after its own delay. A replica that dies takes its streams with it. Its
//! sidecars notice that at once or by keepalive, deactivate their actors, and connect to another replica.

mod replicas;
mod sidecars;
mod streams;
mod trouble;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::{SidecarVersion, StreamId, Table};
use actor_placement::ledgers::Ledgers;
use grpc_server::LastRead;
use proto::placement::v1::Host as WireHost;
use raft::Status as NodeStatus;
use testkit::disk::{Disk, Harm};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::chance::{between, roll};
use super::fleet::{Fleet, MAX_REPLICAS};
use super::patience::LONGEST_DRAIN;
use super::plan::Plan;
use super::replica::Process;
use super::stream::{Heard, Up};
use super::suspension::Overdue;
use super::wire::Network;
use super::{CHAOS, Chaos, END, Fault, REPLICAS};
use crate::ms;
use crate::sidecar::Sidecar;

pub use self::streams::LONGEST_DELAY;

const TYPES: [&str; 3] = ["a", "b", "c"];
/// How often the replicated states are compared.
const LOOK: Duration = Duration::from_millis(500);
/// Longer than a replica delays the refusal of a stream.
const PARKED: Duration = Duration::from_secs(1);
/// Keepalive detects a dead replica within this time.
const KEEPALIVE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub enum Happening {
    Connect(usize),
    ToServer(StreamId, WireHost),
    ToSidecar(usize, StreamId, Heard),
    /// The sidecar notices the end of its stream. True if the replica caused it.
    EndSeen(usize, StreamId, bool),
    Gone(StreamId),
    /// The timer of a sidecar ends, if it still runs since this time.
    Timeout(usize, StreamId, Duration),
    /// The 5 s timer of a 1.17 sidecar ends, unless an UPDATE has followed the LOCK of this version.
    LockTimeout(usize, StreamId, u64),
    /// The sidecar's long calls have ended, so it sends this acknowledgement.
    Drained(usize, StreamId, WireHost),
    /// The sidecar begins calls of this length for all actors that it owns.
    LongCalls(usize, Duration),
    Heartbeat(usize),
    Crash(usize),
    Restart(usize),
    Reset(usize),
    Freeze(usize, Duration),
    Retype(usize, Vec<bool>),
    /// The sidecar changes its actor types all the time until then.
    Greed(usize, Duration),
    ReplicaCrash(usize),
    ReplicaLeave(usize),
    DiskLost(usize),
    /// A replica's disk gets a fault, or `None` ends it.
    Harm(usize, Option<Harm>),
    ReplicaStart(usize),
    /// The operator changes the number of replicas.
    Resize(usize),
    /// A replica gets a new address at its next start.
    Move(usize),
    /// Replicas with outdated flags are restarted one by one.
    RollOut,
    /// The replica starts with `--force-new-cluster`, because the others lost their logs.
    ReplicaForced(usize),
    Cut(usize, usize),
    Mend(usize, usize),
    /// All cuts of the network end.
    Uncut,
    /// A replica is suspended.
    Suspend(usize),
    Resume(usize),
    /// A replica's clock leaps ahead.
    Leap(usize, Duration),
    Look,
}

#[derive(Debug)]
pub enum Report {
    Ordered(StreamId, Heard),
    /// The stream has ended with this message.
    Ended(StreamId, String),
    Led(usize, bool),
    Left(usize),
    /// A task of a replica ended, which ends its process.
    Died {
        index: usize,
        life: u64,
        why: String,
    },
    /// A task of a replica panicked.
    Panicked {
        index: usize,
        why: String,
    },
}

/// What happened last, for the invariants.
#[derive(Clone, Debug)]
pub enum Seen {
    Nothing,
    /// A replica sent a table to a sidecar.
    Given {
        who: usize,
        table: Arc<Table>,
    },
    /// A replica ended the current stream of this sidecar because it did not answer in time.
    TimedOut(usize),
    /// A 1.17 sidecar has closed its stream, because no UPDATE followed its LOCK in time.
    GaveUp {
        who: usize,
        locked: Duration,
    },
    /// The timer of a leased sidecar has ended. That is excused if it or its replica has not run.
    Expired {
        who: usize,
        is_excused: bool,
    },
    /// A replica started or stopped acting as the leader.
    Led,
    /// A sidecar may run other actors than before.
    Moved,
    /// The replicated states are to be compared.
    Look,
}

pub type Noted = (Duration, Box<dyn Debug>);

/// A sidecar and its namespace.
#[allow(clippy::struct_excessive_bools, reason = "independent facts of a process")]
pub struct Pod {
    pub sidecar: Sidecar,
    pub namespace: &'static str,
    /// Its stream ended because its replica was suspended. Holds when the replica's lease began.
    pub outlived_lease: Option<Duration>,
    /// A replica had not noticed the end of its earlier stream when it connected again.
    pub has_two_streams: bool,
    /// When a replica saw that it closed its last stream.
    pub left: Option<Duration>,
    /// It has sent more messages than placement reads at once, so later ones may wait.
    pub was_greedy: bool,
    /// When a replica last noticed that its 1.19 sidecar had vanished. Placement then holds the host.
    pub silence_noticed_at: Duration,
    /// Its stream was renewed.
    pub is_leased: bool,
    /// It is of 1.19, and has the `version` of the protocol that it uses now.
    knows_both: bool,
    streams: u64,
}

/// A stream that is open at one end or at both.
struct Line {
    who: usize,
    replica: usize,
    up: Option<Up>,
    pump: AbortHandle,
    last_read: LastRead,
    /// Arrival time of the last message, upwards and downwards.
    arrivals: [Duration; 2],
    messages: u64,
    opened: Duration,
    /// Whether the replica sent an order, which proves that it accepted the stream.
    has_orders: bool,
    /// Whether the replica ended it.
    ended: bool,
}

pub struct Cluster {
    seed: u64,
    fault: Fault,
    pub chaos: Chaos,
    leases: bool,
    start: Instant,
    queue: BTreeMap<(Duration, u64), Happening>,
    queued: u64,
    /// For when the current event was scheduled. The runtime's clock shows only whole milliseconds.
    due: Duration,
    pub pods: Vec<Pod>,
    pub replicas: Vec<Option<Process>>,
    pub fleet: Fleet,
    /// When a replica was last restarted because of its flags.
    rolled: Duration,
    disks: Vec<Disk>,
    /// Number of processes so far.
    lives: u64,
    pub network: Arc<Network>,
    /// When each replica was last suspended, and when it was resumed.
    suspended_at: BTreeMap<usize, Duration>,
    resumed_at: BTreeMap<usize, Duration>,
    leading: BTreeSet<usize>,
    /// Replicas whose disks have a fault.
    harmed: BTreeSet<usize>,
    /// See [`Self::last_trouble`].
    troubled: Duration,
    /// The end of the last hold of a host that answered too late.
    held_until: Duration,
    /// When the clock of a leader leapt, and how far.
    leaps: Vec<(Duration, Duration)>,
    lines: BTreeMap<StreamId, Line>,
    pumps: JoinSet<()>,
    pub(super) overdue: Overdue,
    /// Replicas that are stopping in order.
    leaving: BTreeSet<usize>,
    /// The isolated leader in [`Chaos::Elections`].
    deposed: Option<usize>,
    reports: (mpsc::UnboundedSender<Report>, mpsc::UnboundedReceiver<Report>),
    pub failure: Option<String>,
    history: Vec<Noted>,
}

/// Breaks the reference cycle between replicas and network.
impl Drop for Cluster {
    fn drop(&mut self) {
        (0..MAX_REPLICAS).for_each(|index| self.network.down(index));
    }
}

impl Cluster {
    pub fn start(seed: u64, fault: Fault, chaos: Chaos) -> Self {
        let start = Instant::now();
        let mut cluster = Self {
            seed,
            fault,
            chaos,
            leases: super::lease::is_on(seed, fault, chaos),
            start,
            queue: BTreeMap::new(),
            queued: 0,
            due: Duration::ZERO,
            pods: Vec::new(),
            replicas: (0..MAX_REPLICAS).map(|_| None).collect(),
            fleet: Fleet::of(REPLICAS),
            rolled: Duration::ZERO,
            disks: (0..MAX_REPLICAS).map(|_| Disk::default()).collect(),
            lives: 0,
            network: Network::new(seed, fault, start),
            suspended_at: BTreeMap::new(),
            resumed_at: BTreeMap::new(),
            leading: BTreeSet::new(),
            harmed: BTreeSet::new(),
            troubled: Duration::ZERO,
            held_until: Duration::ZERO,
            leaps: Vec::new(),
            lines: BTreeMap::new(),
            pumps: JoinSet::new(),
            overdue: Overdue::default(),
            leaving: BTreeSet::new(),
            deposed: None,
            reports: mpsc::unbounded_channel(),
            failure: None,
            history: Vec::new(),
        };
        let sidecars = match chaos {
            Chaos::Elections => 0,
            Chaos::Isolation | Chaos::Silence | Chaos::Greed | Chaos::Switch => 6,
            Chaos::Everything | Chaos::Forgetful | Chaos::Suspensions => 2 + cluster.roll(&[1]) % 4,
            Chaos::Sidecars | Chaos::LongCalls => 2 + cluster.roll(&[1]) % 7,
        };
        for index in 0..usize::try_from(sidecars).expect("a few") {
            cluster.add_sidecar(index);
        }
        let plan = Plan::draw(seed, chaos, cluster.pods.len());
        cluster.fleet = Fleet::of(plan.first);
        for (at, step) in plan.steps {
            cluster.schedule(at, step);
        }
        for index in 0..plan.first {
            let at = between(cluster.roll(&[2, index as u64]), Duration::ZERO, ms(400));
            cluster.schedule(at, Happening::ReplicaStart(index));
        }
        cluster.schedule(LOOK, Happening::Look);
        cluster
    }

    fn add_sidecar(&mut self, index: usize) {
        let draw = |what: u64| roll(self.seed, &[3, index as u64, what]);
        let versions = [SidecarVersion::V116, SidecarVersion::V117, SidecarVersion::V118];
        let version = versions[usize::try_from(draw(1) % 3).expect("small")];
        // Isolated hosts are equal, so that each could lose actors to the others.
        let alike = matches!(self.chaos, Chaos::Isolation | Chaos::Silence);
        let quick = self.chaos == Chaos::Greed;
        let version = if alike || quick { SidecarVersion::V118 } else { version };
        // In a third of the seeds sidecars are of 1.19, except perhaps the first one, which comes later.
        let is_switch = self.chaos == Chaos::Switch;
        let are_new = is_switch
            || (matches!(self.chaos, Chaos::Everything | Chaos::LongCalls) && self.roll(&[16]).is_multiple_of(3));
        let knows_both = are_new && (index > 0 || (!is_switch && draw(5).is_multiple_of(3)));
        let version = if knows_both { SidecarVersion::V119 } else { version };
        let types = types(if alike || is_switch { u64::MAX } else { draw(2) });
        // 1.16 ends its turns after 2 s, and placement relies on that.
        let longest = if version == SidecarVersion::V116 { ms(2000) } else { LONGEST_DRAIN };
        let drain = if quick { ms(1) } else { between(draw(3), ms(1), longest) };
        let sidecar = Sidecar::new(index, version, types, drain);
        let namespace = if index % 3 == 2 && !alike { "other" } else { "default" };
        let at =
            if are_new && !knows_both { between(draw(4), ms(8000), CHAOS) } else { between(draw(4), ms(0), ms(6000)) };
        self.pods.push(Pod {
            sidecar,
            namespace,
            outlived_lease: None,
            has_two_streams: false,
            left: None,
            was_greedy: false,
            silence_noticed_at: Duration::ZERO,
            is_leased: false,
            knows_both,
            streams: 0,
        });
        self.schedule(at, Happening::Connect(index));
        self.schedule(ms(500), Happening::Heartbeat(index));
    }

    fn roll(&self, key: &[u64]) -> u64 {
        roll(self.seed, key)
    }

    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// What happened, and when.
    pub fn into_history(mut self) -> Vec<Noted> {
        std::mem::take(&mut self.history)
    }

    /// Statuses of the running replicas.
    pub fn statuses(&self) -> Vec<NodeStatus> {
        self.replicas.iter().flatten().map(Process::status).collect()
    }

    /// Replicated state of each running replica, by index.
    pub fn ledgers(&self) -> Vec<(usize, Ledgers)> {
        self.replicas.iter().flatten().map(|p| (p.index, p.ledgers())).collect()
    }

    /// Whether no replica is stopping, and only messages and periodic events are due.
    pub fn is_calm(&self) -> bool {
        use Happening::{Heartbeat, LockTimeout, Look, Timeout, ToServer, ToSidecar};
        let is_usual = |what: &Happening| {
            matches!(what, Heartbeat(_) | Look | Timeout(..) | LockTimeout(..) | ToServer(..) | ToSidecar(..))
        };
        self.leaving.is_empty() && self.queue.values().all(is_usual)
    }

    fn note(&mut self, what: impl Debug + 'static) {
        self.history.push((self.now(), Box::new(what)));
    }

    pub(super) fn schedule(&mut self, at: Duration, what: Happening) {
        self.queued += 1;
        self.queue.insert((at.max(self.now()), self.queued), what);
    }

    /// Returns what happened next; `None` at the end.
    pub async fn advance(&mut self) -> Option<Seen> {
        let next = self.queue.first_key_value().map_or(END, |((at, _), _)| *at);
        let seen = tokio::select! {
            biased;
            Some(report) = self.reports.1.recv() => self.reported(report).await,
            () = tokio::time::sleep_until(self.start + next) => {
                let ((at, _), what) = self.queue.pop_first()?;
                self.due = at;
                self.happen(what).await
            }
        };
        self.note_trouble(matches!(seen, Seen::Led));
        (self.now() < END).then_some(seen)
    }

    async fn reported(&mut self, report: Report) -> Seen {
        match report {
            Report::Ordered(stream, order) => self.ordered(stream, &order),
            Report::Ended(stream, why) => self.ended(stream, &why),
            Report::Led(index, leads) => {
                self.note(Report::Led(index, leads));
                self.note_lead(index, leads);
                if leads && self.chaos == Chaos::Elections {
                    self.contest(index);
                }
                Seen::Led
            }
            Report::Left(index) => {
                self.disks[index].unplug();
                self.stop(index).await
            }
            Report::Died { index, life, why } => self.died(index, life, why).await,
            Report::Panicked { index, why } => {
                self.failure.get_or_insert(format!("replica {index} panicked: {why}"));
                Seen::Nothing
            }
        }
    }

    async fn happen(&mut self, what: Happening) -> Seen {
        if !matches!(what, Happening::Heartbeat(_) | Happening::Look | Happening::ToServer(..) | Happening::Greed(..)) {
            self.note(what.clone());
        }
        match what {
            Happening::Connect(who) => self.connect(who),
            Happening::ToServer(stream, message) => self.hear(stream, message),
            Happening::ToSidecar(who, stream, order) => return self.deliver(who, stream, &order),
            Happening::EndSeen(who, stream, lost) => return self.end_seen(who, stream, lost),
            Happening::Gone(stream) => self.gone(stream),
            Happening::Timeout(who, stream, since) => return self.time_out(who, stream, since),
            Happening::LockTimeout(who, stream, version) => return self.time_out_lock(who, stream, version),
            Happening::Drained(who, stream, message) => self.drained(who, stream, message),
            Happening::LongCalls(who, length) => self.begin_long_calls(who, length),
            Happening::Heartbeat(who) => self.heartbeat(who),
            Happening::Crash(who) => return self.crash(who),
            Happening::Restart(who) => self.restart(who),
            Happening::Reset(who) => return self.reset(who),
            Happening::Freeze(who, length) => self.freeze(who, length),
            Happening::Retype(who, types) => return self.retype(who, &types),
            Happening::Greed(who, until) => return self.greed(who, until),
            Happening::ReplicaCrash(index) if self.fault == Fault::EveryDiskLost => return self.lose_disk(index).await,
            Happening::ReplicaCrash(index) => return self.crash_replica(index).await,
            Happening::ReplicaLeave(index) => self.leave(index),
            Happening::DiskLost(index) => return self.lose_disk(index).await,
            Happening::Harm(index, harm) => self.harm(index, harm),
            Happening::ReplicaStart(index) => self.start_replica(index, false).await,
            Happening::ReplicaForced(index) => {
                // An operator checks this first.
                let works = self.statuses().iter().any(|status| status.quorum);
                self.start_replica(index, !works).await;
            }
            Happening::Resize(size) => self.resize(size),
            Happening::Move(index) => self.fleet.move_away(index),
            Happening::RollOut => self.roll_out(),
            Happening::Cut(from, to) => self.network.cut(from, to),
            Happening::Mend(from, to) if self.fault != Fault::UnmendedCut => self.network.mend(from, to),
            Happening::Mend(..) => {}
            Happening::Suspend(index) => self.suspend(index),
            Happening::Resume(index) => self.resume(index),
            Happening::Leap(index, length) => self.leap(index, length),
            Happening::Uncut => self.network.mend_all(),
            Happening::Look => {
                self.schedule(self.now() + LOOK, Happening::Look);
                return Seen::Look;
            }
        }
        Seen::Nothing
    }
}

fn types(draw: u64) -> Vec<Arc<str>> {
    let named = TYPES.iter().enumerate().filter(|(bit, _)| draw >> bit & 1 == 1);
    named.map(|(_, name)| Arc::from(*name)).collect()
}

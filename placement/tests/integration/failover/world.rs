//! Three replicas, their sidecars, and one state machine at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use actor_placement::core::{
    Command, Dissemination, Event, Host, Ledger, LedgerRecord, Message, Moment, Operation, Order, Phase, ReplicaLease,
    ReplicaStreams, STREAMS_GONE_AFTER, Settings, SidecarVersion, StreamId, StreamState,
};
use proptest::prelude::*;

use super::sidecar::Sidecar;

const REPLICAS: usize = 3;
const SIDECARS: usize = 4;
pub const ACTORS: usize = 40;
const STEP: Duration = Duration::from_millis(250);
const DRAIN: Duration = Duration::from_secs(2);
const HOLD: Duration = Duration::from_secs(5);

/// Events. Indexes are taken modulo the number of replicas or sidecars.
#[derive(Clone, Debug)]
pub enum Op {
    Time(u8),
    Deliver(usize),
    Act(usize),
    Commit,
    Connect(usize, usize),
    Stop(usize),
    Report(usize),
    Break(usize),
    Relink(usize),
    KillLeader { keep_proposals: bool },
    StepDown,
    Kill(usize),
    Elect(usize),
}

pub fn op() -> impl Strategy<Value = Op> {
    let which = 0..12usize;
    prop_oneof![
        3 => (1..12u8).prop_map(Op::Time),
        12 => which.clone().prop_map(Op::Deliver),
        16 => which.clone().prop_map(Op::Act),
        6 => Just(Op::Commit),
        5 => (which.clone(), which.clone()).prop_map(|(a, b)| Op::Connect(a, b)),
        1 => which.clone().prop_map(Op::Stop),
        1 => which.clone().prop_map(Op::Report),
        2 => which.clone().prop_map(Op::Break),
        3 => which.clone().prop_map(Op::Relink),
        1 => any::<bool>().prop_map(|keep_proposals| Op::KillLeader { keep_proposals }),
        1 => Just(Op::StepDown),
        1 => which.clone().prop_map(Op::Kill),
        3 => which.prop_map(Op::Elect),
    ]
}

#[derive(Default)]
pub struct Replica {
    pub streams: ReplicaStreams,
    pub lease: ReplicaLease,
    pub alive: bool,
    pub linked: bool,
    /// Orders that are on the way to this follower.
    pub downs: VecDeque<(Vec<StreamId>, Order)>,
}

pub struct World {
    pub now: Moment,
    pub settings: Settings,
    pub replicas: Vec<Replica>,
    pub sidecars: Vec<Sidecar>,
    pub next: u64,
    pub leader: Option<usize>,
    /// No leader is elected before.
    pub vacant_until: Moment,
    pub machine: Dissemination,
    pub ledger: Ledger,
    pub proposals: VecDeque<LedgerRecord>,
}

fn number(replica: usize) -> u64 {
    u64::try_from(replica).expect("small")
}

impl World {
    pub fn new() -> Self {
        let versions = [SidecarVersion::V118, SidecarVersion::V117, SidecarVersion::V116, SidecarVersion::V118];
        let sidecar = |(index, version): (usize, &SidecarVersion)| Sidecar {
            name: format!("h{index}").into(),
            version: *version,
            types: vec!["a".into()],
            stream: None,
            inbox: VecDeque::new(),
            active: None,
            draining: None,
            pending: None,
            lock: None,
            last_lock: 0,
            freed: false,
        };
        let settings = Settings { hold: HOLD + STREAMS_GONE_AFTER, ..Settings::default() };
        let mut world = Self {
            now: Moment::at(Duration::from_secs(100)),
            settings,
            replicas: (0..REPLICAS).map(|_| Replica { alive: true, ..Replica::default() }).collect(),
            sidecars: versions.iter().enumerate().map(sidecar).collect(),
            next: 0,
            leader: None,
            vacant_until: Moment::default(),
            machine: Dissemination::new(settings),
            ledger: Ledger::default(),
            proposals: VecDeque::new(),
        };
        world.elect(0);
        (1..REPLICAS).for_each(|replica| world.relink(replica));
        world
    }

    fn step(&mut self, event: Event) {
        for command in self.machine.step(self.now, event) {
            match command {
                Command::Send { streams, order } => self.send(streams, &order),
                Command::End { streams, .. } => streams.into_iter().for_each(|stream| self.end_slow(stream)),
                Command::Propose(record) => self.proposals.push_back(record),
                Command::Finished(_) | Command::LongDrain { .. } | Command::DrainOverdue { .. } => {}
            }
        }
        assert_eq!(self.machine.check(), Ok(()));
    }

    fn send(&mut self, streams: Vec<StreamId>, order: &Order) {
        let mut by_replica: BTreeMap<u64, Vec<StreamId>> = BTreeMap::new();
        for stream in streams {
            by_replica.entry(stream.replica).or_default().push(stream);
        }
        for (replica, streams) in by_replica {
            let index = usize::try_from(replica).expect("small");
            if self.replicas[index].linked {
                self.replicas[index].downs.push_back((streams, order.clone()));
            }
        }
    }

    /// The state machine ends the stream of a slow sidecar, and the round continues without its host. The protocol
    /// cannot stop such a sidecar, so the model ignores what it does.
    fn end_slow(&mut self, stream: StreamId) {
        let slow = self.sidecars.iter_mut().find(|s| s.stream == Some(stream));
        if let Some(sidecar) = slow {
            (sidecar.active, sidecar.pending) = (None, None);
        }
        self.end(stream);
    }

    /// Ends a stream; its sidecar lets its turns end.
    fn end(&mut self, stream: StreamId) {
        let replica = usize::try_from(stream.replica).expect("small");
        self.replicas[replica].streams.forget(stream);
        let until = self.now + DRAIN;
        if let Some(sidecar) = self.sidecars.iter_mut().find(|s| s.stream == Some(stream)) {
            sidecar.stream = None;
            sidecar.inbox.clear();
            sidecar.draining = Some(until);
        }
    }

    fn streams_of(&self, replica: usize) -> Vec<StreamId> {
        let of = |s: &Sidecar| s.stream.filter(|id| id.replica == number(replica));
        self.sidecars.iter().filter_map(of).collect()
    }

    fn end_streams_of(&mut self, replica: usize) {
        self.streams_of(replica).into_iter().for_each(|stream| self.end(stream));
        let place = &mut self.replicas[replica];
        (place.streams, place.lease) = (ReplicaStreams::default(), ReplicaLease::default());
        place.downs.clear();
    }

    pub fn deliver(&mut self, replica: usize) {
        let Some((streams, order)) = self.replicas[replica].downs.pop_front() else { return };
        let what = order.id();
        for stream in &streams {
            if let Some(sidecar) = self.sidecars.iter_mut().find(|s| s.stream == Some(*stream)) {
                sidecar.inbox.push_back(order.clone());
                self.replicas[replica].streams.sent(self.now, *stream, what);
            }
        }
        self.step(Event::Delivered { streams, order: what });
    }

    pub fn act(&mut self, index: usize) {
        let sidecar = &mut self.sidecars[index];
        let (Some(stream), Some(order)) = (sidecar.stream, sidecar.inbox.pop_front()) else { return };
        if let Some((operation, version)) = sidecar.obey(order) {
            let message = Message { operation, version: Some(version), entities: Vec::new() };
            self.say(stream, message);
        }
    }

    fn say(&mut self, stream: StreamId, message: Message) {
        let replica = &mut self.replicas[usize::try_from(stream.replica).expect("small")];
        if replica.streams.received(stream, &message) && replica.linked {
            self.step(Event::Received { stream, message });
        }
    }

    pub fn commit(&mut self) {
        let Some(record) = self.proposals.pop_front() else { return };
        self.ledger.apply(&record);
        if let (LedgerRecord::Table { version, .. }, Some(_)) = (record, self.leader) {
            self.step(Event::Committed { version });
        }
    }

    pub fn connect(&mut self, index: usize, replica: usize) {
        let (now, seq) = (self.now, self.next);
        let place = &mut self.replicas[replica];
        let sidecar = &mut self.sidecars[index];
        let busy = sidecar.stream.is_some() || sidecar.draining.is_some();
        if busy || !place.alive || !(place.lease.is_valid(now) || self.leader == Some(replica)) {
            return;
        }
        self.next += 1;
        let stream = StreamId { replica: number(replica), seq };
        let (name, sidecar_version) = (sidecar.name.clone(), sidecar.version);
        let host =
            Host { id: name.clone(), name, port: 0, api_level: 20, leased: false, entities: sidecar.types.clone() };
        // A 1.16 sidecar connects only after it has unlocked itself.
        *sidecar = Sidecar {
            stream: Some(stream),
            active: None,
            pending: None,
            lock: None,
            last_lock: 0,
            freed: false,
            ..sidecar.clone()
        };
        place.streams.opened("ns".into(), StreamState::new(stream, host.clone(), sidecar_version, now));
        if place.linked {
            self.step(Event::Opened { stream, host, sidecar_version });
        }
    }

    /// The sidecar's process ends and starts again.
    pub fn stop(&mut self, index: usize) {
        let Some(stream) = self.sidecars[index].stream.take() else { return };
        let sidecar = &mut self.sidecars[index];
        (sidecar.active, sidecar.pending, sidecar.lock) = (None, None, None);
        sidecar.inbox.clear();
        let replica = &mut self.replicas[usize::try_from(stream.replica).expect("small")];
        if replica.linked {
            replica.streams.forget(stream);
            self.step(Event::Closed { stream });
        } else {
            replica.streams.remember_end(self.now, stream);
        }
    }

    fn report(&mut self, index: usize) {
        let sidecar = &mut self.sidecars[index];
        let Some(stream) = sidecar.stream else { return };
        let more = sidecar.types.len() == 1;
        sidecar.types = if more { vec!["a".into(), "b".into()] } else { vec!["a".into()] };
        let v116 = sidecar.version == SidecarVersion::V116;
        let operation = if v116 { Operation::Unknown } else { Operation::Report };
        let message = Message { operation, version: None, entities: sidecar.types.clone() };
        self.say(stream, message);
    }

    pub fn break_link(&mut self, replica: usize) {
        if self.leader != Some(replica) && std::mem::take(&mut self.replicas[replica].linked) {
            self.replicas[replica].downs.clear();
            self.step(Event::Lost { replica: number(replica) });
        }
    }

    pub fn relink(&mut self, replica: usize) {
        if self.leader.is_none() || self.leader == Some(replica) || !self.replicas[replica].alive {
            return;
        }
        self.break_link(replica);
        self.replicas[replica].linked = true;
        let streams = self.replicas[replica].streams.announce(self.now).into_values().flatten().collect();
        self.replicas[replica].lease.renew(self.now);
        self.step(Event::Resumed { streams });
    }

    fn step_down(&mut self, keep_proposals: bool) {
        let Some(leader) = self.leader.take() else { return };
        self.vacant_until = self.now + Duration::from_millis(500);
        self.replicas[leader].lease.renew(self.now);
        for replica in &mut self.replicas {
            replica.linked = false;
            replica.downs.clear();
        }
        let left: Vec<_> = self.proposals.drain(..).collect();
        if keep_proposals {
            for record in &left {
                self.ledger.apply(record);
            }
        }
    }

    /// The replica's process ends and restarts without any state.
    pub fn kill(&mut self, replica: usize, keep_proposals: bool) {
        if self.leader == Some(replica) {
            self.step_down(keep_proposals);
        } else {
            self.break_link(replica);
        }
        self.end_streams_of(replica);
    }

    pub fn elect(&mut self, replica: usize) {
        if self.leader.is_some() || self.now < self.vacant_until {
            return;
        }
        self.leader = Some(replica);
        self.machine = Dissemination::restore(self.settings, &self.ledger, self.now);
        self.replicas[replica].linked = true;
        let streams = self.replicas[replica].streams.announce(self.now).into_values().flatten().collect();
        self.step(Event::Resumed { streams });
    }

    pub fn pass_time(&mut self) {
        self.now = self.now + STEP;
        let now = self.now;
        for sidecar in self.sidecars.iter_mut().filter(|s| s.draining.is_some_and(|until| until <= now)) {
            (sidecar.draining, sidecar.active, sidecar.pending, sidecar.lock) = (None, None, None, None);
        }
        for replica in 0..REPLICAS {
            let place = &mut self.replicas[replica];
            if place.linked {
                // The lease also proves that the leader has received what this replica announced.
                place.lease.renew(now);
                place.streams.forget_ends(now);
            } else if place.lease.is_over(now) {
                self.end_streams_of(replica);
            }
        }
        if self.leader.is_some() {
            self.step(Event::Tick);
        }
    }

    pub fn happen(&mut self, op: &Op) {
        match op {
            Op::Time(steps) => (0..*steps).for_each(|_| self.pass_time()),
            Op::Deliver(replica) => self.deliver(replica % REPLICAS),
            Op::Act(sidecar) => self.act(sidecar % SIDECARS),
            Op::Commit => self.commit(),
            Op::Connect(sidecar, replica) => self.connect(sidecar % SIDECARS, replica % REPLICAS),
            Op::Stop(sidecar) => self.stop(sidecar % SIDECARS),
            Op::Report(sidecar) => self.report(sidecar % SIDECARS),
            Op::Break(replica) => self.break_link(replica % REPLICAS),
            Op::Relink(replica) => self.relink(replica % REPLICAS),
            Op::KillLeader { keep_proposals } => {
                if let Some(leader) = self.leader {
                    self.kill(leader, *keep_proposals);
                }
            }
            Op::StepDown => self.step_down(false),
            Op::Kill(replica) => self.kill(replica % REPLICAS, true),
            Op::Elect(replica) => self.elect(replica % REPLICAS),
        }
        self.no_actor_has_two_owners();
    }

    /// Ignores 1.16 here: no message shows when it obeys an order, so delayed orders would look like overlaps.
    fn no_actor_has_two_owners(&self) {
        for actor in 0..ACTORS {
            let runs = |s: &&Sidecar| s.version != SidecarVersion::V116 && s.runs(actor);
            let owners: Vec<_> = self.sidecars.iter().filter(runs).map(|s| s.name.clone()).collect();
            assert!(owners.len() < 2, "actor {actor} runs on {owners:?}");
        }
    }

    /// Ends all failures. Then all sidecars are connected, unlocked, and have a table with all hosts.
    pub fn heal(&mut self) {
        for step in 0..400 {
            self.elect(0);
            for replica in 0..REPLICAS {
                if !self.replicas[replica].linked {
                    self.relink(replica);
                }
            }
            (0..SIDECARS).for_each(|s| self.connect(s, (s + step) % REPLICAS));
            while self.replicas.iter().any(|r| !r.downs.is_empty())
                || self.sidecars.iter().any(|s| !s.inbox.is_empty())
                || !self.proposals.is_empty()
            {
                (0..REPLICAS).for_each(|r| self.deliver(r));
                (0..SIDECARS).for_each(|s| self.act(s));
                self.commit();
                self.no_actor_has_two_owners();
            }
            self.pass_time();
        }
        assert_eq!(self.machine.phase(), Phase::Idle);
        let names: BTreeSet<_> = self.sidecars.iter().map(|s| s.name.clone()).collect();
        for sidecar in &self.sidecars {
            let table = sidecar.active.as_ref().expect("a table");
            assert_eq!(sidecar.lock, None, "{} is locked", sidecar.name);
            assert_eq!(table.hosts.keys().cloned().collect::<BTreeSet<_>>(), names, "{}", sidecar.name);
            assert_eq!(table.version, self.machine.table().version, "{}", sidecar.name);
        }
    }

    /// Lets time pass in steps, and [settles](Self::settle) after each.
    pub fn continue_for(&mut self, steps: usize, replicas: &[usize], sidecars: &[usize]) {
        for _ in 0..steps {
            self.pass_time();
            self.settle(replicas, sidecars);
        }
    }

    /// Continues with these replicas and sidecars until nothing more happens.
    pub fn settle(&mut self, replicas: &[usize], sidecars: &[usize]) {
        for _ in 0..60 {
            self.commit();
            for replica in replicas {
                self.deliver(*replica);
            }
            for sidecar in sidecars {
                self.act(*sidecar);
            }
            self.no_actor_has_two_owners();
        }
    }
}

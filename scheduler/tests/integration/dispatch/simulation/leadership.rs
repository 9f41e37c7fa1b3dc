//! What the crate `raft` guarantees to the scheduler, and the connections of the replicas to the leader.
//!
//! - A replica leads only with the votes of a majority. Without one it acts until its lease ends. Another replica leads
//!   only after the longer lease of the voters, unless the leader hands over. (`one_leader` in
//!   `placement/tests/sim`)
//! - All replicas apply the same entries in the same order, or a snapshot of them. A new leader has all that were
//!   committed, also by earlier leaders. (`one_ledger`)
//! - Entries that were not committed may be lost with their leader, or committed later.
//! - After the end of all faults there is a leader. (`heal`)

use std::time::Duration;

use rand::Rng;
use scheduler::core::{Dispatcher, Event, WINDOW};
use scheduler::hub::times::{FIRST_HOLD, HOLD, SILENCE_LIMIT};

use super::replica::{Condition, Link, Replica, receive};
use super::{MOST, Mistake, World};

/// Number of members at the start.
const MEMBERS: usize = 3;

impl World {
    pub(super) fn found_cluster(&mut self) {
        for (number, replica) in (0..).zip(&mut self.replicas) {
            replica.number = number;
        }
        for replica in &mut self.replicas[..MEMBERS] {
            replica.condition = Condition::Running;
        }
        self.elect(0);
    }

    /// Whether a replica reaches a majority of the members. It reaches itself.
    fn has_majority(&self, place: usize) -> bool {
        let count = |is_counted: fn(Condition) -> bool| {
            self.replicas.iter().filter(|replica| is_counted(replica.condition)).count()
        };
        let reached = match self.replicas[place].condition {
            Condition::Running => count(|condition| condition == Condition::Running),
            Condition::CutOff => 1,
            Condition::Absent | Condition::Suspended | Condition::Down => 0,
        };
        2 * reached > count(|condition| condition != Condition::Absent)
    }

    fn can_commit(&self) -> bool {
        self.dispatcher.is_some() && self.has_majority(self.leader)
    }

    pub(super) fn check_leadership(&mut self) {
        if self.can_commit() {
            self.proven = self.now;
            return;
        }
        let unproven = self.now.duration_since(self.proven).unsigned_abs();
        if unproven >= raft::LEASE {
            self.dispatcher = None;
        }
        if unproven >= raft::VOTER_LEASE {
            self.elect_any(Duration::MAX);
        }
    }

    /// Another replica leads at once. It heard of the leader until then. Or the leader leads again, after a moment in
    /// which it was not proven to lead.
    pub(super) fn hand_over(&mut self) {
        if self.can_commit() {
            self.elect_any(SILENCE_LIMIT);
        }
    }

    /// Elects a replica that does not leave the cluster, and heard of a leader within this time.
    fn elect_any(&mut self, max_silence: Duration) {
        let is_able = |place: &usize| {
            self.has_majority(*place) && !self.replicas[*place].is_leaving && self.silence(*place) <= max_silence
        };
        let able: Vec<_> = (0..MOST).filter(is_able).collect();
        if !able.is_empty() {
            let next = able[self.random.random_range(0..able.len())];
            self.elect(next);
        }
    }

    fn elect(&mut self, place: usize) {
        self.note(format_args!("replica {place} leads"));
        // Uncommitted records may be lost, from some record on.
        self.proposed.truncate(self.random.random_range(0..=self.proposed.len()));
        self.unwritten.clear();
        (self.leader, self.proven, self.leap) = (place, self.now, self.any_leap());
        self.replicas[place].catch_up(&self.log);
        self.invariants.check_copy(self.replicas[place].state.jobs(), &self.jobs);
        self.elected = self.now;
        let (hold, first_hold) =
            if self.mistake == Mistake::NoHold { (Duration::ZERO, Duration::ZERO) } else { (HOLD, FIRST_HOLD) };
        let now = self.read_clocks();
        // Room for one job, for a few, or for all.
        let window = [4, 1500, WINDOW][self.random.random_range(0..3)];
        self.dispatcher = Some(Dispatcher::new(now, hold).released_after(now, first_hold).with_window(window));
        (self.reads, self.portions) = (vec![], vec![]);
        for replica in &mut self.replicas {
            replica.cut();
            (replica.is_missed, replica.is_known) = (true, false);
        }
    }

    /// The leader reads jobs. Some answers come only after further changes.
    pub(super) fn read_jobs(&mut self) {
        loop {
            let read = self.replicas[self.leader].state.reader();
            self.portions.extend(self.reads.drain(..).map(read));
            if self.portions.is_empty() || self.random.random_ratio(1, 4) {
                return;
            }
            let portion = self.portions.remove(0);
            self.lead(Event::Read(portion));
        }
    }

    /// Commits records while the leader has a majority. The other replicas follow a little later.
    pub(super) fn replicate(&mut self) {
        while self.can_commit()
            && let Some(record) = receive(&mut self.proposed, self.now)
        {
            self.log.append(&record);
            if let Some(change) = self.jobs.apply(record).expect("everything is replaced") {
                self.invariants.change(&change);
            }
            let changes = self.replicas[self.leader].catch_up(&self.log);
            self.lead(Event::Changed(changes));
        }
        if self.can_commit() {
            for replica in &mut self.replicas {
                if replica.condition == Condition::Running && self.random.random() {
                    replica.catch_up(&self.log);
                }
            }
            self.log.shorten(&self.replicas[self.leader].state);
        }
    }

    /// Whether a replica can have a connection to the leader. That of a suspended one lasts until the leader closes it.
    fn reaches_leader(&self, place: usize) -> bool {
        let replica = &self.replicas[place];
        let is_reachable = match replica.condition {
            Condition::Running => true,
            Condition::Suspended => self.silence(place) < SILENCE_LIMIT,
            Condition::Absent | Condition::CutOff | Condition::Down => false,
        };
        let is_leader_reachable = self.replicas[self.leader].condition == Condition::Running;
        self.dispatcher.is_some() && (place == self.leader || (is_reachable && is_leader_reachable))
    }

    /// Opens and closes connections to the leader.
    pub(super) fn connect(&mut self) {
        for place in 0..MOST {
            let is_possible = self.reaches_leader(place);
            let is_due = place == self.leader || self.random.random_ratio(1, 3);
            let replica = &mut self.replicas[place];
            if !is_possible {
                replica.cut();
            } else if is_due && replica.link == Link::Broken && replica.condition.is_awake() {
                (replica.link, replica.is_missed) = (Link::New, false);
                self.report_streams(place);
            }
        }
    }

    /// A replica reports all its streams to the leader.
    fn report_streams(&mut self, place: usize) {
        let (replica, streams) = (self.replicas[place].number, self.at(place));
        self.tell(place, Event::ReplicaConnected { replica, streams });
        for event in self.replicas[place].tracker.report_all() {
            let is_forgotten = self.mistake == Mistake::ForgetAnswers && matches!(event, Event::Answered { .. });
            if !is_forgotten {
                self.tell(place, event);
            }
        }
        self.tell(place, Event::AllStreamsReported);
    }

    /// The leader gets an event of a replica. `AllStreamsReported` means here that this replica has reported all its
    /// streams.
    pub(super) fn hear(&mut self, place: usize, event: Event) {
        let replica = &mut self.replicas[place];
        match event {
            Event::ReplicaConnected { .. } => replica.link = Link::Open,
            Event::AllStreamsReported => {
                (replica.link, replica.is_known) = (Link::Complete, true);
                let is_unknown = |replica: &Replica| replica.condition != Condition::Absent && !replica.is_known;
                if self.replicas.iter().any(is_unknown) {
                    return;
                }
            }
            _ => {}
        }
        self.lead(event);
    }

    /// The leader notices that it lost the connection of a replica.
    pub(super) fn miss(&mut self, place: usize) {
        let replica = &mut self.replicas[place];
        if !std::mem::replace(&mut replica.is_missed, true) {
            let number = replica.number;
            self.lead(Event::ReplicaLost { replica: number });
        }
    }

    /// Time since a replica last heard of a leader.
    fn silence(&self, place: usize) -> Duration {
        self.now.duration_since(self.replicas[place].answered).unsigned_abs()
    }

    /// Notices broken links, and replicas that a leader has waited for in vain. Their streams stay open, so their jobs
    /// may then run twice. While there is no leader, no job may.
    pub(super) fn check_links(&mut self) {
        let has_waited =
            self.dispatcher.is_some() && self.now.duration_since(self.elected).unsigned_abs() >= FIRST_HOLD;
        for place in 0..MOST {
            match self.replicas[place].link {
                Link::Complete if self.replicas[place].condition.is_awake() => self.replicas[place].answered = self.now,
                Link::Broken if self.random.random() => self.miss(place),
                _ => {}
            }
            if has_waited && self.silence(place) >= FIRST_HOLD {
                for event in self.replicas[place].tracker.report_all() {
                    if let Event::Opened { under_way, .. } = event {
                        self.invariants.give_up(&under_way);
                    }
                }
            }
        }
    }
}

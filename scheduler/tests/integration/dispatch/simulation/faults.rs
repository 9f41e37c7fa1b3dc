//! Faults of replicas, disks, clocks and sidecars, and their end.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use rand::Rng;
use scheduler::core::{Event, Limit, StreamId, Watch};

use super::super::model::actor;
use super::replica::{Condition, Link, Replica, post};
use super::{CONCURRENCY_KEY, FAULTS_END, LIMITS, MOST, Mistake, World, place, targets};

/// A replica notices within this time in milliseconds that a sidecar has vanished.
const KEEPALIVE: i64 = 8000;

impl World {
    pub(super) fn disturb(&mut self) {
        let replica = self.random.random_range(0..MOST);
        let stream = self.streams.iter().nth(self.random.random_range(0..=self.streams.len())).copied();
        match (self.random.random_range(0..200), stream.filter(|stream| self.is_awake(*stream))) {
            (0..30, _) => self.open(replica),
            (30..35, Some(stream)) => self.close(stream),
            (35..38, Some(stream)) => self.vanish(stream),
            (38..43, Some(stream)) => {
                self.unread.entry(stream).or_default();
            }
            (43..48, Some(stream)) => self.read_again(stream),
            (48..68, _) => self.recover(replica),
            (68..70, _) => self.replicas[replica].cut(),
            (70..72, _) => self.stop(replica, Condition::CutOff),
            (72..74, _) => self.stop(replica, Condition::Suspended),
            (74..76, _) => self.stop(replica, Condition::Down),
            (76..78, _) => self.begin_to_leave(replica),
            (78..82, _) => self.join(replica),
            (82, _) => self.hand_over(),
            (83, _) => self.leap = self.any_leap(),
            (84, _) => self.is_disk_slow = true,
            (85, _) => self.is_disk_full = true,
            (86..100, _) => (self.is_disk_slow, self.is_disk_full) = (false, false),
            _ => {}
        }
        self.leave();
    }

    pub(super) fn any_leap(&mut self) -> SignedDuration {
        SignedDuration::from_millis(self.random.random_range(-5000..=5000))
    }

    /// Ends all faults, except that some streams are still not read. These must not keep any job.
    pub(super) fn heal(&mut self) {
        (self.is_disk_slow, self.is_disk_full) = (false, false);
        self.leave();
        for replica in 0..MOST {
            self.recover(replica);
            let is_read = |stream: &StreamId| !self.unread.contains_key(stream) && !self.vanished.contains_key(stream);
            if !self.at(replica).iter().any(is_read) {
                self.open(replica);
            }
        }
    }

    /// A running replica is cut off, suspended or crashes. If it leads, a crash or suspension ends its leadership.
    fn stop(&mut self, replica: usize, condition: Condition) {
        if self.replicas[replica].condition != Condition::Running {
            return;
        }
        self.note(format_args!("replica {replica} is {condition:?}"));
        if condition != Condition::CutOff && replica == self.leader {
            self.dispatcher = None;
        }
        if condition == Condition::Down {
            self.end_process(replica, condition);
        }
        self.replicas[replica].condition = condition;
    }

    /// Ends the process of a replica, and its streams. The next one starts without anything in memory.
    fn end_process(&mut self, replica: usize, condition: Condition) {
        self.replicas[replica].cut();
        self.miss(replica);
        self.end_streams(replica);
        let number = self.replicas[replica].number;
        self.replicas[replica] = Replica { number, condition, is_missed: true, ..Replica::default() };
    }

    /// A replica runs again, and reaches the others. After a crash it may have lost its disk.
    fn recover(&mut self, replica: usize) {
        match self.replicas[replica].condition {
            Condition::Absent | Condition::Running => return,
            Condition::Down if self.random.random() => self.replicas[replica].number += MOST as u64,
            Condition::Down | Condition::CutOff | Condition::Suspended => {}
        }
        self.note(format_args!("replica {replica} recovers"));
        self.replicas[replica].condition = Condition::Running;
    }

    fn join(&mut self, replica: usize) {
        if self.replicas[replica].condition == Condition::Absent {
            self.note(format_args!("replica {replica} joins"));
            self.replicas[replica].number += MOST as u64;
            self.replicas[replica].condition = Condition::Running;
        }
    }

    /// A member is about to leave: it gets no more deliveries.
    fn begin_to_leave(&mut self, replica: usize) {
        let stays = |replica: &&Replica| replica.condition != Condition::Absent && !replica.is_leaving;
        if self.replicas[replica].condition != Condition::Running || self.replicas.iter().filter(stays).count() < 2 {
            return;
        }
        self.note(format_args!("replica {replica} begins to leave"));
        self.replicas[replica].is_leaving = true;
        for stream in self.at(replica) {
            let event = self.replicas[replica].tracker.pause(stream, &[]);
            self.tell(replica, event);
        }
    }

    /// Members leave when the log has the results of their deliveries, or after a while. A leader first hands over.
    fn leave(&mut self) {
        for replica in 0..MOST {
            let Replica { condition, is_leaving, tracker, .. } = &self.replicas[replica];
            let is_done = tracker.is_settled() || self.age() >= FAULTS_END || self.random.random_ratio(1, 50);
            if !is_leaving || *condition != Condition::Running || !is_done {
                continue;
            }
            if replica == self.leader {
                self.hand_over();
            } else {
                self.note(format_args!("replica {replica} leaves"));
                self.end_process(replica, Condition::Absent);
            }
        }
    }

    /// The streams of a replica.
    pub(super) fn at(&self, replica: usize) -> BTreeSet<StreamId> {
        self.streams.iter().copied().filter(|stream| place(*stream) == replica).collect()
    }

    /// Whether the replica of a stream handles its messages.
    pub(super) fn is_awake(&self, stream: StreamId) -> bool {
        self.replicas[place(stream)].condition.is_awake()
    }

    /// Sends an event to the leader if there is a connection.
    pub(super) fn tell(&mut self, replica: usize, event: Event) {
        let arrival = self.after(30);
        let replica = &mut self.replicas[replica];
        if replica.link != Link::Broken {
            post(&mut replica.events, arrival, event);
        }
    }

    /// A sidecar opens a stream.
    fn open(&mut self, replica: usize) {
        let Replica { condition, is_leaving, .. } = self.replicas[replica];
        if !condition.is_awake() || is_leaving {
            return;
        }
        self.replicas[replica].last_stream += 1;
        let stream = StreamId { replica: self.replicas[replica].number, number: self.replicas[replica].last_stream };
        let limit = |concurrency_key: Option<&str>, most| Limit {
            audience: actor("limited", "").audience,
            concurrency_key: concurrency_key.map(Into::into),
            most,
        };
        let limits = vec![limit(None, LIMITS.0), limit(Some(CONCURRENCY_KEY), LIMITS.1)];
        let watch =
            Arc::new(Watch { audiences: targets().map(|target| target.audience).into(), limits, actor_address: None });
        self.replicas[replica].tracker.open(stream, watch.clone());
        self.streams.insert(stream);
        self.tell(replica, Event::opened(stream, watch, false, vec![]));
    }

    fn close(&mut self, stream: StreamId) {
        self.note(format_args!("{stream:?} ends"));
        self.streams.remove(&stream);
        self.unread.remove(&stream);
        self.vanished.remove(&stream);
        self.work.retain(|work| work.stream != stream);
        self.invariants.close(stream);
        self.replicas[place(stream)].tracker.close(stream);
        self.tell(place(stream), Event::Closed { stream });
    }

    fn end_streams(&mut self, replica: usize) {
        for stream in self.at(replica) {
            self.close(stream);
        }
    }

    /// A sidecar ends without closing its stream.
    fn vanish(&mut self, stream: StreamId) {
        let noticed = self.after(KEEPALIVE);
        self.vanished.entry(stream).or_insert(noticed);
    }

    fn take_back(&mut self, stream: StreamId) {
        let unread = self.unread.get_mut(&stream).map(mem::take).unwrap_or_default();
        let event = self.replicas[place(stream)].tracker.pause(stream, &unread);
        self.tell(place(stream), event);
    }

    fn read_again(&mut self, stream: StreamId) {
        self.take_back(stream);
        self.unread.remove(&stream);
        if !self.replicas[place(stream)].is_leaving {
            let event = self.replicas[place(stream)].tracker.resume(stream);
            self.tell(place(stream), event);
        }
    }

    /// Replicas notice after a while that a stream is not read, or that its sidecar has vanished.
    pub(super) fn check_streams(&mut self) {
        for stream in self.unread.keys().copied().collect::<Vec<_>>() {
            let is_noticed = self.mistake != Mistake::KeepUnread && self.random.random_ratio(1, 5);
            if is_noticed && self.is_awake(stream) {
                self.take_back(stream);
            }
        }
        let is_noticed = |(stream, noticed): &(&StreamId, &Timestamp)| **noticed <= self.now && self.is_awake(**stream);
        let ended: Vec<_> = self.vanished.iter().filter(is_noticed).map(|(stream, _)| *stream).collect();
        for stream in ended {
            self.close(stream);
        }
    }
}

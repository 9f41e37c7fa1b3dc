//! How replicas start, stop, are suspended, and lose their disks.

use std::time::Duration;

use actor_placement::core::StreamId;
use testkit::disk::{Disk, Harm};

use super::{Cluster, Happening, KEEPALIVE, Line, PARKED, Seen};
use crate::chance::{between, roll};
use crate::ms;
use crate::replica::{Process, Start};
use crate::{CHAOS, Chaos, Fault, REPLICAS};

/// Pause before a supervisor restarts a process.
const RESTART: Duration = Duration::from_secs(1);

/// How long the operator waits for a replica to become ready.
const ROLL_OUT_PATIENCE: Duration = Duration::from_secs(3);

impl Cluster {
    pub(super) async fn start_replica(&mut self, index: usize, forced: bool) {
        // A start that waits for its disk must not delay all other events.
        if self.leaving.contains(&index) || self.disks[index].is_late() {
            return self.schedule(self.now() + ms(500), Happening::ReplicaStart(index));
        }
        if self.replicas[index].is_some() || index >= self.fleet.size {
            return;
        }
        self.lives += 1;
        let (fleet, disk, network) = (self.fleet.clone(), &self.disks[index], &self.network);
        let (life, fault, reports) = (self.lives, self.fault, &self.reports.0);
        let start = Start { index, life, fleet, forced, leases: self.leases, fault, disk, network, reports };
        match Process::start(start).await {
            Ok(process) => self.replicas[index] = Some(process),
            Err(error) => self.excuse(index, &error.to_string()),
        }
    }

    /// Removes replicas only while all run (docs/replicas.md#more-or-fewer-replicas).
    pub(super) fn resize(&mut self, size: usize) {
        let (before, now) = (self.fleet.size, self.now());
        if size < before && !(self.leaving.is_empty() && self.all_vote()) {
            return self.schedule(now + ms(500), Happening::Resize(size));
        }
        self.fleet.size = size;
        (before..size).for_each(|index| self.schedule(now, Happening::ReplicaStart(index)));
        for index in size..before {
            // A replica that is removed may stop in order or crash.
            let is_killed = self.roll(&[14, index as u64]).is_multiple_of(3);
            let end = if is_killed { Happening::ReplicaCrash(index) } else { Happening::ReplicaLeave(index) };
            self.schedule(now, end);
        }
        if size < before {
            self.schedule(now, Happening::RollOut);
        }
    }

    fn all_vote(&self) -> bool {
        let (statuses, size) = (self.statuses(), self.fleet.size);
        statuses.len() == size && statuses.iter().all(|s| s.votes && s.voters == size && s.quorum)
    }

    /// Restarts the last replica with outdated flags when all are ready, or after a while.
    pub(super) fn roll_out(&mut self) {
        let is_outdated = |index: &usize| self.replicas[*index].as_ref().is_some_and(|p| p.fleet != self.fleet);
        let Some(index) = (0..self.fleet.size).rev().find(is_outdated) else { return };
        let (now, statuses) = (self.now(), self.statuses());
        let are_ready = statuses.len() >= self.fleet.size && statuses.iter().all(|status| status.quorum);
        if are_ready || self.rolled + ROLL_OUT_PATIENCE < now {
            self.rolled = now;
            self.schedule(now, Happening::ReplicaLeave(index));
            self.schedule(now + ms(100), Happening::ReplicaStart(index));
        }
        self.schedule(now + ms(500), Happening::RollOut);
    }

    /// A process may end after its disk failed. Its supervisor restarts it.
    fn excuse(&mut self, index: usize, why: &str) {
        self.note(why.to_owned());
        if self.disks[index].has_failed() {
            self.schedule(self.now() + RESTART, Happening::ReplicaStart(index));
        } else {
            self.failure.get_or_insert(format!("replica {index} ended: {why}"));
        }
    }

    pub(super) async fn died(&mut self, index: usize, life: u64, why: String) -> Seen {
        if self.replicas[index].as_ref().is_none_or(|process| process.life != life) {
            return Seen::Nothing;
        }
        self.excuse(index, &why);
        self.disks[index].unplug();
        self.stop(index).await
    }

    /// The machine loses power.
    pub(super) async fn crash_replica(&mut self, index: usize) -> Seen {
        if self.replicas[index].is_some() {
            let (seed, life) = (self.seed, self.lives);
            self.disks[index].lose_power(|position| roll(seed, &[12, index as u64, life, position]));
        }
        self.stop(index).await
    }

    /// Isolates the leader. When a new leader is elected by the vote of the third replica, that replica crashes,
    /// restarts, and reaches the old leader instead of the new one.
    pub(super) fn contest(&mut self, leader: usize) {
        let now = self.now();
        let draw = self.roll(&[9, u64::try_from(now.as_micros()).expect("a minute")]);
        if now > CHAOS {
            return;
        }
        let Some(old) = self.deposed.filter(|old| *old != leader) else {
            self.deposed = Some(leader);
            return self.isolate(leader, now + between(draw, ms(500), ms(2000)));
        };
        let voter = (0..REPLICAS).find(|i| *i != leader && *i != old).expect("the third");
        self.schedule(now, Happening::ReplicaCrash(voter));
        self.schedule(now + between(draw, ms(1), ms(40)), Happening::ReplicaStart(voter));
        self.rejoin(old, now);
        self.deposed = Some(leader);
        self.isolate(leader, now);
    }

    fn isolate(&mut self, index: usize, at: Duration) {
        if self.fault == Fault::LyingDisk {
            (0..REPLICAS).for_each(|who| self.schedule(at, Happening::Harm(who, Some(Harm::Lies))));
        }
        for other in (0..REPLICAS).filter(|other| *other != index) {
            self.schedule(at, Happening::Cut(index, other));
            self.schedule(at, Happening::Cut(other, index));
        }
        // The last isolated replica returns when the faults end.
        self.schedule(CHAOS + ms(1000), Happening::Uncut);
    }

    fn rejoin(&mut self, index: usize, at: Duration) {
        for other in (0..REPLICAS).filter(|other| *other != index) {
            self.schedule(at, Happening::Mend(index, other));
            self.schedule(at, Happening::Mend(other, index));
        }
    }

    pub(super) fn leave(&mut self, index: usize) {
        let reports = self.reports.0.clone();
        if let Some(process) = &mut self.replicas[index]
            && self.leaving.insert(index)
        {
            process.leave(reports);
        }
    }

    /// The lease of a leader's own streams begins when it stops leading, unless it was suspended.
    pub(super) fn note_lead(&mut self, index: usize, leads: bool) {
        let led = if leads { !self.leading.insert(index) } else { self.leading.remove(&index) };
        if (leads || led) && self.acts(index) {
            self.network.lease(index, self.now());
        }
    }

    pub(super) fn suspend(&mut self, index: usize) {
        let now = self.now();
        if let Some(process) = &mut self.replicas[index] {
            if process.leads() {
                self.network.lease(index, now);
            }
            process.suspend(now);
            self.network.suspend(index);
            self.suspended_at.insert(index, now);
        }
    }

    pub(super) fn resume(&mut self, index: usize) {
        let now = self.now();
        self.mark_overdue(index);
        self.network.resume(index);
        self.resumed_at.insert(index, now);
        let backwards = self.roll(&[10, index as u64]) % 2 == 1;
        if let Some(process) = &mut self.replicas[index] {
            process.resume(now, backwards);
        }
    }

    /// All streams of a replica that was suspended for too long must end at once.
    fn mark_overdue(&mut self, index: usize) {
        let Some(leased) = self.outlived_lease(index) else { return };
        let by = self.now() + ms(100);
        // A stream that was opened shortly before and has no order yet may be accepted later, with a new lease.
        let is_accepted = |line: &Line| line.has_orders || line.opened + PARKED < self.suspended_at[&index];
        let carried = self.lines.iter().filter(|(_, line)| line.replica == index && !line.ended && is_accepted(line));
        self.overdue.streams.extend(carried.map(|(stream, _)| (*stream, (by, leased))));
    }

    /// Whether the replica runs and was not resumed just now.
    pub fn acts(&self, index: usize) -> bool {
        !self.network.is_suspended(index) && self.resumed_at.get(&index).is_none_or(|at| *at + ms(1) < self.now())
    }

    /// Whether the replica decides about streams if it leads. A suspended one learns of the next leader when it is
    /// resumed. One that hands leadership over decides nothing, although its lease may outlast the next election.
    pub fn decides(&self, index: usize) -> bool {
        self.acts(index) && !self.leaving.contains(&index)
    }

    pub fn has_late_disk(&self, index: usize) -> bool {
        self.disks[index].is_late()
    }

    /// Whether the replica has not ended the stream.
    pub fn is_open(&self, stream: StreamId) -> bool {
        self.lines.get(&stream).is_some_and(|line| !line.ended && line.up.is_some())
    }

    pub(super) async fn stop(&mut self, index: usize) -> Seen {
        self.leaving.remove(&index);
        self.leading.remove(&index);
        self.mark_overdue(index);
        let Some(process) = self.replicas[index].take() else { return Seen::Nothing };
        process.stop(&self.network).await;
        let dead: Vec<_> = self.lines.iter().filter(|(_, line)| line.replica == index).map(|(id, _)| *id).collect();
        for stream in dead {
            let Some(line) = self.lines.get_mut(&stream) else { continue };
            line.pump.abort();
            line.up = None;
            let (who, wait) = (line.who, between(roll(self.seed, &[4, stream.seq]), ms(1), KEEPALIVE));
            self.schedule(self.now() + wait, Happening::EndSeen(who, stream, true));
        }
        Seen::Led
    }

    /// Only if all replicas have votes: without a majority of the logs no state can survive.
    pub(super) async fn lose_disk(&mut self, index: usize) -> Seen {
        let whole = self.fleet.size >= REPLICAS && self.all_vote();
        let seen = self.crash_replica(index).await;
        if !whole && self.chaos != Chaos::Forgetful && self.fault != Fault::EveryDiskLost {
            return seen;
        }
        self.disks[index] = Disk::default();
        seen
    }
}

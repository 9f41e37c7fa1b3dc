//! The running round: its phase, and which streams must still acknowledge it by when.
//!
//! This directory also decides when a round starts, and how it moves through its phases. Start reading at `progress`.

pub mod adaptive_delay;
pub mod admission_throttle;
pub mod drain_116;
pub mod pacing;
pub mod phase;
pub mod progress;
pub mod unlocks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::command::RoundSummary;
use super::moment::Moment;
use super::settings::Limits;
use super::sidecar::host::SidecarVersion;
use super::sidecar::stream::StreamId;
use phase::Phase;

/// If a deadline is found to be overdue by more than this, the process was suspended: sidecars get the full time again.
pub const SUSPENDED_AFTER: Duration = Duration::from_millis(50);
/// How often they get it in one phase. An overloaded process finds every deadline overdue, and a silent sidecar would
/// keep its namespace locked for as long.
const MAX_EXCUSES: u32 = 2;
/// If more streams than this, and more than one in [`LATE_SHARE`] of the round, are late together, the cause is this
/// process or its network, not the sidecars.
const LATE_BY_CHANCE: usize = 10;
const LATE_SHARE: usize = 20;

/// [`Default`] outside a round.
#[derive(Clone, Debug, Default)]
pub(super) struct Round {
    pub phase: Phase,
    pub started: Moment,
    pub phase_started: Moment,
    /// Limits of the phase start at this time or later.
    limits_since: Moment,
    /// How often the limits started again in this phase because a deadline was found to be overdue.
    excuses: u32,
    /// Many streams were late in this phase, and the limit started again.
    had_more_time: bool,
    pub streams: usize,
    /// Streams that have not acknowledged the phase, by version and by the time when the order was written to them.
    waiting: BTreeMap<(SidecarVersion, Moment), BTreeSet<StreamId>>,
    /// 1.16 sidecars of this round that still need their UNLOCK.
    pub v116: BTreeSet<StreamId>,
    /// When the LOCK was delivered to the last 1.16 sidecar.
    pub v116_locked: Moment,
    /// A 1.16 sidecar acts by this round's table already, because it could not stay locked for longer.
    pub has_unlocked_early: bool,
    /// A replica was lost, and its hosts may act by this round's table or by the one before.
    pub doubtful: bool,
    /// Durations of LOCK, commit, UPDATE and UNLOCK.
    took: [Duration; 4],
    slowest: Option<(Arc<str>, Duration)>,
}

impl Round {
    pub fn start(now: Moment, streams: usize) -> Self {
        Self {
            phase: Phase::Lock,
            started: now,
            phase_started: now,
            limits_since: now,
            v116_locked: now,
            streams,
            ..Self::default()
        }
    }

    /// Starts `phase`, without streams to wait for.
    pub fn enter(&mut self, phase: Phase, now: Moment) {
        let slot = match self.phase {
            Phase::Idle | Phase::Lock => 0,
            Phase::Commit => 1,
            Phase::Update => 2,
            Phase::Unlock => 3,
        };
        self.took[slot] = now - self.phase_started;
        self.phase = phase;
        self.phase_started = now;
        self.limits_since = now;
        self.excuses = 0;
        self.had_more_time = false;
        self.waiting.clear();
    }

    pub fn wait_for(&mut self, stream: StreamId, sidecar_version: SidecarVersion) {
        self.waiting.entry((sidecar_version, self.phase_started)).or_default().insert(stream);
    }

    /// Returns whether the acknowledgement was expected.
    pub fn acknowledged(
        &mut self,
        stream: StreamId,
        sidecar_version: SidecarVersion,
        host: &Arc<str>,
        now: Moment,
    ) -> bool {
        let is_expected = self.forget(stream, sidecar_version);
        let took = now - self.phase_started;
        if is_expected && self.slowest.as_ref().is_none_or(|(_, most)| took > *most) {
            self.slowest = Some((host.clone(), took));
        }
        is_expected
    }

    /// Returns whether the stream still had to acknowledge.
    pub fn forget(&mut self, stream: StreamId, sidecar_version: SidecarVersion) -> bool {
        self.waiting.iter_mut().any(|((of, _), set)| *of == sidecar_version && set.remove(&stream))
    }

    /// Whether the stream must still acknowledge the phase.
    pub fn expects(&self, stream: StreamId, sidecar_version: SidecarVersion) -> bool {
        self.waiting.iter().any(|((of, _), set)| *of == sidecar_version && set.contains(&stream))
    }

    pub fn is_acknowledged(&self) -> bool {
        self.waiting.values().all(BTreeSet::is_empty)
    }

    /// The earliest deadline of the phase: of a sidecar or of Raft.
    pub fn deadline(&self, limits: &Limits) -> Option<Moment> {
        let owed = self.expected().map(|awaited| self.deadline_of(awaited, limits)).min();
        let v116 = (!self.v116.is_empty()).then(|| self.started + limits.v116_unlock);
        [owed, v116, self.commit_deadline(limits)].into_iter().flatten().min()
    }

    /// Until when Raft must commit the table.
    pub fn commit_deadline(&self, limits: &Limits) -> Option<Moment> {
        (self.phase == Phase::Commit).then(|| self.limits_since + limits.commit)
    }

    /// Sidecar versions with missing acknowledgements, and when their limits started.
    fn expected(&self) -> impl Iterator<Item = (SidecarVersion, Moment)> {
        self.waiting.iter().filter(|(_, streams)| !streams.is_empty()).map(|(awaited, _)| *awaited)
    }

    fn deadline_of(&self, (sidecar_version, since): (SidecarVersion, Moment), limits: &Limits) -> Moment {
        let from = if sidecar_version.is_sidecar() { since.max(self.limits_since) } else { self.started };
        from + limits.of(self.phase, sidecar_version)
    }

    /// Restarts the limits of these streams at `now`, when the order was written to them or is still waiting. An order
    /// that cannot be written within its limit counts as written at the end of the limit.
    pub fn start_limits_of(&mut self, streams: &[StreamId], now: Moment, limits: &Limits) {
        let mut later: BTreeMap<_, Vec<StreamId>> = BTreeMap::new();
        for ((sidecar_version, _), waiting) in &mut self.waiting {
            let since = now.min(self.phase_started + limits.of(self.phase, *sidecar_version));
            let concerned = streams.iter().filter(|id| waiting.remove(*id));
            later.entry((*sidecar_version, since)).or_default().extend(concerned);
        }
        for (awaited, streams) in later {
            self.waiting.entry(awaited).or_default().extend(streams);
        }
        self.waiting.retain(|_, streams| !streams.is_empty());
    }

    /// Restarts the limits of sidecars if a deadline is overdue by more than [`SUSPENDED_AFTER`]. Then this process did
    /// not run or its clock leapt, and it has not read the acknowledgements of that time yet.
    pub fn excuse_suspension(&mut self, now: Moment, limits: &Limits) {
        let sidecars = self.expected().filter(|(sidecar_version, _)| sidecar_version.is_sidecar());
        let first = sidecars.map(|awaited| self.deadline_of(awaited, limits)).min();
        if self.excuses < MAX_EXCUSES && first.is_some_and(|at| at + SUSPENDED_AFTER < now) {
            self.excuses += 1;
            self.restart_limits(now);
        }
    }

    /// The process did not run for `gap`, or its clock leapt.
    pub fn prolong(&mut self, now: Moment, gap: Duration) {
        self.restart_limits(now);
        self.v116_locked = now.min(self.v116_locked + gap);
    }

    fn restart_limits(&mut self, now: Moment) {
        self.limits_since = now;
    }

    /// Streams that exceeded their limit. If many do so together for the first time in this phase, returns none and
    /// restarts the limits.
    pub fn overdue(&mut self, now: Moment, limits: &Limits) -> BTreeMap<SidecarVersion, Vec<StreamId>> {
        let mut late: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for awaited in self.expected().filter(|awaited| self.deadline_of(*awaited, limits) <= now) {
            late.entry(awaited.0).or_default().extend(&self.waiting[&awaited]);
        }
        let count: usize = late.values().map(Vec::len).sum();
        if count > LATE_BY_CHANCE && count * LATE_SHARE > self.streams && !self.had_more_time {
            self.had_more_time = true;
            self.restart_limits(now);
            late.clear();
        }
        late
    }

    pub fn summary(&self, version: u64) -> RoundSummary {
        RoundSummary {
            version,
            streams: self.streams,
            lock: self.took[0],
            commit: self.took[1],
            update: self.took[2],
            unlock: self.took[3],
            slowest: self.slowest.clone(),
        }
    }

    pub fn lock_took(&self) -> Duration {
        self.took[0]
    }
}

#[cfg(test)]
mod tests {
    use super::super::Settings;
    use super::*;

    /// A round of `streams` 1.18 streams, of which the first `late` do not acknowledge the LOCK.
    fn round(streams: u64, late: u64) -> Round {
        let mut round = Round::start(Moment::default(), usize::try_from(streams).unwrap());
        (0..late).for_each(|seq| round.wait_for(StreamId { replica: 1, seq }, SidecarVersion::V118));
        round
    }

    /// How many streams are ended at the first and at the second end of the limit.
    fn ended(streams: u64, late: u64) -> [usize; 2] {
        let (mut round, limits) = (round(streams, late), Limits::with_disseminate(Duration::from_secs(8)));
        [1, 2].map(|times| {
            let overdue = round.overdue(Moment::default() + limits.lock * times, &limits);
            overdue.values().map(Vec::len).sum()
        })
    }

    #[test]
    fn a_limit_counts_from_when_the_order_was_written_and_begins_anew_at_most_once() {
        let (mut round, limits) = (round(2, 2), Limits::with_disseminate(Duration::from_secs(8)));
        let [prompt, slow] = [0, 1].map(|seq| StreamId { replica: 1, seq });
        let (start, second) = (Moment::default(), Duration::from_secs(1));
        round.start_limits_of(&[slow], start + second * 3, &limits);
        assert_eq!(round.deadline(&limits), Some(start + limits.lock));
        assert_eq!(round.overdue(start + limits.lock, &limits), BTreeMap::from([(SidecarVersion::V118, vec![prompt])]));
        assert!(round.forget(prompt, SidecarVersion::V118));
        assert_eq!(round.deadline(&limits), Some(start + second * 3 + limits.lock));
        round.start_limits_of(&[slow], start + limits.lock + second, &limits);
        assert_eq!(round.deadline(&limits), Some(start + limits.lock * 2));
        assert!(round.forget(slow, SidecarVersion::V118) && round.is_acknowledged());
    }

    #[test]
    fn a_silent_sidecar_is_ended_even_if_every_deadline_is_noticed_late() {
        let (mut round, limits) = (round(1, 1), Limits::with_disseminate(Duration::from_secs(8)));
        let (mut now, mut times) = (Moment::default(), 0);
        while round.overdue(now, &limits).is_empty() {
            now = now + limits.lock + SUSPENDED_AFTER * 2;
            round.excuse_suspension(now, &limits);
            times += 1;
        }
        assert_eq!(times, 3);
    }

    #[test]
    fn a_leap_of_the_clock_shortens_neither_the_commit_nor_the_turns_of_1_16() {
        let (start, gap, limits) = (Moment::default(), Duration::from_secs(3), Settings::default().limits);
        let mut round = Round::start(start, 1);
        round.enter(Phase::Commit, start);
        round.prolong(start + gap, gap);
        assert_eq!(round.commit_deadline(&limits), Some(start + gap + limits.commit));
        assert_eq!(round.v116_locked, start + gap);
    }

    #[test]
    fn few_late_streams_are_ended_and_many_have_their_limit_twice() {
        assert_eq!(ended(2, 1), [1, 1]);
        assert_eq!(ended(1000, 50), [50, 50]);
        assert_eq!(ended(1000, 51), [0, 51]);
        assert_eq!(ended(11, 11), [0, 11]);
    }
}

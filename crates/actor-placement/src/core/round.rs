//! The running *round*, which sends a new table to a namespace's sidecars by the orders LOCK, UPDATE and UNLOCK: its
//! phase, and which streams must still acknowledge that phase by when.
//!
//! The submodules decide when a round starts, and how it moves through its phases. Start reading at `progress`. Version
//! numbers such as 1.16 are those of the sidecar, daprd.

pub mod adaptive_delay;
pub mod admission_throttle;
pub mod drain_116;
pub mod draining_hosts;
pub mod long_drains;
mod new_types;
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

/// If a deadline is noticed more than this too late, the process is assumed to have been suspended, and the timeouts of
/// the sidecars start again.
pub const SUSPENDED_AFTER: Duration = Duration::from_millis(50);
/// Maximum number of times per phase that timeouts restart because of [`SUSPENDED_AFTER`]. An overloaded process
/// notices every deadline late, so without a maximum a silent sidecar would keep its namespace locked for as long as
/// the overload lasts.
const MAX_EXCUSES: u32 = 2;
/// If more streams than this, and more than one in [`LATE_SHARE`] of the round, time out together, the cause is assumed
/// to be this process or its network, not the sidecars.
const LATE_BY_CHANCE: usize = 10;
/// The divisor of the share of a round's streams that may time out together by chance: 20 means 5 %.
const LATE_SHARE: usize = 20;

/// State of the running round. Between rounds it has its [`Default`] value.
#[derive(Clone, Debug, Default)]
pub(super) struct Round {
    pub phase: Phase,
    pub started: Moment,
    pub phase_started: Moment,
    /// Earliest start of this phase's timeouts. It moves forward when the timeouts are restarted.
    limits_since: Moment,
    /// How often the timeouts were restarted in this phase because a deadline was noticed late.
    excuses: u32,
    /// Whether the timeouts were restarted in this phase because many streams timed out together.
    had_more_time: bool,
    /// Number of streams at the start of the round.
    pub streams: usize,
    /// Streams that have not acknowledged the phase, grouped by sidecar version and by the start of their timeout.
    waiting: BTreeMap<(SidecarVersion, Moment), BTreeSet<StreamId>>,
    /// 1.16 sidecars of this round that still need their UNLOCK.
    pub v116: BTreeSet<StreamId>,
    /// When the LOCK was delivered to the last 1.16 sidecar.
    pub v116_locked: Moment,
    /// Whether a 1.16 sidecar already uses this round's table. It got its UNLOCK before the others, because it would
    /// have unlocked itself soon.
    pub has_unlocked_early: bool,
    /// Whether a stream of the round was lost, usually because its replica failed, while Raft was committing the table.
    /// Its host may use either this round's table or the previous one, so the round is abandoned after the commit.
    pub doubtful: bool,
    /// Durations of LOCK, commit, UPDATE and UNLOCK.
    took: [Duration; 4],
    /// The host that took longest to acknowledge a phase, and how long it took.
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

    /// Starts `phase`. It waits for no streams until `wait_for` adds them.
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

    /// Records a stream's acknowledgement of the phase. Returns whether the round was waiting for it.
    pub fn acknowledged(
        &mut self,
        stream: StreamId,
        sidecar_version: SidecarVersion,
        host: &Arc<str>,
        now: Moment,
    ) -> bool {
        let is_expected = self.forget(stream, sidecar_version);
        let took = now - self.phase_started;
        if is_expected && self.slowest.as_ref().is_none_or(|(_, max)| took > *max) {
            self.slowest = Some((host.clone(), took));
        }
        is_expected
    }

    /// Stops waiting for a stream in this phase. Returns whether it still had to acknowledge.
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

    /// The earliest deadline in this phase: for an acknowledgement, for unlocking 1.16 sidecars, or for Raft's commit.
    pub fn deadline(&self, limits: &Limits) -> Option<Moment> {
        let owed = self.expected().map(|awaited| self.deadline_of(awaited, limits)).min();
        let v116 = (!self.v116.is_empty()).then(|| self.started + limits.v116_unlock);
        [owed, v116, self.commit_deadline(limits)].into_iter().flatten().min()
    }

    /// Until when Raft must commit the table.
    pub fn commit_deadline(&self, limits: &Limits) -> Option<Moment> {
        (self.phase == Phase::Commit).then(|| self.limits_since + limits.commit)
    }

    /// The groups of streams that have not acknowledged yet, each as its sidecar version and the start of its timeout.
    fn expected(&self) -> impl Iterator<Item = (SidecarVersion, Moment)> {
        self.waiting.iter().filter(|(_, streams)| !streams.is_empty()).map(|(awaited, _)| *awaited)
    }

    fn deadline_of(&self, (sidecar_version, since): (SidecarVersion, Moment), limits: &Limits) -> Moment {
        let from = if sidecar_version.is_sidecar() { since.max(self.limits_since) } else { self.started };
        from + limits.of(self.phase, sidecar_version)
    }

    /// Restarts the timeouts of these streams at `now`, because their order was just queued or is still unwritten. A
    /// timeout starts at most one timeout after the phase began, so a slow connection gets at most twice the time.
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

    /// Restarts the timeouts of sidecars if a deadline has passed by more than [`SUSPENDED_AFTER`], at most
    /// `MAX_EXCUSES` times per phase. This process then did not run, or its clock jumped, and acknowledgements that
    /// arrived meanwhile may still be unread.
    pub fn excuse_suspension(&mut self, now: Moment, limits: &Limits) {
        let sidecars = self.expected().filter(|(sidecar_version, _)| sidecar_version.is_sidecar());
        let first = sidecars.map(|awaited| self.deadline_of(awaited, limits)).min();
        if self.excuses < MAX_EXCUSES && first.is_some_and(|at| at + SUSPENDED_AFTER < now) {
            self.excuses += 1;
            self.restart_limits(now);
        }
    }

    /// Restarts the timeouts, and extends the drain time of 1.16 sidecars, after this process did not run for `gap` or
    /// its clock jumped.
    pub fn prolong(&mut self, now: Moment, gap: Duration) {
        self.restart_limits(now);
        self.v116_locked = now.min(self.v116_locked + gap);
    }

    fn restart_limits(&mut self, now: Moment) {
        self.limits_since = now;
    }

    /// Returns the streams that have timed out. The first time in a phase that many time out together, it restarts the
    /// timeouts instead and returns none.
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

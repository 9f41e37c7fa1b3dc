//! Decides whether an informer lists or watches next, and how long it pauses before. It does no I/O, and gets the
//! jitter of a pause as an input.
//!
//! - Consecutive failures double the pause. A watch that delivers a change, or that stays open for a while, resets it.
//! - Lists cost the API server far more than watches, so they have a backoff of their own. A watch resets that only by
//!   staying open, so that one that breaks after each event does not cause a flood of lists.
//! - When the `resourceVersion` has expired, a list follows without a pause. Further lists back off, until a watch has
//!   stayed open again.
//! - If watching is forbidden, the informer polls with periodic lists instead. An API server that has just started may
//!   forbid everything for a moment, so watching is tried again after the first poll, and later only seldom.

use std::time::Duration;

use runtime::Backoff;

use crate::failure::{Failure, FailureKind};

/// Exponential backoff after failures. Jitter shortens every pause of this module by up to half.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), longest: Duration::from_mins(1) };
/// Pause between two lists if watching is forbidden.
pub(crate) const POLL_PAUSE: Duration = Duration::from_mins(1);
/// Number of polling lists before a forbidden watch is tried again. After the first refusal, it is tried again after
/// just one.
pub(crate) const POLLS: u32 = 12;
/// Pause between two lists if the resource does not exist.
pub(crate) const ABSENT_PAUSE: Duration = Duration::from_secs(30);

/// How far a watch got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    /// The watch has delivered no change of an object, and has not been open for long.
    Nothing,
    /// The watch has delivered a change, but has not been open for long.
    Delivered,
    /// The watch has stayed open long enough to count as working.
    Steady,
}

/// The result of a list or a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The list is complete.
    Listed,
    /// The list could not be read completely.
    ListFailed(Failure),
    /// The resource does not exist, and discovery confirms it.
    Absent,
    /// The watch could not be opened.
    WatchRefused(Failure),
    /// An open watch has ended. Without a [`Failure`], the server ended it normally.
    WatchEnded(Progress, Option<Failure>),
}

impl Outcome {
    pub(crate) fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Listed | Self::Absent | Self::WatchEnded(_, None) => None,
            Self::ListFailed(failure) | Self::WatchRefused(failure) | Self::WatchEnded(_, Some(failure)) => {
                Some(failure)
            }
        }
    }
}

/// The request that follows an [`Outcome`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Next {
    List,
    /// Watch from the last version on.
    Watch,
}

/// The next request and the pause before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) pause: Duration,
    pub(crate) next: Next,
}

/// The backoff and polling state of one informer.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// Consecutive failures, which determine the pause.
    failures: u32,
    /// Number of repeated lists since the last steady watch, which determines the backoff of lists.
    relists: u32,
    /// Number of lists left until watching is tried again; 0 unless watching is forbidden.
    polls_left: u32,
    /// Whether watching was forbidden since the last watch that worked.
    was_forbidden: bool,
}

impl Schedule {
    /// Whether a failure has raised the backoff, and nothing has reset it since.
    pub(crate) fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Whether the informer polls with periodic lists, because watching is forbidden.
    pub(crate) fn is_polling(&self) -> bool {
        self.polls_left > 0
    }

    /// Records the progress of an open watch.
    pub(crate) fn note_progress(&mut self, progress: Progress) {
        self.was_forbidden &= progress == Progress::Nothing;
        match progress {
            Progress::Nothing => {}
            Progress::Delivered => self.failures = 0,
            Progress::Steady => self.reset_backoff(),
        }
    }

    fn reset_backoff(&mut self) {
        (self.failures, self.relists) = (0, 0);
    }

    /// Records `outcome`, and returns the next request with its pause. `can_resume` says whether there is a
    /// `resourceVersion` to watch from. `fraction` is the jitter, a random number from 0 to 1.
    pub(crate) fn next_step(&mut self, outcome: &Outcome, can_resume: bool, fraction: f64) -> Step {
        let (pause, next) = match outcome {
            Outcome::Listed => self.after_list(),
            Outcome::Absent => {
                *self = Self::default();
                (ABSENT_PAUSE, Next::List)
            }
            Outcome::ListFailed(failure) => {
                self.failures += u32::from(!self.may_list_at_once(failure));
                (self.pause_before_list(Some(failure)), Next::List)
            }
            Outcome::WatchRefused(failure) if failure.kind == FailureKind::Forbidden => {
                // Regular lists replace the watch, so this is no failure.
                self.reset_backoff();
                self.polls_left = if std::mem::replace(&mut self.was_forbidden, true) { POLLS } else { 1 };
                (POLL_PAUSE, Next::List)
            }
            Outcome::WatchRefused(failure) => self.after_failed_watch(Progress::Nothing, failure, can_resume),
            Outcome::WatchEnded(progress, Some(failure)) => self.after_failed_watch(*progress, failure, can_resume),
            Outcome::WatchEnded(progress, None) => self.after_normal_end(*progress, can_resume),
        };
        Step { pause: pause.mul_f64(1.0 - fraction / 2.0), next }
    }

    fn after_list(&mut self) -> (Duration, Next) {
        if self.polls_left == 0 {
            return (Duration::ZERO, Next::Watch);
        }
        self.reset_backoff();
        self.polls_left -= 1;
        if self.polls_left == 0 { (Duration::ZERO, Next::Watch) } else { (POLL_PAUSE, Next::List) }
    }

    fn after_failed_watch(&mut self, progress: Progress, failure: &Failure, can_resume: bool) -> (Duration, Next) {
        self.note_progress(progress);
        if progress == Progress::Nothing && !self.may_list_at_once(failure) {
            self.failures += 1;
        }
        // Resume from the same `resourceVersion` only after overload or a lost response. Any other failure may be
        // caused by that version, so it needs a new list.
        let is_version_valid = matches!(failure.kind, FailureKind::Overloaded { .. } | FailureKind::NoResponse);
        if is_version_valid && can_resume {
            (requested_pause(failure).max(backoff(self.failures)), Next::Watch)
        } else {
            (self.pause_before_list(Some(failure)), Next::List)
        }
    }

    fn after_normal_end(&mut self, progress: Progress, can_resume: bool) -> (Duration, Next) {
        self.note_progress(progress);
        match (progress, can_resume) {
            (Progress::Steady, true) => (Duration::ZERO, Next::Watch),
            (Progress::Delivered, true) => (BACKOFF.first, Next::Watch),
            (Progress::Nothing, _) => {
                self.failures += 1;
                (self.pause_before_list(None), Next::List)
            }
            (Progress::Delivered | Progress::Steady, false) => (self.pause_before_list(None), Next::List),
        }
    }

    /// Whether a list may follow without a pause: the version has expired or the resource was not found, and no list
    /// was repeated since the last steady watch.
    fn may_list_at_once(&self, failure: &Failure) -> bool {
        self.relists == 0 && matches!(failure.kind, FailureKind::Expired | FailureKind::NotFound)
    }

    fn pause_before_list(&mut self, failure: Option<&Failure>) -> Duration {
        let is_at_once = failure.is_some_and(|failure| self.may_list_at_once(failure));
        let backoff = backoff(self.failures.max(self.relists));
        self.relists += 1;
        if is_at_once { Duration::ZERO } else { failure.map_or(Duration::ZERO, requested_pause).max(backoff) }
    }
}

/// Pause after `count` consecutive failures. 0 counts like 1.
fn backoff(count: u32) -> Duration {
    BACKOFF.after(count.max(1))
}

/// Twice the delay that an overloaded server asks for, because jitter may halve it, but at most the longest backoff.
/// Zero for other failures.
fn requested_pause(failure: &Failure) -> Duration {
    match failure.kind {
        FailureKind::Overloaded { retry_after } => retry_after.saturating_mul(2).min(BACKOFF.longest),
        _ => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn failure(kind: FailureKind) -> Failure {
        Failure::new(kind, "on purpose")
    }

    fn steps(schedule: &mut Schedule, outcome: &Outcome, count: usize) -> Vec<(u64, Next)> {
        let step = |_| schedule.next_step(outcome, true, 0.0);
        (0..count).map(step).map(|step| (step.pause.as_secs(), step.next)).collect()
    }

    #[test]
    fn pauses_grow_to_a_minute_and_lists_in_between_do_not_reset_them() {
        let mut schedule = Schedule::default();
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let step = schedule.next_step(&Outcome::WatchEnded(Progress::Nothing, None), true, 0.0);
            assert_eq!(step.next, Next::List);
            pauses.push(step.pause.as_secs());
            assert_eq!(schedule.next_step(&Outcome::Listed, true, 0.0).next, Next::Watch);
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        schedule.note_progress(Progress::Steady);
        assert_eq!(steps(&mut schedule, &Outcome::WatchEnded(Progress::Steady, None), 1), [(0, Next::Watch)]);
        assert_eq!(steps(&mut schedule, &Outcome::WatchEnded(Progress::Nothing, None), 1), [(1, Next::List)]);
    }

    #[test]
    fn an_expired_version_is_listed_anew_at_once_and_then_with_pauses() {
        let expired = Outcome::WatchEnded(Progress::Nothing, Some(failure(FailureKind::Expired)));
        let lists = [(0, Next::List), (1, Next::List), (2, Next::List), (4, Next::List)];
        assert_eq!(steps(&mut Schedule::default(), &expired, 4), lists);
        let after_an_event = Outcome::WatchEnded(Progress::Delivered, Some(failure(FailureKind::Expired)));
        assert_eq!(steps(&mut Schedule::default(), &after_an_event, 4), lists);
        let after_long = Outcome::WatchEnded(Progress::Steady, Some(failure(FailureKind::Expired)));
        assert_eq!(steps(&mut Schedule::default(), &after_long, 2), [(0, Next::List), (0, Next::List)]);
    }

    #[test]
    fn after_a_missing_response_the_watch_is_resumed_without_a_list() {
        let no_response = Outcome::WatchRefused(failure(FailureKind::NoResponse));
        let next: Vec<Next> =
            steps(&mut Schedule::default(), &no_response, 20).into_iter().map(|(_, next)| next).collect();
        assert_eq!(next, [Next::Watch; 20]);
    }

    #[test]
    fn lists_replace_a_forbidden_watch_until_it_is_tried_again() {
        let mut schedule = Schedule::default();
        let forbidden = Outcome::WatchRefused(failure(FailureKind::Forbidden));
        assert_eq!(schedule.next_step(&forbidden, true, 1.0), Step { pause: POLL_PAUSE / 2, next: Next::List });
        assert!(schedule.is_polling() && !schedule.is_failing());
        assert_eq!(steps(&mut schedule, &Outcome::Listed, 1), [(0, Next::Watch)], "the server may have just started");
        assert_eq!(steps(&mut schedule, &forbidden, 1), [(60, Next::List)]);
        let polls = steps(&mut schedule, &Outcome::Listed, POLLS as usize);
        assert_eq!(polls[..11], [(60, Next::List); 11]);
        assert_eq!(polls[11], (0, Next::Watch));
    }

    #[test]
    fn a_pause_that_the_server_requests_is_kept() {
        let overloaded = FailureKind::Overloaded { retry_after: Duration::from_secs(20) };
        let step = Schedule::default().next_step(&Outcome::WatchRefused(failure(overloaded)), true, 1.0);
        assert_eq!(step, Step { pause: Duration::from_secs(20), next: Next::Watch });
    }

    const KINDS: [FailureKind; 6] = [
        FailureKind::Expired,
        FailureKind::NotFound,
        FailureKind::Forbidden,
        FailureKind::Overloaded { retry_after: Duration::from_secs(3) },
        FailureKind::Unexpected,
        FailureKind::NoResponse,
    ];

    /// An outcome of a list, and one of a watch that does not become steady.
    fn unsteady() -> impl Strategy<Value = (Outcome, Outcome)> {
        let any = || prop::sample::select(KINDS.to_vec()).prop_map(failure);
        let list = prop_oneof![Just(Outcome::Listed), any().prop_map(Outcome::ListFailed), Just(Outcome::Absent)];
        let progress = prop::sample::select(vec![Progress::Nothing, Progress::Delivered]);
        let watch = prop_oneof![
            any().prop_map(Outcome::WatchRefused),
            (progress, prop::option::of(any())).prop_map(|(progress, failure)| Outcome::WatchEnded(progress, failure)),
        ];
        (list, watch)
    }

    proptest! {
        #[test]
        fn lists_and_watches_are_few_whatever_fails(
            outcomes in prop::collection::vec((unsteady(), any::<bool>(), 0.0..1.0_f64), 1..400),
        ) {
            let (mut schedule, mut next) = (Schedule::default(), Next::List);
            let (mut elapsed, mut lists, mut watches) = (0.0, 0_u32, 0_u32);
            for ((list, watch), can_resume, fraction) in outcomes {
                let outcome = if next == Next::List { list } else { watch };
                let step = schedule.next_step(&outcome, can_resume, fraction);
                prop_assert!(step.pause <= BACKOFF.longest);
                elapsed += step.pause.as_secs_f64();
                lists += u32::from(step.next == Next::List);
                watches += u32::from(step.next == Next::Watch);
                next = step.next;
            }
            // The shortest pauses of a series are 0, 0.5, 1, 2, 4, 8, 16, 30, 30 … seconds. Only an absent resource
            // and a forbidden watch start a new series, and both have pauses of at least 15 s.
            prop_assert!(f64::from(lists) <= 8.0 + elapsed / 3.0, "{lists} lists in {elapsed} s");
            prop_assert!(f64::from(watches) <= 8.0 + elapsed * 2.5, "{watches} watches in {elapsed} s");
        }
    }
}

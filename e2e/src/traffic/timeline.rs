//! What applications saw during a series of faults, and whether the manual allows it. Times are in milliseconds.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use programs::progress::say;
use serde::Deserialize;
use time::OffsetDateTime;

use super::bounds::{ACKNOWLEDGED, ACTORS_MOVE, Bounds, Fault, NOTHING, Promise, RECONNECT, REQUESTS_WAIT};

pub const ACTOR: &str = "actor";
pub const NEW_JOB: &str = "new job";
/// The delivery of a new job, as a call that begins when the job is due.
pub const DUE_JOB: &str = "due job";
/// Part of the error with which the scheduler refuses a job for lack of space.
pub const NO_SPACE: &str = "database space exceeded";
const INVOCATION: &str = "invoke";
/// When one of its streams fails, this sidecar has none until a replica answers with a new list.
const ENDS_ALL_STREAMS: &str = "1.16.5";

/// Milliseconds since 1970, as the applications record them.
pub fn now() -> i64 {
    i64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000).unwrap_or(i64::MAX)
}

#[derive(Debug, Clone)]
pub struct Timeline {
    pub began: i64,
    pub ended: i64,
    /// Intended calls of each kind per second.
    pub rate: u32,
    /// In the order of their times.
    pub events: Vec<Event>,
    /// The key is the kind of call, such as [`ACTOR`].
    pub calls: BTreeMap<String, Tally>,
    pub series: Vec<Series>,
}

/// A fault, and the time in which the test was causing it.
#[derive(Debug, Clone)]
pub struct Event {
    pub fault: Fault,
    pub what: String,
    pub from: i64,
    pub until: i64,
}

/// The calls of one kind. See `tally` in `e2e/samples/order-processor/load.go`.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Tally {
    pub calls: u64,
    /// At least those that failed or took a second.
    pub troubled: Vec<Call>,
    pub unlisted: u64,
    pub running: BTreeMap<String, i64>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Call {
    pub at: i64,
    pub took: i64,
    pub error: Option<String>,
}

/// Something that the scheduler delivers regularly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recurring {
    Job,
    Reminder,
    /// Waits for a timer before each activity.
    Workflow,
}

#[derive(Debug, Clone)]
pub struct Series {
    pub of: Recurring,
    /// The version of daprd, on which some bounds depend.
    pub sidecar: &'static str,
    pub arrivals: Vec<i64>,
}

/// A line of the verdict, and the promise that it breaks.
type VerdictLine = (String, Option<Promise>);

impl Recurring {
    pub const fn period(self) -> i64 {
        match self {
            Self::Job => 1_000,
            Self::Reminder => 2_000,
            Self::Workflow => 4_000,
        }
    }
}

impl Event {
    /// Whether the call was refused for lack of space while a volume was full.
    fn has_no_space_for(&self, call: &Call) -> bool {
        let is_refused = call.error.as_ref().is_some_and(|error| error.contains(NO_SPACE));
        self.fault == Fault::SchedulerVolumeFull && is_refused && call.at <= self.until
    }
}

impl Tally {
    pub fn failed(&self) -> impl Iterator<Item = &Call> {
        self.troubled.iter().filter(|call| call.error.is_some())
    }
}

impl Series {
    /// Returns by how much an arrival may be late, and the promise with the largest part of that.
    fn limit(&self, bounds: &Bounds) -> (i64, Promise) {
        let (mut wait, mut promise) = match self.of {
            _ if self.sidecar == ENDS_ALL_STREAMS => {
                (bounds.lists.ms + bounds.deliveries.ms, bounds.deliveries.or_longer(bounds.lists))
            }
            Recurring::Workflow if bounds.answers.ms > bounds.deliveries.ms => (bounds.answers.ms, bounds.answers),
            _ => (bounds.deliveries.ms, bounds.deliveries),
        };
        let actors =
            bounds.actors.or_longer(if self.sidecar == ENDS_ALL_STREAMS { bounds.oldest_actors } else { NOTHING });
        if self.of != Recurring::Job && actors.ms > wait {
            (wait, promise) = (actors.ms, actors);
        }
        // Each step creates three reminders, and the sidecar repeats a failed request after a second.
        let retries = if self.of == Recurring::Workflow { 3_000 } else { 0 };
        (wait + retries + RECONNECT.ms, promise.or_longer(RECONNECT))
    }
}

impl Timeline {
    /// Prints the worst that was seen after each fault. Fails if that breaks a promise.
    pub fn judge(&self) -> Result<()> {
        ensure!(!self.events.is_empty() && !self.calls.is_empty(), "there was no fault, or no call");
        let mut findings = Vec::new();
        for (kind, Tally { calls, unlisted, .. }) in &self.calls {
            // On a busy machine the applications make fewer calls.
            let expected = u64::from(self.rate) * (self.ended - self.began).unsigned_abs() / 1_000 * 9 / 10;
            ensure!(*calls >= expected.max(1), "only {calls} {kind} calls were made, expected {expected}");
            ensure!(*unlisted == 0, "{unlisted} more {kind} calls failed or were slow than can be listed");
            findings.push((format!("{calls} {kind} calls"), None));
        }
        for (number, event) in self.events.iter().enumerate() {
            // What ends before the next fault begins belongs to this one.
            let from = if number == 0 { self.began } else { event.from };
            let period = from..self.events.get(number + 1).map_or(i64::MAX, |next| next.from);
            let mut own = Vec::new();
            for (kind, tally) in &self.calls {
                let calls = tally.troubled.iter().filter(|call| period.contains(&(call.at + call.took)));
                own.extend(judge_calls(event, kind, &calls.collect::<Vec<_>>()));
            }
            own.extend(self.series.iter().filter_map(|series| self.judge_delay(event, series, &period)));
            let time = OffsetDateTime::from_unix_timestamp(event.from / 1_000)?.time();
            findings.extend(own.into_iter().map(|(seen, broken)| (format!("{time} {}: {seen}", event.what), broken)));
        }
        findings.extend(self.series.iter().filter_map(|series| self.judge_ticks(series)));
        let mut broken = Vec::new();
        for (seen, promise) in findings {
            say(&seen);
            broken.extend(promise.map(|promise| format!("{seen}; but {promise}")));
        }
        ensure!(broken.is_empty(), "{}", broken.join("\n"));
        Ok(())
    }

    fn judge_delay(&self, event: &Event, series: &Series, period: &std::ops::Range<i64>) -> Option<VerdictLine> {
        let arrivals = series.arrivals.iter().copied().filter(|at| (self.began..self.ended).contains(at));
        let times: Vec<_> = [self.began].into_iter().chain(arrivals).chain([self.ended]).collect();
        let gaps = times.windows(2).filter(|pair| period.contains(&pair[1])).map(|pair| (pair[1] - pair[0], pair[0]));
        let ((gap, since), (limit, promise)) = (gaps.max()?, series.limit(&event.fault.bounds()));
        let (late, since, Series { of, sidecar, .. }) = (gap - series.of.period(), since - event.from, series);
        let seen = format!("{of:?} of {sidecar} was {late} ms late after {since} ms, allowed {limit}");
        (late > 1_000).then(|| (seen, (late > limit).then_some(promise)))
    }

    fn judge_ticks(&self, series: &Series) -> Option<VerdictLine> {
        let Series { of, sidecar, arrivals } = series;
        if *of == Recurring::Workflow || self.events.iter().any(|event| event.fault.bounds().forgets_new_jobs) {
            return None;
        }
        // A lost tick shifts all later ones by a period. Of a few in a row, one is taken to be on time.
        let arrivals = arrivals.iter().filter(|at| **at >= self.began);
        let offsets: Vec<_> = arrivals.zip(0..).map(|(at, tick)| at - tick * of.period()).collect();
        let shift = offsets.iter().rev().take(3).min()? - offsets.iter().take(3).min()?;
        let lost = usize::try_from((shift + of.period() / 4) / of.period()).ok().filter(|lost| *lost > 0)?;
        Some((format!("{of:?} of {sidecar} lost {lost} of {} ticks", offsets.len() + lost), Some(NOTHING)))
    }
}

fn judge_calls(event: &Event, kind: &str, calls: &[&Call]) -> Vec<VerdictLine> {
    let bounds = event.fault.bounds();
    let (fail, wait) = match kind {
        ACTOR => (bounds.actors_fail, Some(bounds.actors.or_longer(ACTORS_MOVE))),
        DUE_JOB => {
            let ms = bounds.deliveries.ms + RECONNECT.ms;
            (NOTHING, Some(Promise { ms, ..bounds.deliveries.or_longer(RECONNECT) }))
        }
        NEW_JOB if bounds.new_jobs_fail == NOTHING => (NOTHING, Some(ACKNOWLEDGED)),
        NEW_JOB if bounds.answers != NOTHING => (bounds.new_jobs_fail, Some(bounds.answers.or_longer(REQUESTS_WAIT))),
        NEW_JOB => (bounds.new_jobs_fail, Some(bounds.new_jobs_fail.or_longer(REQUESTS_WAIT))),
        INVOCATION => (bounds.invocations_fail, None),
        _ => (NOTHING, None),
    };
    let (mut failed, slow): (Vec<&Call>, Vec<&Call>) = calls.iter().partition(|call| call.error.is_some());
    failed.retain(|call| !event.has_no_space_for(call));
    failed.sort_by_key(|call| call.at);
    let failures = failed.first().zip(failed.last()).map(|(first, last)| {
        let is_brief = last.at - first.at < fail.ms && last.at <= event.until + fail.ms;
        let (from, to, error) = (first.at - event.from, last.at - event.from, last.error.as_deref().unwrap_or(""));
        let seen = format!("{} {kind} calls failed from {from} to {to} ms, the last with {error:.400}", failed.len());
        (seen, (!is_brief || first.at + first.took < event.from).then_some(fail))
    });
    let slowest = slow.iter().max_by_key(|call| call.took).filter(|call| call.took >= 1_000).map(|call| {
        let seen = format!("the slowest {kind} call took {} ms after {} ms", call.took, call.at - event.from);
        (seen, wait.filter(|wait| call.took > wait.ms))
    });
    failures.into_iter().chain(slowest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT: Fault = Fault::NodeSilent { has_dns: false };

    /// Lasts 200 s. The fault is at 10 s, and a harmless one follows at 150 s.
    fn timeline(fault: Fault) -> Timeline {
        let event = |fault, from| Event { fault, what: "a fault".into(), from, until: from };
        let calls = [("state".to_owned(), Tally { calls: 200, ..Tally::default() })].into();
        let events = vec![event(fault, 10_000), event(Fault::Unnoticed, 150_000)];
        Timeline { began: 0, ended: 200_000, rate: 1, events, calls, series: Vec::new() }
    }

    fn allows(fault: Fault, kind: &str, call: Call) -> bool {
        let mut timeline = timeline(fault);
        timeline.calls.insert(kind.into(), Tally { calls: 200, troubled: vec![call], ..Tally::default() });
        timeline.judge().is_ok()
    }

    #[test]
    fn a_call_may_only_fail_soon_after_a_fault_that_concerns_its_kind() {
        for (fault, kind, at, is_allowed) in [
            (SILENT, ACTOR, 86_000, true),
            (SILENT, ACTOR, 86_001, false),
            (SILENT, ACTOR, 9_000, false),
            (SILENT, INVOCATION, 11_000, false),
            (SILENT, "state", 11_000, false),
            (Fault::NodeSilent { has_dns: true }, INVOCATION, 149_000, true),
            (Fault::NodeSilent { has_dns: true }, INVOCATION, 151_000, false),
            (Fault::SchedulerLeaderLost, NEW_JOB, 11_000, true),
            (Fault::SchedulerRolled, NEW_JOB, 10_000, false),
        ] {
            let call = Call { at, took: 5, error: Some("refused".into()) };
            assert_eq!(allows(fault, kind, call), is_allowed, "{fault:?}, {kind} at {at}");
        }
    }

    #[test]
    fn jobs_may_be_refused_for_lack_of_space_only_while_a_volume_is_full() {
        let allows = |fault, at| allows(fault, NEW_JOB, Call { at, took: 5, error: Some(NO_SPACE.into()) });
        assert!(allows(Fault::SchedulerVolumeFull, 10_000));
        assert!(!allows(Fault::SchedulerVolumeFull, 20_000));
        assert!(!allows(Fault::Unnoticed, 10_000));
    }

    #[test]
    fn actors_and_new_jobs_may_only_wait_as_long_as_promised() {
        for (kind, limit) in [(ACTOR, 10_000), (NEW_JOB, 5_000), (DUE_JOB, 3_000)] {
            let allows = |took| allows(Fault::PlacementChanged, kind, Call { at: 10_000, took, error: None });
            assert!(allows(limit) && !allows(limit + 1), "{kind}");
        }
    }

    #[test]
    fn too_few_calls_and_unlisted_failures_are_errors() {
        for (calls, unlisted) in [(179, 0), (200, 1)] {
            let calls = [(ACTOR.to_owned(), Tally { calls, unlisted, ..Tally::default() })].into();
            assert!(Timeline { calls, ..timeline(SILENT) }.judge().is_err());
        }
    }

    #[test]
    fn a_job_may_be_late_but_neither_stop_nor_lose_ticks() {
        let verdict = |arrival: &dyn Fn(i64) -> Option<i64>| {
            let arrivals = (0..200).filter_map(|tick| arrival(tick * 1_000)).collect();
            let series = vec![Series { of: Recurring::Job, sidecar: "1.18.3", arrivals }];
            let judged = Timeline { series, ..timeline(Fault::SchedulerLeaderLost) }.judge();
            judged.err().map(|error| error.to_string()).unwrap_or_default()
        };
        let paused_until = |end: i64| move |due: i64| Some(if due < 10_000 { due } else { due.max(end) });
        assert_eq!(verdict(&paused_until(17_600)), "");
        assert!(verdict(&paused_until(17_601)).contains("4.6 s"));
        assert!(verdict(&|due| (due < 190_000).then_some(due)).contains("10000 ms late"));
        assert!(verdict(&|due| (due != 10_000).then_some(due)).contains("lost 1 of 200 ticks"));
    }

    #[test]
    fn only_workflows_and_the_oldest_sidecar_wait_for_a_silent_replica() {
        let bounds = Fault::SchedulerLeaderCutOff.bounds();
        let limit = |of, sidecar| Series { of, sidecar, arrivals: Vec::new() }.limit(&bounds).0;
        let all = [Recurring::Job, Recurring::Reminder, Recurring::Workflow];
        assert_eq!(all.map(|of| limit(of, "1.17.5")), [7_600, 7_600, 20_000]);
        assert_eq!(limit(Recurring::Job, ENDS_ALL_STREAMS), 21_600);
    }
}

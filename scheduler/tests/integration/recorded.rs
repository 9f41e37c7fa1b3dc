//! Compares the core with upstream's parser, validation and tick counter, recorded by `tests/golden/recorder`.
//!
//! Each test lists the differences with their reasons.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use literals::duration::GoDuration;
use scheduler::core::{Counter, Destination, FailurePolicy, Outcome, Plan, Recipients, Request, Schedule, Target};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The time at which the recorded jobs were scheduled.
const RECEIVED: &str = "2026-01-31T10:00:00.123456789Z";

fn lines<T: DeserializeOwned>(text: &'static str) -> impl Iterator<Item = T> {
    text.lines().map(|line| serde_json::from_str(line).expect("a line of the recorder"))
}

/// Removes from an error text what Go's library adds about a number, a duration or a time zone.
fn without_reason(text: &str) -> &str {
    let reasons = [": strconv.", ": time: ", ": unknown time zone "];
    reasons.iter().filter_map(|reason| text.find(reason)).min().map_or(text, |end| &text[..end])
}

/// Checks that exactly the listed cases differ.
fn assert_differences(found: &[(String, String)], listed: &[&str]) {
    let unlisted: Vec<_> = found.iter().filter(|(case, _)| !listed.contains(&&**case)).collect();
    assert!(unlisted.is_empty(), "{} unlisted differences: {unlisted:#?}", unlisted.len());
    let equal: Vec<_> = listed.iter().filter(|case| !found.iter().any(|(name, _)| name == *case)).collect();
    assert!(equal.is_empty(), "listed, but the same: {equal:?}");
}

#[test]
fn schedules_have_upstreams_ticks_and_errors() {
    let mut found = Vec::new();
    // A line has the schedule, then an error, or the start and the ticks that follow. `None` means no further tick.
    for line in lines::<Vec<Option<String>>>(include_str!("../golden/schedules.jsonl")) {
        let spec = line[0].clone().expect("a schedule");
        let ours: Vec<Option<String>> = match (Schedule::parse(&spec), &line[1..]) {
            (Err(error), [Some(theirs)]) if error.to_string().starts_with(without_reason(theirs)) => continue,
            (Err(error), _) => vec![Some(error.to_string())],
            (Ok(_), [_]) => vec![],
            (Ok(schedule), [start, theirs @ ..]) => {
                let start: Timestamp = start.as_ref().expect("a start").parse().expect("a time");
                let ticks = schedule.ticks(start);
                let ticks = ticks.map(|tick| Some(tick.to_string())).chain([None]);
                ticks.take(theirs.len()).collect()
            }
            (Ok(_), []) => panic!("{spec} has no result"),
        };
        let theirs = if line.len() == 2 { &line[1..] } else { &line[2..] };
        if ours != theirs {
            found.push((spec, format!("{ours:?} instead of {theirs:?}")));
        }
    }
    assert_differences(&found, &[]);
}

#[derive(Debug, Deserialize)]
struct Constant {
    interval: Option<String>,
    retries: Option<u32>,
}

/// A job, and what upstream does with it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    schedule: Option<String>,
    due: Option<String>,
    ttl: Option<String>,
    repeats: Option<u32>,
    constant: Option<Constant>,
    drop: bool,
    /// Results of its deliveries: `s` for success, `f` for failure.
    results: String,
    error: Option<String>,
    expiry: Option<String>,
    times: Vec<String>,
    /// Whether the job ends after these times.
    over: bool,
}

impl Case {
    fn request(&self) -> Request {
        let constant = self.constant.as_ref().map(|constant| {
            let interval = constant.interval.as_deref().unwrap_or("0").parse::<GoDuration>().expect("a duration");
            let interval = SignedDuration::from_nanos(interval.as_nanos());
            FailurePolicy::Constant { interval, max_retries: constant.retries }
        });
        Request {
            schedule: self.schedule.clone(),
            due_time: self.due.clone(),
            ttl: self.ttl.clone(),
            repeats: self.repeats,
            failure_policy: constant.or(self.drop.then_some(FailurePolicy::Drop)),
        }
    }

    /// Returns the ticks for the recorded results, and whether the job ends with them.
    fn play(&self, plan: &Plan) -> (Vec<String>, bool) {
        let mut progress = plan.progress(Counter::default()).expect("the schedule was read before");
        let mut times = Vec::new();
        for result in self.results.chars() {
            let Some(current) = progress else { break };
            times.push(current.due.to_string());
            let outcome = if result == 's' { Outcome::Success } else { Outcome::Failed };
            progress = match plan.settle(&current, outcome, current.due).expect("the schedule was read before") {
                // Upstream has no further attempts, and keeps the due time of a missed tick.
                Some(next) if next.counter.attempts == 0 || plan.gets_further_attempts(next.counter) => {
                    plan.progress(current.counter.next(current.tick)).expect("the schedule was read before")
                }
                next => next,
            };
        }
        (times, progress.is_none())
    }
}

/// Points in time that are parsed differently.
const OTHER_POINTS: &[&str] = &[
    // Unambiguous, but upstream refuses it.
    "2026-02-01t00:00:00z",
    "2026-02-01 00:00:00Z",
    "2026-01-31T23:59:60Z",
    "PT1.5S",
    "-P1D",
    "p1d",
    // Not allowed by the standards. Upstream skips what it does not understand.
    "2026-01-31T9:00:00Z",
    "2026-01-31T10:00:01.1234567891Z",
    "PT",
    "P1",
    "PT1",
    "P1DT",
    "P-1D",
    "P+1D",
    "P1D ",
    "PX",
    "P1DX",
    "P1D1M",
    "P1D1D",
    "P1M1M",
    "PT1S1S",
    "R0/PT1S",
    "R-1/PT1S",
    // Beyond the calendar.
    "9999-12-31T23:59:59Z",
    "P99999Y",
    "PT9999999999999H",
];

#[test]
fn jobs_have_upstreams_refusals_ticks_and_retries() {
    let received: Timestamp = RECEIVED.parse().unwrap();
    let mut found = Vec::new();
    for case in lines::<Case>(include_str!("../golden/jobs.jsonl")) {
        let difference = match (case.request().plan(received), &case.error) {
            (Err(ours), Some(theirs)) if ours.to_string() == *theirs => continue,
            // Upstream fires such a job without end.
            (Ok(plan), None) if case.schedule.as_deref() == Some("@every 0s") && case.repeats.is_none() => {
                let (times, _) = case.play(&plan);
                assert!(times.first() == case.times.first() && case.times.starts_with(&times), "{case:?}");
                continue;
            }
            (Err(ours), theirs) => format!("{ours} instead of {theirs:?}"),
            (Ok(plan), None) => {
                let expiry = plan.expiry.map(|expiry| expiry.to_string());
                let ours = (expiry, case.play(&plan));
                let theirs = (case.expiry.clone(), (case.times.clone(), case.over));
                if ours == theirs {
                    continue;
                }
                format!("{ours:?} instead of {theirs:?}")
            }
            (Ok(_), Some(theirs)) => format!("accepted instead of {theirs}"),
        };
        found.push((case.ttl.or(case.due).unwrap_or_default(), difference));
    }
    assert_differences(&found, OTHER_POINTS);
}

#[test]
fn names_have_upstreams_limits() {
    let destination = Destination { namespace: "ns".into(), recipients: Recipients::App("id".into()) };
    let target = Target { destination, actor_id: "".into() };
    // A line has the name and, if upstream refuses it, the error.
    for line in lines::<Vec<String>>(include_str!("../golden/names.jsonl")) {
        // The error quotes the key in Go's form, so only the text after it is compared.
        let reason = |text: &str| text.rsplit('"').next().map(str::to_owned);
        let ours = target.key(&line[0]).map_err(|error| error.to_string());
        assert_eq!(ours.as_ref().err().and_then(|text| reason(text)), line.get(1).and_then(|text| reason(text)));
        if let Ok(key) = ours {
            assert_eq!(key, Arc::from(format!("app||ns||id||{}", line[0])));
        }
    }
}

//! Retries after failed deliveries.

use jiff::SignedDuration;
use scheduler::core::{FailurePolicy, Outcome, Request};

use super::model::{Model, app, every, once, seconds};

/// Returns when a job is delivered that fails `failures` times.
fn times(failures: usize, failure_policy: Option<FailurePolicy>, during: i64) -> Vec<i128> {
    let mut left = failures;
    let mut model = Model::new().replying(move |_| {
        let outcome = if left == 0 { Outcome::Success } else { Outcome::Failed };
        left = left.saturating_sub(1);
        Some(outcome)
    });
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", Request { failure_policy, ..once("0s") });
    model.pass(seconds(during));
    model.times()
}

fn constant(interval: i64, max_retries: Option<u32>) -> FailurePolicy {
    FailurePolicy::Constant { interval: seconds(interval), max_retries }
}

/// Schedules a job whose app fails until `recovery`, and lets `during` seconds pass.
fn with_outage(request: Request, recovery: i64, during: i64) -> Model {
    let mut model = Model::new().replying(move |delivery| {
        Some(if delivery.after < seconds(recovery) { Outcome::Failed } else { Outcome::Success })
    });
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", request);
    model.pass(seconds(during));
    model
}

fn in_seconds(model: &Model) -> Vec<i128> {
    model.times().into_iter().map(|time| time / 1000).collect()
}

#[test]
fn without_a_policy_six_attempts_with_growing_pauses_follow_the_four_of_dapr() {
    for failure_policy in [None, Some(constant(1, Some(3)))] {
        let model = with_outage(Request { failure_policy, ..once("0s") }, i64::MAX, 86400);
        assert_eq!(in_seconds(&model), [0, 1, 2, 3, 13, 73, 373, 2173, 5773, 16573]);
        assert_eq!(model.jobs.all().count(), 0);
    }
}

#[test]
fn every_other_policy_is_exact() {
    assert_eq!(times(usize::MAX, Some(constant(1, Some(4))), 86400), [0, 1000, 2000, 3000, 4000]);
    assert_eq!(times(usize::MAX, Some(constant(2, Some(3))), 86400), [0, 2000, 4000, 6000]);
}

#[test]
fn a_crash_loop_loses_no_tick_and_the_job_continues_within_a_period() {
    let model = with_outage(every("@every 1m"), 1800, 3600);
    let (failed, succeeded): (Vec<_>, Vec<_>) = in_seconds(&model).into_iter().partition(|time| *time < 1800);
    assert_eq!((failed.len(), succeeded.len()), (33, 60));
    assert!(succeeded[0] <= 1860, "{succeeded:?}");
}

#[test]
fn a_job_that_always_fails_is_tried_in_each_period_and_keeps_only_the_ticks_of_some_hours() {
    const WEEK: i64 = 7 * 86400;
    let times = in_seconds(&with_outage(every("@every 10m"), WEEK, WEEK + 600));
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] <= 600));
    let (failed, caught_up): (Vec<_>, Vec<_>) = times.into_iter().partition(|time| *time < WEEK.into());
    assert!(failed.len() < 7 * 144 * 5 / 4, "{}", failed.len());
    assert!((4 * 6..=10 * 6).contains(&caught_up.len()), "{}", caught_up.len());
}

#[test]
fn the_absence_of_a_sidecar_uses_up_no_attempts() {
    let mut model = Model::new().replying(|delivery| {
        Some(if delivery.after < seconds(86400 + 30) { Outcome::Failed } else { Outcome::Success })
    });
    model.schedule(&app("a"), "job", every("@every 1h"));
    model.pass(seconds(86400));
    model.open(&[&app("a")]);
    model.pass(seconds(100));
    assert_eq!(model.delivered.len(), 5 + 24);
}

#[test]
fn no_further_attempt_outlives_the_ttl() {
    let request = Request { due_time: Some("0s".into()), ttl: Some("100s".into()), ..every("@every 1h") };
    assert_eq!(in_seconds(&with_outage(request, i64::MAX, 86400)), [0, 1, 2, 3, 13, 73, 100]);
}

#[test]
fn a_name_is_free_when_upstream_would_have_deleted_the_job() {
    let is_free = |request, during| {
        let model = with_outage(request, i64::MAX, during);
        let job = model.jobs.all().next().expect("it waits");
        job.spec.plan.is_kept_for_retries(&job.progress, model.now)
    };
    assert!(!is_free(once("0s"), 2) && is_free(once("0s"), 3));
    assert!(!is_free(Request { failure_policy: Some(constant(1, None)), ..once("0s") }, 60));
    assert!(!is_free(every("@every 10s"), 60));
    let thrice = || Request { repeats: Some(3), ..every("@every 10s") };
    assert!(!is_free(thrice(), 29) && is_free(thrice(), 31));
}

#[test]
fn a_further_attempt_is_planned_again_if_the_clock_was_ahead() {
    let model = with_outage(once("0s"), i64::MAX, 20);
    let (job, now) = (model.jobs.all().next().expect("it waits"), model.now - seconds(86400));
    assert_eq!(job.spec.plan.rewound(&job.progress, now, seconds(5)).map(|it| it.due), Some(now + seconds(60)));
}

#[test]
fn retries_end_with_the_first_success() {
    assert_eq!(times(2, None, 60), [0, 1000, 2000]);
}

#[test]
fn without_a_number_of_retries_a_job_is_retried_without_end() {
    assert_eq!(times(usize::MAX, Some(constant(3, None)), 60).len(), 21);
}

#[test]
fn four_retries_without_an_interval_are_five_deliveries() {
    assert_eq!(times(usize::MAX, Some(constant(0, Some(4))), 60), [0; 5]);
}

#[test]
fn after_a_negative_interval_of_any_length_a_job_is_retried_at_once() {
    for interval in [seconds(-1), SignedDuration::MIN] {
        let policy = FailurePolicy::Constant { interval, max_retries: Some(2) };
        assert_eq!(times(usize::MAX, Some(policy), 60), [0; 3], "{interval:?}");
    }
}

/// This also slows down a reminder that was imported.
#[test]
fn after_a_hundred_retries_the_next_ones_are_at_least_50_ms_apart() {
    for interval in [0, -1] {
        let times = times(usize::MAX, Some(constant(interval, Some(103))), 60);
        assert_eq!(times[99..], [0, 0, 50, 100, 150]);
    }
}

#[test]
fn with_the_policy_drop_a_failed_job_is_delivered_once() {
    assert_eq!(times(usize::MAX, Some(FailurePolicy::Drop), 60), [0]);
}

#[test]
fn a_slow_failure_is_followed_by_the_whole_pause_also_after_a_change_of_leaders() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", Request { failure_policy: Some(constant(10, None)), ..once("0s") });
    model.pass(seconds(30));
    model.answer_nth(0, Outcome::Failed);
    model.change_leader();
    model.pass(seconds(60));
    assert_eq!(model.times(), [0, 40_000]);
}

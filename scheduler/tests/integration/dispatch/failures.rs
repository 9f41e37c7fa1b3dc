//! Retries after failed deliveries.

use jiff::SignedDuration;
use scheduler::core::{FailurePolicy, Outcome, Request};

use super::model::{Model, app, once, seconds};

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

#[test]
fn without_a_policy_a_job_is_delivered_four_times_a_second_apart() {
    assert_eq!(times(usize::MAX, None, 60), [0, 1000, 2000, 3000]);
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

/// This also slows down a reminder that another app has stored with an earlier release, or that was imported.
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

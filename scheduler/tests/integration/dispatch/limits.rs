//! Concurrency limits hold exactly, over all replicas.

use scheduler::core::{Existing, Outcome};

use super::model::{HOLD, Model, actor, app, once, seconds, spec};

impl Model {
    fn start(&mut self, kind: &str, workflow: &str, count: usize) {
        for _ in 0..count {
            let id = self.jobs.all().count().to_string();
            let mut spec = spec(&actor(kind, &id), "start", once("0s"), self.now).expect("a valid job");
            spec.concurrency_key = Some(workflow.into());
            self.store(spec, Existing::Replace).expect("it is new");
        }
    }
}

#[test]
fn a_waiting_job_starts_when_a_result_or_the_end_of_a_stream_makes_room() {
    for (limit, max) in [(1, 1), (2, 2)] {
        let mut model = Model::silent();
        let kind = actor("t", "");
        let first = model.open_limited(&[&kind], &[(&kind, None, limit)]);
        model.start("t", "w", 10);
        assert_eq!(model.delivered.len(), max);
        model.answer_nth(0, Outcome::Success);
        assert_eq!(model.delivered.len(), max + 1);
        model.answer_nth(1, Outcome::Failed);
        assert_eq!(model.delivered.len(), max + 2);
        model.open_limited(&[&kind], &[(&kind, None, limit)]);
        model.close(first);
        assert_eq!(model.delivered.len(), 2 * max + 2);
    }
}

#[test]
fn a_limit_of_six_is_six_over_three_replicas() {
    let mut model = Model::silent();
    let kind = actor("t", "");
    for _ in 0..9 {
        model.open_limited(&[&kind], &[(&kind, None, 6)]);
    }
    model.start("t", "w", 50);
    assert_eq!(model.delivered.len(), 6);
    model.change_leader();
    model.pass(HOLD);
    assert_eq!(model.delivered.len(), 6, "the next leader counts what is under way");
}

#[test]
fn limits_by_name_are_independent_and_combine_with_the_type() {
    let mut model = Model::silent();
    let kind = actor("t", "");
    model.open_limited(&[&kind], &[(&kind, None, 5), (&kind, Some("a"), 1), (&kind, Some("b"), 2)]);
    model.start("t", "a", 5);
    assert_eq!(model.delivered.len(), 1);
    model.start("t", "b", 5);
    assert_eq!(model.delivered.len(), 3, "a full name holds up no other");
    model.start("t", "unlimited", 5);
    assert_eq!(model.delivered.len(), 5, "the type is full");
}

#[test]
fn without_limits_nothing_is_throttled_and_other_apps_change_nothing() {
    let mut model = Model::silent();
    let (kind, other) = (actor("t", ""), actor("u", ""));
    model.open_limited(&[&kind], &[(&kind, None, 1)]);
    let unlimited = model.open(&[&app("b"), &other]);
    model.start("t", "w", 3);
    assert_eq!(model.delivered.len(), 1);
    model.start("u", "w", 30);
    assert_eq!(model.delivered.len(), 31);
    model.close(unlimited);
    assert_eq!(model.delivered.len(), 31);
}

#[test]
fn a_limit_ends_with_the_last_stream_that_declares_it() {
    let mut model = Model::silent();
    let kind = actor("t", "");
    let limited = model.open_limited(&[&kind], &[(&kind, None, 1)]);
    model.open(&[&kind]);
    model.start("t", "w", 10);
    assert_eq!(model.delivered.len(), 1);
    model.close(limited);
    assert_eq!(model.delivered.len(), 1 + 10, "the one under way was lost with its stream");
}

#[test]
fn while_sidecars_declare_different_limits_the_lowest_counts() {
    let mut model = Model::silent();
    let kind = actor("t", "");
    model.open_limited(&[&kind], &[(&kind, None, 3)]);
    let strict = model.open_limited(&[&kind], &[(&kind, None, 2)]);
    model.start("t", "w", 10);
    assert_eq!(model.delivered.len(), 2);
    model.close(strict);
    assert_eq!(model.delivered.len(), 2 + 2, "one was lost with its stream");
    model.open_limited(&[&kind], &[(&kind, None, 1)]);
    model.answer_nth(0, Outcome::Success);
    model.answer_nth(2, Outcome::Success);
    assert_eq!(model.delivered.len(), 4, "one is still under way");
    model.answer_nth(3, Outcome::Success);
    assert_eq!(model.delivered.len(), 5);
}

#[test]
fn limits_report_what_is_in_flight_what_waits_and_what_had_to_wait() {
    let mut model = Model::silent();
    let kind = actor("t", "");
    model.open_limited(&[&kind], &[(&kind, None, 2), (&kind, Some("a"), 1)]);
    model.start("t", "a", 3);
    assert_eq!(model.limits(), [("t".to_owned(), 1, 0, 0), ("t:a".to_owned(), 1, 2, 0)]);
    model.start("t", "b", 2);
    assert_eq!(model.limits(), [("t".to_owned(), 2, 1, 0), ("t:a".to_owned(), 1, 2, 0)]);
    model.pass(seconds(1));
    model.answer_nth(0, Outcome::Success);
    assert_eq!(model.delivered.len(), 3);
    assert_eq!(model.limits()[0], ("t".to_owned(), 2, 1, 1));
}

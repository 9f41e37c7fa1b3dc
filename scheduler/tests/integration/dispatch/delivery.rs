//! Which sidecar gets a job, and what happens to its jobs when a stream opens or ends.

use std::collections::BTreeMap;

use scheduler::core::{Event, JobRecord, Outcome, StreamId, UnknownId};

use super::model::{HOLD, Model, actor, app, every, once, seconds};

fn by_stream(model: &Model) -> BTreeMap<StreamId, usize> {
    let mut counts = BTreeMap::new();
    for delivery in &model.delivered {
        *counts.entry(delivery.stream).or_default() += 1;
    }
    counts
}

#[test]
fn due_jobs_wait_for_a_stream_of_their_app() {
    let mut model = Model::new();
    for job in 0..40 {
        model.schedule(&app("a"), &format!("job-{job}"), once("1s"));
    }
    model.open(&[&app("b"), &actor("a", "")]);
    model.pass(seconds(60));
    assert!(model.delivered.is_empty());
    model.open(&[&app("a")]);
    model.pass(seconds(60));
    assert_eq!(model.delivered.len(), 40);
}

#[test]
fn a_recurring_job_resumes_with_the_next_stream() {
    for target in [app("a"), actor("t", "1")] {
        let mut model = Model::new();
        let stream = model.open(&[&target]);
        model.schedule(&target, "job", every("@every 1s"));
        model.pass(seconds(2));
        model.close(stream);
        model.pass(seconds(2));
        assert_eq!(model.delivered.len(), 2, "nobody listened");
        let next = model.open(&[&target]);
        model.pass(seconds(1));
        assert_eq!(by_stream(&model), [(stream, 2), (next, 3)].into());
    }
}

#[test]
fn deliveries_are_spread_over_all_streams() {
    let mut model = Model::silent();
    let streams = [(); 3].map(|()| model.open(&[&actor("t", "")]));
    for job in 0..30 {
        model.schedule(&actor("t", &job.to_string()), "job", once("0s"));
    }
    assert_eq!(by_stream(&model), streams.map(|stream| (stream, 10)).into());
}

#[test]
fn deliveries_of_a_lost_stream_reach_another_one_once() {
    let mut model = Model::silent();
    let [dying, living] = [(); 2].map(|()| model.open(&[&app("a")]));
    for job in 0..10 {
        model.schedule(&app("a"), &job.to_string(), once("0s"));
    }
    model.close(dying);
    model.close(dying);
    assert_eq!(by_stream(&model), [(dying, 5), (living, 10)].into());
}

#[test]
fn a_stream_that_does_not_read_delays_no_other() {
    let mut model = Model::silent();
    let [stalled, reading] = [(); 2].map(|()| model.open(&[&app("a")]));
    for job in 0..4 {
        model.schedule(&app("a"), &job.to_string(), once("0s"));
    }
    model.stall(stalled, &[1, 2]);
    assert_eq!(by_stream(&model)[&reading], 2 + 2, "what was taken back goes on to the other one");
    model.schedule(&app("a"), "new", once("0s"));
    assert_eq!(by_stream(&model)[&stalled], 2);
    model.resume(stalled);
    model.schedule(&app("a"), "newer", once("0s"));
    model.schedule(&app("a"), "newest", once("0s"));
    assert_eq!(by_stream(&model)[&stalled], 3);
}

#[test]
fn a_stream_that_does_not_read_gets_nothing_from_the_next_leader_either() {
    let mut model = Model::silent();
    let stalled = model.open(&[&app("a")]);
    model.stall(stalled, &[]);
    model.change_leader();
    model.schedule(&app("a"), "job", once("0s"));
    model.pass(HOLD);
    assert!(model.delivered.is_empty());
    model.resume(stalled);
    assert_eq!(model.names(), ["job"]);
}

#[test]
fn a_replica_whose_link_is_congested_gets_nothing_until_it_has_room() {
    let mut model = Model::silent();
    let [congested, free] = [(); 2].map(|()| model.open(&[&app("a")]));
    model.feed(Event::ReplicaCongested { replica: congested.replica });
    for job in 0..4 {
        model.schedule(&app("a"), &job.to_string(), once("0s"));
    }
    assert_eq!(by_stream(&model), [(free, 4)].into());
    model.feed(Event::ReplicaCongested { replica: free.replica });
    model.schedule(&app("a"), "last", once("0s"));
    assert_eq!(model.delivered.len(), 4);
    model.feed(Event::CongestionEnded { replica: congested.replica });
    assert_eq!(by_stream(&model), [(free, 4), (congested, 1)].into());
}

#[test]
fn a_replica_that_restarted_has_lost_its_streams_and_begins_with_new_ones() {
    let mut model = Model::silent();
    let lost = model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    let other = model.open(&[&app("a")]);
    model.feed(Event::ReplicaConnected { replica: lost.replica, streams: [].into() });
    assert_eq!(by_stream(&model), [(lost, 1), (other, 1)].into());
}

#[test]
fn a_result_without_a_delivery_changes_nothing() {
    let mut model = Model::silent();
    let stream = model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", every("@every 1s"));
    model.pass(seconds(1));
    assert_eq!(model.delivered[0].id, 1);
    assert_eq!(model.answer(stream, 2, Outcome::Success), Err(UnknownId { id: 2 }));
    assert_eq!(model.answer(stream, 1, Outcome::Success), Ok(()));
    assert_eq!(model.answer(stream, 1, Outcome::Failed), Err(UnknownId { id: 1 }));
}

#[test]
fn a_job_is_never_delivered_twice_at_the_same_time() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", every("@every 1s"));
    model.pass(seconds(10));
    assert_eq!(model.times(), [1000]);
    model.answer_nth(0, Outcome::Success);
    assert_eq!(model.times(), [1000, 10000], "what was missed follows at once");
}

/// An activity of a workflow may run for days.
#[test]
fn a_result_has_no_time_limit() {
    let (mut model, week) = (Model::silent(), seconds(7 * 86400));
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.pass(week);
    model.change_leader();
    model.pass(week);
    assert_eq!(model.names(), ["job"]);
    model.answer_nth(0, Outcome::Success);
    assert_eq!(model.jobs.all().count(), 0);
}

#[test]
fn a_waiting_job_that_is_replaced_or_deleted_never_fires() {
    let mut model = Model::new();
    model.schedule(&app("a"), "replaced", once("0s"));
    model.schedule(&app("a"), "deleted", once("0s"));
    model.schedule(&app("a"), "replaced", once("1h"));
    model.apply(JobRecord::Delete("app||ns||a||deleted".into())).unwrap();
    model.open(&[&app("a")]);
    model.pass(seconds(3599));
    assert!(model.delivered.is_empty());
}

#[test]
fn a_job_replaced_while_in_flight_is_delivered_once_in_each_version() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.schedule(&app("a"), "job", once("0s"));
    assert_eq!(model.delivered.len(), 2);
    model.answer_nth(0, Outcome::Success);
    assert_eq!(model.jobs.all().count(), 1, "the late result was of the old version");
    model.answer_nth(1, Outcome::Success);
    assert_eq!((model.jobs.all().count(), model.delivered.len()), (0, 2));
}

#[test]
fn a_job_deleted_while_in_flight_does_not_come_back_when_its_stream_ends() {
    let mut model = Model::silent();
    let stream = model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.open(&[&app("a")]);
    model.apply(JobRecord::Delete("app||ns||a||job".into())).unwrap();
    model.close(stream);
    assert_eq!(model.delivered.len(), 1);
}

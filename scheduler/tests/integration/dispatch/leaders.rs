//! Jobs under way when a leader, a replica or its connection is lost.

use scheduler::core::{Event, JobRecord, Outcome};

use super::model::{HOLD, Model, app, every, once, seconds};

#[test]
fn streams_that_outlive_a_leader_get_nothing_twice() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "under way", every("@every 1s"));
    model.pass(seconds(1));
    model.change_leader();
    model.schedule(&app("a"), "new", once("0s"));
    model.pass(HOLD + seconds(1));
    assert_eq!(model.names(), ["under way", "new"]);
    model.answer_nth(0, Outcome::Success);
    assert_eq!(model.names(), ["under way", "new", "under way"]);
}

#[test]
fn a_new_leader_that_knows_all_streams_waits_for_none() {
    let mut model = Model::new();
    model.schedule(&app("a"), "job", once("0s"));
    model.change_leader();
    model.open(&[&app("a")]);
    assert!(model.delivered.is_empty(), "another stream may have it");
    model.feed(Event::AllStreamsReported);
    assert_eq!(model.names(), ["job"]);
}

#[test]
fn an_answer_that_the_last_leader_did_not_log_counts_for_the_next() {
    let mut model = Model::silent();
    let stream = model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.lose_answer(stream, 1, Outcome::Success);
    assert_eq!(model.jobs.all().count(), 1);
    model.change_leader();
    assert_eq!((model.jobs.all().count(), model.delivered.len()), (0, 1));
}

/// Expects the second delivery exactly when the hold is over.
fn assert_delivered_again_after_the_hold(model: &mut Model) {
    model.pass(HOLD - seconds(1));
    assert_eq!(model.delivered.len(), 1);
    model.pass(seconds(1));
    assert_eq!(model.delivered.len(), 2);
}

/// Applies the success of the current delivery, which an earlier leader had proposed.
fn settle_late(model: &mut Model) {
    let job = model.jobs.all().next().expect("it recurs");
    let progress = job.spec.plan.settle(&job.progress, Outcome::Success, model.now).expect("a valid schedule");
    let settled = JobRecord::Settle { key: job.spec.key.clone(), trigger: job.trigger(), progress };
    model.apply(settled).expect("nothing is put");
}

#[test]
fn a_job_whose_result_is_logged_while_it_is_in_flight_again_does_not_overlap_itself() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", every("@every 1s"));
    model.pass(seconds(1));
    settle_late(&mut model);
    model.pass(seconds(5));
    assert_eq!(model.times(), [1000]);
    model.change_leader();
    model.pass(HOLD + seconds(1));
    assert_eq!(model.times(), [1000], "the next leader waits as well");
    model.answer_nth(0, Outcome::Success);
    assert_eq!(model.times(), [1000, 10_000]);
}

#[test]
fn a_job_whose_result_is_logged_late_waits_for_streams_that_are_not_known() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", every("@every 1s"));
    model.pass(seconds(1));
    model.forget_streams();
    model.open(&[&app("a")]);
    settle_late(&mut model);
    assert_delivered_again_after_the_hold(&mut model);
}

#[test]
fn deliveries_of_a_lost_replica_wait_until_its_streams_have_ended() {
    let mut model = Model::silent();
    let lost = model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.open(&[&app("a")]);
    model.feed(Event::ReplicaLost { replica: lost.replica });
    assert_delivered_again_after_the_hold(&mut model);
}

#[test]
fn a_clock_that_is_set_changes_no_time_limit() {
    for leap in [seconds(3600), seconds(-3600)] {
        let mut model = Model::silent();
        let lost = model.open(&[&app("a")]);
        model.schedule(&app("a"), "job", once("-2h"));
        model.open(&[&app("a")]);
        model.feed(Event::ReplicaLost { replica: lost.replica });
        model.now += leap;
        assert_delivered_again_after_the_hold(&mut model);
    }
}

#[test]
fn a_leader_whose_clock_is_behind_waits_as_well_for_streams_that_it_does_not_know() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.now -= seconds(1);
    model.forget_streams();
    model.open(&[&app("a")]);
    assert_delivered_again_after_the_hold(&mut model);
}

#[test]
fn streams_may_stay_open_after_each_loss_of_their_connection() {
    let mut model = Model::silent();
    let lost = model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", once("0s"));
    model.open(&[&app("a")]);
    model.feed(Event::ReplicaLost { replica: lost.replica });
    model.pass(HOLD - seconds(1));
    model.feed(Event::ReplicaConnected { replica: lost.replica, streams: [lost].into() });
    model.feed(Event::ReplicaLost { replica: lost.replica });
    assert_delivered_again_after_the_hold(&mut model);
}

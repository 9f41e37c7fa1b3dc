//! What a replica remembers of its deliveries for a new leader.

use std::sync::Arc;

use scheduler::core::{DeliveryTracker, Event, Existing, Job, JobRecord, Jobs, Outcome, Spec, StreamId};

use super::model::{app, once, put, spec, start};

/// Opens two streams of a replica, and stores a job that is due.
fn tracker() -> (DeliveryTracker, [StreamId; 2], Jobs, Arc<Job>) {
    let (mut tracker, mut jobs) = (DeliveryTracker::default(), Jobs::default());
    let streams = [1, 2].map(|number| StreamId { replica: 1, number });
    for stream in streams {
        tracker.open(stream, Arc::default());
    }
    let spec = spec(&app("a"), "job", once("0s"), start()).expect("a valid job");
    let change = jobs.apply(put(spec, Existing::Replace, start())).expect("it is new");
    let job = change.and_then(|change| change.after).expect("it is stored");
    (tracker, streams, jobs, job)
}

/// How many deliveries a replica would report to a new leader.
fn kept(tracker: &DeliveryTracker) -> usize {
    let in_flight = |event| if let Event::Opened { in_flight, .. } = event { in_flight.len() } else { 0 };
    tracker.report_all().into_iter().map(in_flight).sum()
}

#[test]
fn the_answer_for_a_job_that_was_deleted_on_its_way_to_the_stream_is_not_kept() {
    let (mut tracker, [stream, _], mut jobs, job) = tracker();
    let change = jobs.apply(JobRecord::Delete(job.spec.key.clone())).expect("nothing is put");
    tracker.apply(&change.expect("it was there"));
    let id = tracker.start(stream, &job, &jobs).expect("the stream is open");
    assert_eq!(kept(&tracker), 1);
    tracker.answer(stream, id, Outcome::Success).expect("it was given");
    assert_eq!(kept(&tracker), 0);
}

#[test]
fn of_a_job_that_was_delivered_twice_the_last_answer_is_kept_until_the_log_has_it() {
    let (mut tracker, streams, mut jobs, job) = tracker();
    for stream in streams {
        let id = tracker.start(stream, &job, &jobs).expect("the stream is open");
        tracker.answer(stream, id, Outcome::Success).expect("it was given");
        assert_eq!(kept(&tracker), 1);
    }
    let settled = JobRecord::Settle { key: job.spec.key.clone(), trigger: job.trigger(), progress: None };
    let change = jobs.apply(settled).expect("nothing is put");
    tracker.apply(&change.expect("it was there"));
    assert_eq!(kept(&tracker), 0);
}

#[test]
fn deliveries_of_replaced_jobs_that_never_get_results_are_forgotten_and_their_stream_stays() {
    let (mut tracker, [stream, _], mut jobs, mut job) = tracker();
    for _ in 0..=10_000 {
        assert!(tracker.overloaded().is_empty());
        tracker.start(stream, &job, &jobs).expect("the stream is open");
        let change = jobs.apply(put(Spec::clone(&job.spec), Existing::Replace, start())).expect("it is replaced");
        let change = change.expect("it is stored");
        tracker.apply(&change);
        job = change.after.expect("it is stored");
    }
    for event in tracker.report_all() {
        let Event::Opened { in_flight, .. } = event else { panic!("there is no result") };
        assert!(in_flight.iter().all(|job| job.spec.content.is_empty()), "they take little memory");
    }
    assert_eq!(tracker.overloaded(), [stream]);
    let current = tracker.start(stream, &job, &jobs).expect("the stream is open");
    let (ids, events) = tracker.give_up(stream);
    assert!(
        matches!(&events[..], [Event::Stalled { unwritten, .. }, Event::Reading { .. }] if unwritten.len() == ids.len())
    );
    assert_eq!((ids.len(), tracker.overloaded()), (10_001, vec![]));
    tracker.answer(stream, current, scheduler::core::Outcome::Success).expect("it still waits for a result");
}

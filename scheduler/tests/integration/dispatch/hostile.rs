//! Odd and hostile jobs do not disturb others.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;
use prost::Message as _;
use scheduler::core::{
    Command, Counter, Dispatcher, Event, Existing, FailurePolicy, JobRecord, Jobs, MAX_AT_ONCE, Outcome, Progress,
    Request, SIZE_AT_ONCE, Schedule, Selection, Spec, StreamId, Target, Watch,
};
use scheduler::storage::codec;

use super::model::{HOLD, Model, app, at, every, lead, once, put, seconds, spec, start};

#[test]
fn a_job_whose_schedule_cannot_be_read_any_more_is_suspended() {
    let mut model = Model::new();
    model.open(&[&app("a")]);
    let mut spec = spec(&app("a"), "job", every("@every 1s"), model.now).unwrap();
    let progress = spec.plan.progress(Counter::default()).unwrap();
    spec.plan.request.schedule = Some("TZ=Gone/Away 0 0 0 * * *".into());
    model.apply(JobRecord::Put { spec: spec.into(), progress, existing: Existing::Replace, request: None }).unwrap();
    model.pass(seconds(3600));
    assert_eq!((model.names(), &*model.parked), (vec!["job"], &["job".to_owned()][..]));
    assert_eq!(model.list(&Selection::of(&app("a"))), ["job"], "it is still there to be read and replaced");
}

#[test]
fn a_job_that_was_taken_over_with_an_unreadable_schedule_is_reported_by_each_leader() {
    let mut model = Model::new();
    let mut spec = spec(&app("a"), "job", every("@every 1s"), model.now).unwrap();
    spec.plan.request.schedule = Some("TZ=Gone/Away 0 0 0 * * *".into());
    let progress = Some(Progress::parked(Counter::default()));
    // The dispatcher gets no change for it.
    model.jobs.apply(JobRecord::Put { spec: spec.into(), progress, existing: Existing::Keep, request: None }).unwrap();
    model.open(&[&app("a")]);
    model.change_leader();
    assert_eq!(model.parked, ["job", "job"]);
}

#[test]
fn a_stream_that_accepts_no_jobs_gets_none_and_disturbs_no_other() {
    let mut model = Model::new();
    let empty = model.open(&[]);
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "job", every("@every 1s"));
    model.pass(seconds(1));
    model.close(empty);
    model.pass(seconds(1));
    assert_eq!(model.names(), ["job", "job"]);
    assert!(model.delivered.iter().all(|delivery| delivery.stream != empty));
}

#[test]
fn long_texts_are_refused_and_others_count_for_the_size_limit() {
    let seconds = |count| format!("0{} * * * * *", ",0".repeat(count));
    let refusal = every(&seconds(1000)).plan(start()).unwrap_err();
    assert_eq!(refusal.to_string(), "schedule is longer than 1024 bytes");
    let size = |schedule: &str| spec(&app("a"), "job", every(schedule), start()).unwrap().size();
    assert_eq!(size(&seconds(100)) - size(&seconds(0)), 200);
}

/// Makes a new leader with this number of due jobs of the app `a`, whose content has `size` bytes.
fn crowd(count: usize, size: usize) -> (Jobs, Dispatcher) {
    let (mut jobs, now, content) = (Jobs::default(), start(), Arc::<[u8]>::from(vec![0; size]));
    for job in 0..count {
        let spec = spec(&app("a"), &job.to_string(), once("0s"), now).expect("a job");
        let spec = Spec { content: content.clone(), ..spec };
        jobs.apply(put(spec, Existing::Replace, now)).expect("there is room");
    }
    let dispatcher = lead(at(now)).with_window(usize::MAX);
    (jobs, dispatcher)
}

/// Opens a stream, and reads the jobs for it. Returns the commands that follow.
fn open(dispatcher: &mut Dispatcher, jobs: &Jobs, number: u64, target: &Target) -> Vec<Command> {
    let (now, watch) =
        (at(start() + HOLD), Watch { destinations: vec![target.destination.clone()], ..Watch::default() });
    let commands = dispatcher.step(now, Event::opened(StreamId { replica: 0, number }, watch.into(), false, vec![]));
    let Some(Command::Read(read)) = commands.into_iter().next() else { unreachable!("the jobs are not read") };
    dispatcher.step(now, Event::Read(jobs.read(read)))
}

#[test]
fn a_crowd_of_due_jobs_delays_other_apps_and_namespaces_by_one_delivery() {
    let mut elsewhere = app("a");
    elsewhere.destination.namespace = "other".into();
    for other in [app("b"), elsewhere] {
        let (mut jobs, mut dispatcher) = crowd(4 * MAX_AT_ONCE, 0);
        let now = at(start() + HOLD);
        open(&mut dispatcher, &jobs, 1, &app("a"));
        open(&mut dispatcher, &jobs, 2, &other);
        let spec = spec(&other, "job", once("0s"), now.clock).unwrap();
        let changes = jobs.apply(put(spec, Existing::Replace, now.clock)).unwrap();
        let commands = dispatcher.step(now, Event::Changed(changes.into_iter().collect()));
        let is_it = |command: &Command| matches!(command, Command::Deliver { job, .. } if job.name() == "job");
        assert!(commands[..2].iter().any(is_it), "{other:?}");
    }
}

/// Returns how many jobs each step delivers.
fn portions((jobs, mut dispatcher): (Jobs, Dispatcher)) -> Vec<usize> {
    let later = at(start() + HOLD);
    let mut portions = vec![open(&mut dispatcher, &jobs, 1, &app("a")).len()];
    while dispatcher.pause(later).is_some_and(|pause| pause.is_zero()) {
        portions.push(dispatcher.step(later, Event::Tick).len());
    }
    portions
}

#[test]
fn a_crowd_of_due_jobs_is_delivered_in_portions() {
    assert_eq!(portions(crowd(2 * MAX_AT_ONCE + 1, 0)), [MAX_AT_ONCE, MAX_AT_ONCE, 1]);
    assert_eq!(portions(crowd(9, SIZE_AT_ONCE / 4)), [4, 4, 1], "large jobs");
}

/// Generates texts that resemble real schedules and times.
fn text() -> impl Strategy<Value = Option<String>> {
    let cron = "(TZ=[A-Za-z/]{0,12} )?[-0-9*/,? ]{1,20}( [-0-9*/,?]{1,5}){5}";
    let duration = "(@every )?-?[0-9.]{1,20}(ns|ms|s|m|h)";
    let iso = "R?[0-9]{0,3}/?P[0-9]{0,9}[YMWD]?(T[0-9]{1,19}[HMS])?";
    let time = "[0-9]{4}-[01][0-9]-[0-3][0-9]T[0-2][0-9]:[0-5][0-9]:[0-6][0-9](Z|[+-][0-9]{2}:[0-9]{2})";
    prop_oneof![
        Just(None),
        Just(Some("@every 1s".into())),
        cron.prop_map(Some),
        duration.prop_map(Some),
        iso.prop_map(Some),
        time.prop_map(Some),
        ".*".prop_map(Some)
    ]
}

fn policy() -> impl Strategy<Value = Option<FailurePolicy>> {
    let constant = (any::<i64>(), proptest::option::of(0..3u32)).prop_map(|(nanos, max_retries)| {
        FailurePolicy::Constant { interval: SignedDuration::from_nanos(nanos), max_retries }
    });
    prop_oneof![Just(None), Just(Some(FailurePolicy::Drop)), constant.prop_map(Some)]
}

proptest! {
    #[test]
    fn every_accepted_job_is_read_back_from_the_log_and_is_no_larger_than_counted(
        (schedule, due_time, ttl) in (text(), text(), text()),
        (name, failure_policy) in (".{0,9}", policy()),
        results in proptest::collection::vec(any::<bool>(), 0..6),
    ) {
        let request = Request { schedule, due_time, ttl, repeats: None, failure_policy };
        let Ok(spec) = spec(&app("a"), &name, request, start()) else { return Ok(()) };
        let (mut jobs, mut results) = (Jobs::default(), results.into_iter());
        let mut record = put(spec, Existing::Replace, start());
        loop {
            let entry = codec::read_entry(&codec::write_record(&record)).expect("it was written");
            prop_assert_eq!(entry.records, [record.clone()]);
            jobs.apply(record).expect("there is room");
            let Some((job, is_success)) = jobs.all().next().zip(results.next()) else { break };
            prop_assert!(codec::write_job(&job).encoded_len() < job.spec.size());
            let outcome = if is_success { Outcome::Success } else { Outcome::Failed };
            let progress = job.spec.plan.settle(&job.progress, outcome, start()).expect("it was read before");
            record = JobRecord::Settle { key: job.spec.key.clone(), trigger: job.trigger(), progress };
        }
    }

    #[test]
    fn every_request_is_refused_or_its_ticks_advance(
        schedule in text(), due_time in text(), ttl in text(), repeats in proptest::option::of(0..4u32),
    ) {
        let request = Request { schedule, due_time, ttl, repeats, failure_policy: None };
        let Ok(plan) = request.plan(start()) else { return Ok(()) };
        let (mut counter, mut ticks) = (Counter::default(), 0);
        while let Some(progress) = plan.progress(counter).expect("it was read before") {
            prop_assert!(plan.expiry.is_none_or(|expiry| progress.tick <= expiry));
            prop_assert!(repeats.is_some() || counter.last.is_none_or(|last| last < progress.tick));
            counter = counter.next(progress.tick);
            ticks += 1;
            if ticks == 20 { break }
        }
        prop_assert!(repeats.is_none_or(|all| ticks <= all));
    }

    #[test]
    fn a_cron_tick_is_a_whole_second_after_the_last(
        fields in "([0-9]|\\*|\\*/7) [0-5][0-9] (\\*|1?[0-9]) (\\*|1?[1-9]) \\* (\\*|[0-6])",
        zone in prop_oneof![Just("UTC"), Just("Europe/Berlin"), Just("Australia/Lord_Howe"), Just("Africa/Cairo")],
        last in 0..4_000_000_000i64,
        part in 0..1000i64,
    ) {
        let schedule = Schedule::parse(&format!("TZ={zone} {fields}")).unwrap();
        let next = |second| {
            let last = Timestamp::from_second(second).unwrap();
            schedule.next(last).unwrap()
        };
        let found = next(last);
        prop_assert!(found.as_second() > last && found.subsec_nanosecond() == 0);
        prop_assert_eq!(next(last + (found.as_second() - last) * part / 1000), found, "nothing lies between");
    }
}

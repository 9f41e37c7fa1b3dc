//! The leader has only those jobs in memory that it can deliver soon.

use jiff::SignedDuration;
use scheduler::core::{
    Command, Event, Existing, IMPORT_PAUSE, JobRecord, Jobs, Outcome, Spec, StreamId, Target, Watch,
};

use super::model::{HOLD, Model, actor, app, at, every, lead, once, put, seconds, spec, start};

#[test]
fn jobs_are_in_memory_only_shortly_before_they_are_due_and_arrive_on_time() {
    let mut model = Model::new();
    model.open(&[&app("a")]);
    for minute in (2..100).rev() {
        model.schedule(&app("a"), &minute.to_string(), once(&format!("{minute}m")));
    }
    assert_eq!(model.in_memory(), 0);
    for _ in 0..600 {
        model.pass(seconds(10));
        assert!(model.in_memory() <= 1);
    }
    assert_eq!(model.times(), (2..100).map(|minute| minute * 60_000).collect::<Vec<_>>());
    assert_eq!(model.read, 98, "each is read once");
}

#[test]
fn due_jobs_without_a_stream_are_not_in_memory() {
    let mut model = Model::silent();
    model.schedule(&app("a"), "before", once("0s"));
    assert_eq!(model.in_memory(), 0);
    let stream = model.open(&[&app("a")]);
    model.schedule(&app("a"), "later", once("1s"));
    assert_eq!((model.names(), model.in_memory()), (vec!["before"], 1));
    model.close(stream);
    assert_eq!(model.in_memory(), 0);
    model.pass(seconds(1));
    model.open(&[&app("a")]);
    assert_eq!(model.names(), ["before", "before", "later"]);
}

#[test]
fn a_backlog_is_read_in_portions_and_delivered_once_and_in_order() {
    let (mut model, target) = (Model::silent().with_window(4000), actor("t", "1"));
    let names: Vec<_> = (0..300).map(|number| number.to_string()).collect();
    let (before, after) = names.split_at(150);
    for name in before {
        model.schedule(&target, name, once("0s"));
    }
    model.open_limited(&[&target], &[(&target, None, 1)]);
    for name in after {
        model.schedule(&target, name, once("0s"));
    }
    for delivery in 0..names.len() {
        assert!(model.in_memory() < 20, "{} jobs wait in memory", model.in_memory());
        model.answer_nth(delivery, Outcome::Success);
    }
    assert_eq!(model.names(), names);
}

#[test]
fn a_backlog_behind_the_limit_of_a_name_stays_on_the_disk() {
    let (mut model, target) = (Model::silent().with_window(2000), actor("t", "1"));
    let names: Vec<_> = (0..300).map(|number| number.to_string()).collect();
    model.open_limited(&[&target], &[(&target, Some("w"), 1)]);
    for name in &names {
        let job = Spec { concurrency_key: Some("w".into()), ..spec(&target, name, once("0s"), model.now).unwrap() };
        model.store(job, Existing::Keep).unwrap();
    }
    for delivery in 0..names.len() {
        assert!(model.in_memory() < 80, "{} jobs wait in memory", model.in_memory());
        model.answer_nth(delivery, Outcome::Success);
    }
    assert_eq!(model.names(), names);
}

/// Jobs that are due at once, with so many bytes of content.
fn backlog(target: &Target, count: usize, size: usize, key: Option<&str>) -> impl Iterator<Item = Spec> {
    let content: std::sync::Arc<[u8]> = vec![0; size].into();
    (0..count).map(move |name| Spec {
        content: content.clone(),
        concurrency_key: key.map(Into::into),
        ..spec(target, &format!("{}{name}", key.unwrap_or_default()), once("0s"), start()).expect("a valid job")
    })
}

#[test]
fn jobs_in_flight_keep_no_content_and_those_that_are_taken_back_return_to_the_disk() {
    let mut model = Model::silent().with_window(40_000);
    model.store_all(backlog(&app("a"), 1000, 2000, None));
    let stream = model.open(&[&app("a")]);
    model.pass(seconds(1));
    assert_eq!((model.delivered.len(), model.content_in_memory()), (1000, 0));
    model.stall(stream, &(1..=1000).collect::<Vec<_>>());
    assert!(model.in_memory() < 200, "{} jobs wait in memory", model.in_memory());
    model.resume(stream);
    model.pass(seconds(1));
    assert_eq!(model.names()[..1000], model.names()[1000..]);
}

#[test]
fn too_many_deliveries_stop_their_destination_and_then_their_namespace_but_for_a_few_of_each() {
    let (mut model, targets) = (Model::silent().with_max_in_flight(50), ["a", "b", "c"].map(app));
    for target in &targets {
        model.open(&[target]);
        model.store_all(backlog(target, 60, 0, None));
    }
    assert_eq!(model.delivered.len(), 50 + 50 + 16);
    for delivery in 0..180 {
        model.answer_nth(delivery, Outcome::Success);
    }
    assert_eq!(model.jobs.size(), 0);
}

#[test]
fn many_actor_types_of_a_namespace_share_a_few_windows() {
    let (mut model, window) = (Model::new().with_window(40_000), 40_000);
    let targets: Vec<_> = (0..50).map(|kind| actor(&kind.to_string(), "1")).collect();
    let stream = model.open(&targets.iter().collect::<Vec<_>>());
    model.stall(stream, &[]);
    for target in &targets {
        model.store_all(backlog(target, 20, 2000, None));
    }
    assert!(model.content_in_memory() < 5 * window, "{} bytes", model.content_in_memory());
    assert!(model.in_memory() < 200, "{} of 1000 jobs wait in memory", model.in_memory());
    model.resume(stream);
    model.pass(seconds(1));
    assert_eq!((model.delivered.len(), model.jobs.size()), (1000, 0));
}

#[test]
#[ignore = "a heavy load: run `make test-compat`"]
fn jobs_that_wait_for_a_limit_delay_no_others() {
    for (count, size) in [(400, 200_000), (100_000, 500)] {
        let (mut model, target) = (Model::silent(), actor("t", "1"));
        model.open_limited(&[&target], &[(&target, Some("slow"), 1)]);
        model.store_all(backlog(&target, count, size, Some("slow")));
        model.store_all(backlog(&target, 1, 0, Some("fast")));
        assert_eq!(model.names(), ["slow0", "fast0"]);
        assert_eq!((model.limits()[0].2, model.content_in_memory()), (count - 1, 0));
        assert!(model.in_memory() < 100, "{} jobs wait in memory", model.in_memory());
    }
}

#[test]
fn a_running_job_whose_progress_is_imported_again_continues() {
    let mut model = Model::silent();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "often", every("@every 1s"));
    model.pass(seconds(1));
    let job = model.jobs.all().next().unwrap();
    model
        .apply(JobRecord::Settle { key: job.spec.key.clone(), trigger: job.trigger(), progress: Some(job.progress) })
        .unwrap();
    model.answer_nth(0, Outcome::Success);
    model.pass(seconds(1));
    assert_eq!(model.times(), [1000, 2000]);
}

#[test]
fn a_job_that_is_due_before_all_in_a_full_window_is_not_late() {
    let mut model = Model::new().with_window(4000);
    model.open(&[&app("a")]);
    for due in (1..=50).rev() {
        model.schedule(&app("a"), &due.to_string(), once(&format!("{due}s")));
    }
    assert!(model.in_memory() < 20);
    model.pass(seconds(50));
    assert_eq!(model.times(), (1..=50).map(|due| due * 1000).collect::<Vec<_>>());
}

#[test]
fn jobs_that_change_while_they_are_read_are_delivered_as_they_are_afterwards() {
    let (mut jobs, now) = (Jobs::default(), at(start() + HOLD));
    let store = |name| put(spec(&app("a"), name, once("0s"), start()).unwrap(), Existing::Replace, start());
    for name in ["kept", "replaced", "deleted"] {
        jobs.apply(store(name)).unwrap();
    }
    let (mut dispatcher, stream) = (lead(at(start())), StreamId { replica: 0, number: 1 });
    let watch = Watch { destinations: vec![app("a").destination], ..Watch::default() };
    let commands = dispatcher.step(now, Event::opened(stream, watch.into(), false, vec![]));
    let [Command::Read(read)] = &commands[..] else { panic!("{commands:?}") };
    let mut change = |jobs: &mut Jobs, record| {
        let changes = jobs.apply(record).unwrap().into_iter().collect();
        assert_eq!(dispatcher.step(now, Event::Changed(changes)), []);
    };
    change(&mut jobs, store("early"));
    let portion = jobs.read(read.clone());
    for record in [store("replaced"), JobRecord::Delete("app||ns||a||deleted".into()), store("late")] {
        change(&mut jobs, record);
    }
    let deliveries =
        ["kept", "early", "replaced", "late"].map(|name| jobs.get(&format!("app||ns||a||{name}")).unwrap());
    assert_eq!(dispatcher.step(now, Event::Read(portion)), deliveries.map(|job| Command::Deliver { stream, job }));
}

/// `dapr scheduler import` sends all jobs before the first counter.
#[test]
fn an_overdue_job_that_is_imported_waits_for_the_end_of_the_import_and_other_apps_do_not() {
    let (mut model, pause) = (Model::new(), SignedDuration::try_from(IMPORT_PAUSE).unwrap());
    model.open(&[&app("a"), &app("b")]);
    let mut imported = put(spec(&app("a"), "imported", once("-1h"), start()).unwrap(), Existing::Replace, start());
    let JobRecord::Put { progress: Some(progress), .. } = &mut imported else { panic!("it has a tick") };
    progress.due = start() + pause;
    model.apply(imported).unwrap();
    model.schedule(&app("b"), "other", once("20s"));
    for _ in 0..6 {
        model.feed(Event::Importing);
        model.pass(pause / 2);
    }
    model.pass(pause);
    assert_eq!((model.names(), model.times()), (vec!["other", "imported"], vec![20_000, 35_000]));
}

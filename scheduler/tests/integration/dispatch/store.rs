//! Jobs are stored, read, listed and deleted.

use jiff::SignedDuration;
use scheduler::core::{
    Destination, Existing, FailurePolicy, JobRecord, Jobs, MAX_KEY_LENGTH, PART, Quotas, Recipients, Request, Room,
    Selection, Sizes, Spec, Target, UploadId,
};

use super::model::{Model, actor, app, every, once, put, seconds, spec, start};

fn in_namespace(namespace: &str, mut target: Target) -> Target {
    target.destination.namespace = namespace.into();
    target
}

#[test]
fn a_job_is_read_back_as_it_was_submitted() {
    let mut model = Model::new();
    let request = Request {
        schedule: Some("@every 100s".into()),
        due_time: Some("100s".into()),
        ttl: Some("P1D".into()),
        repeats: Some(7),
        failure_policy: Some(FailurePolicy::Drop),
    };
    model.schedule(&app("a"), "job", request.clone());
    let job = model.jobs.get("app||ns||a||job").unwrap();
    assert_eq!((&job.spec.plan.request, &*job.spec.content), (&request, &b"job"[..]));
}

#[test]
fn a_missing_failure_policy_reads_back_as_three_retries_a_second_apart() {
    let mut model = Model::new();
    model.schedule(&app("a"), "job", every("@hourly"));
    let policy = model.jobs.get("app||ns||a||job").unwrap().spec.plan.request.failure_policy;
    assert_eq!(policy, Some(FailurePolicy::Constant { interval: SignedDuration::from_secs(1), max_retries: Some(3) }));
}

#[test]
fn the_same_name_in_another_app_namespace_actor_type_or_actor_is_another_job() {
    let mut model = Model::new();
    let targets = [
        app("a"),
        app("b"),
        in_namespace("other", app("a")),
        actor("t", "1"),
        actor("t", "2"),
        actor("u", "1"),
        in_namespace("other", actor("t", "1")),
    ];
    for target in &targets {
        model.schedule(target, "job", every("@hourly"));
    }
    assert_eq!(model.jobs.all().count(), targets.len());
    for target in &targets {
        assert_eq!(model.list(&Selection::of(target)), ["job"], "{target:?}");
    }
    assert_eq!(model.list(&Selection::of(&actor("t", ""))).len(), 2, "a type without an id lists all its actors");
}

#[test]
fn without_overwrite_the_old_job_stays_untouched() {
    let mut model = Model::new();
    model.schedule(&app("a"), "job", every("@hourly"));
    let before = model.jobs.get("app||ns||a||job");
    let new = spec(&app("a"), "job", every("@daily"), model.now).unwrap();
    let refusal = model.store(new.clone(), Existing::Keep).unwrap_err();
    assert_eq!(refusal.to_string(), "job already exists: 'app||ns||a||job'");
    assert_eq!(model.jobs.get("app||ns||a||job"), before);
    model.store(new, Existing::Replace).unwrap();
    assert_ne!(model.jobs.get("app||ns||a||job"), before);
}

/// Returns the keys of six reminders that remain after a deletion.
fn left_after(selection: &Selection) -> Vec<String> {
    let mut model = Model::new();
    for (kind, id, name) in
        [("t", "x", "xy"), ("t", "x", "xyz-1"), ("t", "x", "z"), ("t", "xy", "n"), ("t", "x||y", "n"), ("tt", "x", "n")]
    {
        model.schedule(&actor(kind, id), name, every("@hourly"));
    }
    model.delete(selection);
    model.jobs.all().map(|job| job.spec.key.replace("actorreminder||ns||", "")).collect()
}

#[test]
fn a_list_continues_at_a_key_with_only_the_jobs_of_its_actor_type() {
    let mut model = Model::new();
    for (kind, id) in
        [("t", "1"), ("t", "u||3"), ("t||u", "1"), ("t||u", "2"), ("t||u", "4"), ("t||v", "1"), ("u", "1")]
    {
        model.schedule(&actor(kind, id), "job", every("@hourly"));
    }
    let selection = Selection::of(&actor("t||u", ""));
    let rest = model.jobs.list_from(&selection, "actorreminder||ns||t||u||2||job");
    assert_eq!(rest.map(|job| job.spec.target.actor_id.to_string()).collect::<Vec<_>>(), ["2", "4"]);
}

#[test]
fn deletion_by_metadata_takes_the_exact_actor_or_all_whose_id_begins_so() {
    assert_eq!(left_after(&Selection::of(&actor("t", "x"))), ["tt||x||n", "t||xy||n", "t||x||y||n"]);
    assert_eq!(left_after(&Selection::of(&actor("t", ""))), ["tt||x||n"]);
    assert_eq!(left_after(&Selection::with_id_prefix(&actor("t", "x"))), ["tt||x||n"]);
    assert_eq!(left_after(&Selection::with_id_prefix(&actor("t", ""))), ["tt||x||n"]);
}

#[test]
fn deletion_by_prefix_takes_no_job_of_another_app() {
    let mut model = Model::new();
    for target in [app("shop"), app("shop-2"), app("other"), in_namespace("ns-2", app("shop")), actor("shop", "1")] {
        model.schedule(&target, "job", every("@hourly"));
    }
    model.delete(&Selection::with_id_prefix(&app("shop")));
    let left: Vec<_> = model.jobs.all().map(|job| job.spec.key.to_string()).collect();
    assert_eq!(
        left,
        ["actorreminder||ns||shop||1||job", "app||ns-2||shop||job", "app||ns||other||job", "app||ns||shop-2||job"]
    );
}

#[test]
fn deletion_by_name_prefix_takes_names_that_begin_so() {
    let all = |name| left_after(&Selection::of(&actor("t", "x")).with_name_prefix(name)).len();
    assert_eq!(all("xy"), 4);
    assert_eq!(all("xyz-"), 5);
    assert_eq!(all(""), 3, "an empty prefix clears the target");
    assert_eq!(all("x/"), 6, "no name has this prefix");
}

#[test]
fn deletion_of_a_namespace_takes_jobs_and_reminders_of_exactly_that_one() {
    let mut model = Model::new();
    for namespace in ["default", "default-foo", "def"] {
        model.schedule(&in_namespace(namespace, app("a")), "job", every("@hourly"));
        model.schedule(&in_namespace(namespace, actor("t", "1")), "job", every("@hourly"));
    }
    let namespaces = model.jobs.namespaces();
    assert_eq!(namespaces.iter().map(|namespace| &**namespace).collect::<Vec<_>>(), ["def", "default", "default-foo"]);
    for selection in Selection::namespace(&"default".into()) {
        model.delete(&selection);
    }
    assert!(model.jobs.all().all(|job| &*job.spec.target.destination.namespace != "default"));
    assert_eq!(model.jobs.all().count(), 4);
}

#[test]
fn all_namespaces_are_found_whatever_their_jobs_are_called() {
    let mut model = Model::new();
    let last = "\u{10ffff}";
    for namespace in ["a", "b"] {
        model.schedule(&in_namespace(namespace, actor(last, last)), last, every("@hourly"));
    }
    assert_eq!(model.jobs.namespaces().iter().map(|namespace| &**namespace).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn a_finished_job_is_deleted_and_a_recurring_one_stays() {
    let mut model = Model::new();
    model.open(&[&app("a")]);
    model.schedule(&app("a"), "once", once("1s"));
    model.schedule(&app("a"), "recurring", every("@every 1s"));
    assert_eq!(model.list(&Selection::of(&app("a"))), ["once", "recurring"]);
    model.pass(seconds(1));
    assert_eq!(model.list(&Selection::of(&app("a"))), ["recurring"]);
}

#[test]
fn names_with_separators_are_delivered_complete() {
    let mut model = Model::new();
    let targets = [app("a"), actor("t", "id||with||parts||")];
    model.open(&[&targets[0], &targets[1]]);
    let names = ["a||b", "||", "my@reminder|name", "a||"];
    for target in &targets {
        for name in names {
            model.schedule(target, name, once("0s"));
        }
    }
    assert_eq!(model.names(), [names, names].concat());
}

#[test]
fn names_that_are_invalid_in_paths_or_too_long_are_refused() {
    let long = "a".repeat(600);
    for name in ["a/b", "a\\b", "a#b", "a?b", "a\0b", "a\nb", &long] {
        assert!(app("a").key(name).is_err(), "{name:?}");
    }
    let destination = Destination { namespace: "ns".into(), recipients: Recipients::App("a".into()) };
    assert!(app("a").key(&"a".repeat(MAX_KEY_LENGTH - destination.prefix().len())).is_ok());
}

/// Stores jobs of 10,000 bytes until one is refused, and returns their number.
fn fill(model: &mut Model, target: &Target, name: &str, quotas: &Quotas) -> usize {
    let job = |number: usize| spec(target, &format!("{name}{number:05}"), once("1h"), start()).expect("a valid job");
    let content = vec![0; 10_000 + job(0).content.len() - job(0).size()];
    let jobs = (0..).map(|number| Spec { content: content.as_slice().into(), ..job(number) });
    let store = |job: &Spec| {
        model.jobs.make_room([job], &mut Sizes::default(), quotas).is_ok()
            && model.store(job.clone(), Existing::Keep).is_ok()
    };
    jobs.take_while(store).count()
}

#[test]
fn one_namespace_may_fill_the_store_and_small_ones_still_have_room() {
    let (mut model, quotas) = (Model::new(), Quotas { total: 10_000_000, ..Quotas::NONE });
    let fill = |namespace| fill(&mut model, &in_namespace(namespace, app("a")), "", &quotas);
    assert_eq!(["n1", "n2", "n3"].map(fill), [1000, 10, 10]);
}

#[test]
fn running_workflows_have_more_room_than_new_ones_and_those_more_than_other_jobs() {
    for quotas in [Quotas { total: 1_000_000, ..Quotas::NONE }, Quotas { each: 1_000_000, ..Quotas::NONE }] {
        let (mut model, workflow) = (Model::new(), actor("dapr.internal.ns.a.workflow", "1"));
        let [new, running] = ["start-", "timer-"].map(|name| fill(&mut model, &workflow, name, &quotas));
        // Each share of the reserve has a mebibyte.
        assert_eq!((new, running), (204, 105));
        assert_eq!(fill(&mut model, &app("a"), "", &quotas), if quotas.limits_each() { 100 } else { 0 });
    }
}

/// Any app of the namespace may store such results.
#[test]
fn results_of_activities_leave_an_app_the_reserve_of_its_quota() {
    let (mut model, quotas) = (Model::new(), Quotas { each: 1_000_000, ..Quotas::NONE });
    let workflow = actor("dapr.internal.ns.a.workflow", "1");
    let stored = ["activity-result-", "start-", "timer-"].map(|name| fill(&mut model, &workflow, name, &quotas));
    assert!(stored.iter().all(|count| (99..=105).contains(count)), "{stored:?}");
}

#[test]
fn the_largest_namespace_cannot_take_the_reserve_of_the_others() {
    let (mut model, quotas) = (Model::new(), Quotas { total: 10_000_000, ..Quotas::NONE });
    let of = |namespace, kind| in_namespace(namespace, actor(&format!("dapr.internal.{namespace}.a.{kind}"), "1"));
    assert_eq!(fill(&mut model, &of("hog", "made-up"), "", &quotas), 1000);
    assert_eq!(fill(&mut model, &of("hog", "workflow"), "timer-", &quotas), 209);
    assert_eq!(fill(&mut model, &of("other", "workflow"), "timer-", &quotas), 210);
}

#[test]
fn made_up_actor_types_share_the_quota_of_their_namespace() {
    let (mut model, quotas) = (Model::new(), Quotas { each: 200_000, namespace: 500_000, ..Quotas::NONE });
    let targets = [actor("1", "1"), actor("2", "1"), actor("3", "1"), actor("4", "1"), in_namespace("n2", app("a"))];
    assert_eq!(targets.map(|target| fill(&mut model, &target, "", &quotas)), [20, 20, 10, 0, 20]);
}

#[test]
fn a_short_volume_takes_only_running_workflows_and_small_namespaces_and_a_full_one_nothing() {
    let (mut model, workflow) = (Model::new(), actor("dapr.internal.ns.a.workflow", "1"));
    fill(&mut model, &app("a"), "", &Quotas { total: 200_000, ..Quotas::NONE });
    let jobs =
        [(app("a"), "00001"), (workflow.clone(), "start"), (workflow, "timer"), (in_namespace("n2", app("a")), "1")];
    let accepted = |room| {
        jobs.clone().map(|(target, name)| {
            let (job, quotas) =
                (spec(&target, name, once("1h"), start()), Quotas { total: 1 << 20, room, ..Quotas::NONE });
            model.jobs.make_room([&job.unwrap()], &mut Sizes::default(), &quotas).is_ok()
        })
    };
    assert_eq!(
        [Room::Enough, Room::Short, Room::Full].map(accepted),
        [[true; 4], [false, false, true, true], [false; 4]]
    );
}

#[test]
fn an_app_at_its_quota_can_replace_and_delete_jobs_and_others_can_store_more() {
    let mut model = Model::new();
    let job = |app_id, name| spec(&app(app_id), name, every("@hourly"), start()).unwrap();
    let one = job("a", "1").size();
    let quotas = Quotas { total: 100 * one, each: 2 * one, ..Quotas::NONE };
    let store = |model: &Model, jobs: &[Spec]| model.jobs.make_room(jobs, &mut Sizes::default(), &quotas);
    assert_eq!(store(&model, &[job("a", "1"), job("a", "2"), job("b", "1")]), Ok(()));
    let refusal = store(&model, &[job("a", "1"), job("a", "2"), job("a", "3")]).unwrap_err();
    assert!(refusal.to_string().contains("database space exceeded"));
    for name in ["1", "2"] {
        model.store(job("a", name), Existing::Keep).unwrap();
    }
    assert!(store(&model, &[job("a", "3")]).is_err());
    assert_eq!(store(&model, &[job("a", "2"), job("b", "1")]), Ok(()));
    model.apply(JobRecord::Delete("app||ns||a||1".into())).unwrap();
    assert_eq!(store(&model, &[job("a", "3")]), Ok(()));
}

#[test]
fn jobs_that_are_stored_together_cannot_exceed_the_size_limit_together() {
    let model = Model::new();
    let job = |name: &str| spec(&app("a"), name, every("@hourly"), start()).unwrap();
    let quotas = Quotas { total: 9 * job("1").size(), ..Quotas::NONE };
    let mut together = Sizes::default();
    let has_room = |name: &i32| model.jobs.make_room([&job(&name.to_string())], &mut together, &quotas).is_ok();
    assert_eq!((0..10).take_while(has_room).count(), 9);
}

#[test]
fn jobs_that_are_refused_together_take_no_room_from_others() {
    let model = Model::new();
    let job = |name| spec(&app("a"), name, every("@hourly"), start()).unwrap();
    let quotas = Quotas { total: 100 * job("1").size(), each: 2 * job("1").size(), ..Quotas::NONE };
    let mut together = Sizes::default();
    assert!(model.jobs.make_room(&["1", "2", "3"].map(job), &mut together, &quotas).is_err());
    assert_eq!(model.jobs.make_room(&["4", "5"].map(job), &mut together, &quotas), Ok(()));
}

/// The records that store a job with content in three parts.
fn in_parts(name: &str, existing: Existing, upload: u64) -> Vec<JobRecord> {
    let content = (0..=2 * PART).map(|at| u8::try_from(at % 251).expect("small")).collect();
    let large = Spec { content, ..spec(&app("a"), name, once("1h"), start()).expect("a valid job") };
    let mut put = put(large, existing, start());
    put.take_parts(UploadId(upload)).chain([put]).collect()
}

#[test]
fn the_parts_of_a_large_job_count_once_and_go_with_it() {
    let mut jobs = Jobs::default();
    for record in [in_parts("job", Existing::Keep, 1), in_parts("job", Existing::Replace, 2)].concat() {
        jobs.apply(record).unwrap();
    }
    let job = jobs.get("app||ns||a||job").unwrap();
    let content = &jobs.whole(job.clone()).unwrap().spec.content;
    assert!(job.spec.content.is_empty() && content.len() == 2 * PART + 1);
    assert!(content.iter().enumerate().all(|(at, byte)| usize::from(*byte) == at % 251));
    assert_eq!((jobs.size(), jobs.size_of(&app("a").destination)), (job.spec.size(), job.spec.size()));
    jobs.apply(JobRecord::Delete(job.spec.key.clone())).unwrap();
    assert_eq!((jobs.whole(job), jobs.size(), jobs.rows().unsaved()), (None, 0, 0));
}

#[test]
fn parts_whose_job_is_refused_or_never_comes_are_removed() {
    let mut model = Model::new();
    model.schedule(&app("a"), "job", once("1h"));
    let jobs = &mut model.jobs;
    let before = (jobs.size(), jobs.rows().unsaved());
    let results: Vec<_> = in_parts("job", Existing::Keep, 1).into_iter().map(|record| jobs.apply(record)).collect();
    assert!(results[3].is_err());
    assert_eq!((jobs.size(), jobs.rows().unsaved()), before);

    let mut records = in_parts("other", Existing::Keep, 2);
    records.insert(3, JobRecord::Discard(UploadId(2)));
    for (number, record) in records.into_iter().enumerate() {
        assert_eq!(jobs.apply(record), Ok(None), "a job without its parts is not stored");
        assert_eq!(jobs.unused_uploads().count(), usize::from(number < 3));
    }
    assert_eq!((jobs.size(), jobs.rows().unsaved()), before);
}

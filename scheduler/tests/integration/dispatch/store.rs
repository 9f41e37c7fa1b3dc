//! Jobs are stored, read, listed and deleted.

use std::sync::Arc;

use jiff::SignedDuration;
use scheduler::codec;
use scheduler::core::{
    Audience, Existing, FailurePolicy, MAX_KEY_LENGTH, Quotas, Recipients, Record, Request, Selection, Sizes, Spec,
    Target,
};

use super::model::{Model, actor, app, every, once, seconds, spec, start};

fn in_namespace(namespace: &str, mut target: Target) -> Target {
    target.audience.namespace = namespace.into();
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
    let before = model.jobs.get("app||ns||a||job").cloned();
    let new = spec(&app("a"), "job", every("@daily"), model.now).unwrap();
    let refusal = model.store(new.clone(), Existing::Keep).unwrap_err();
    assert_eq!(refusal.to_string(), "job already exists: 'app||ns||a||job'");
    assert_eq!(model.jobs.get("app||ns||a||job").cloned(), before);
    model.store(new, Existing::Replace).unwrap();
    assert_ne!(model.jobs.get("app||ns||a||job").cloned(), before);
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
fn a_list_that_is_made_in_parts_has_every_job_once() {
    let mut model = Model::new();
    for (kind, id) in [("t", "1"), ("t", "2"), ("t||u", "1"), ("t||u", "2"), ("t||u", "3"), ("t||v", "1"), ("u", "1")] {
        model.schedule(&actor(kind, id), "job", every("@hourly"));
    }
    let selection = Selection::of(&actor("t||u", ""));
    let (mut found, mut next) = model.jobs.list(&selection, None, 2);
    while let Some(from) = next {
        let (jobs, rest) = model.jobs.list(&selection, Some(&from), 2);
        found.extend(jobs);
        next = rest;
    }
    let ids: Vec<_> = found.iter().map(|job| &*job.spec.target.actor_id).collect();
    assert_eq!(ids, ["1", "2", "3"]);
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
    let left: Vec<_> = model.jobs.all().map(|job| &*job.spec.key).collect();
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
    assert!(model.jobs.all().all(|job| &*job.spec.target.audience.namespace != "default"));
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
    let audience = Audience { namespace: "ns".into(), recipients: Recipients::App("a".into()) };
    assert!(app("a").key(&"a".repeat(MAX_KEY_LENGTH - audience.prefix().len())).is_ok());
}

#[test]
fn a_namespace_alone_has_two_thirds_and_leaves_room_for_the_others() {
    let mut model = Model::new();
    let job = |namespace: &str, number: usize| {
        spec(&in_namespace(namespace, app("a")), &format!("{number:03}"), every("@hourly"), start()).unwrap()
    };
    let quotas = Quotas { total: 90 * job("n1", 0).size(), each: usize::MAX };
    let fill = |model: &mut Model, namespace: &str| {
        let mut stored = 0;
        while model.jobs.make_room([&job(namespace, stored)], &mut Sizes::default(), &quotas).is_ok() {
            model.store(job(namespace, stored), Existing::Keep).unwrap();
            stored += 1;
        }
        stored
    };
    assert_eq!((fill(&mut model, "n1"), fill(&mut model, "n2"), fill(&mut model, "n3") > 0), (60, 20, true));
    for selection in Selection::namespace(&"n1".into()) {
        model.delete(&selection);
    }
    assert!(fill(&mut model, "n4") > 10);
}

#[test]
fn an_app_at_its_quota_can_replace_and_delete_jobs_and_others_can_store_more() {
    let mut model = Model::new();
    let job = |app_id, name| spec(&app(app_id), name, every("@hourly"), start()).unwrap();
    let one = job("a", "1").size();
    let quotas = Quotas { total: 100 * one, each: 2 * one };
    let store = |model: &Model, jobs: &[Spec]| model.jobs.make_room(jobs, &mut Sizes::default(), &quotas);
    assert_eq!(store(&model, &[job("a", "1"), job("a", "2"), job("b", "1")]), Ok(()));
    let refusal = store(&model, &[job("a", "1"), job("a", "2"), job("a", "3")]).unwrap_err();
    assert!(refusal.to_string().contains("database space exceeded"));
    for name in ["1", "2"] {
        model.store(job("a", name), Existing::Keep).unwrap();
    }
    assert!(store(&model, &[job("a", "3")]).is_err());
    assert_eq!(store(&model, &[job("a", "2"), job("b", "1")]), Ok(()));
    model.apply(Record::Delete("app||ns||a||1".into())).unwrap();
    assert_eq!(store(&model, &[job("a", "3")]), Ok(()));
}

#[test]
fn jobs_that_are_stored_together_cannot_exceed_the_size_limit_together() {
    let model = Model::new();
    let job = |name: &str| spec(&app("a"), name, every("@hourly"), start()).unwrap();
    let quotas = Quotas { total: 9 * job("1").size(), each: usize::MAX };
    let mut together = Sizes::default();
    let has_room = |name: &i32| model.jobs.make_room([&job(&name.to_string())], &mut together, &quotas).is_ok();
    assert_eq!((0..9).take_while(has_room).count(), 6, "a namespace alone has two thirds");
}

#[test]
fn jobs_that_are_refused_together_take_no_room_from_others() {
    let model = Model::new();
    let job = |name| spec(&app("a"), name, every("@hourly"), start()).unwrap();
    let quotas = Quotas { total: 100 * job("1").size(), each: 2 * job("1").size() };
    let mut together = Sizes::default();
    assert!(model.jobs.make_room(&["1", "2", "3"].map(job), &mut together, &quotas).is_err());
    assert_eq!(model.jobs.make_room(&["4", "5"].map(job), &mut together, &quotas), Ok(()));
}

#[test]
fn jobs_for_the_same_sidecars_share_their_names_in_memory() {
    let mut model = Model::new();
    for id in ["1", "2"] {
        model.schedule(&actor("t", id), "job", every("@hourly"));
    }
    let restored = codec::read_jobs(&codec::write_jobs(&model.jobs)).unwrap();
    for jobs in [&model.jobs, &restored] {
        let namespaces: Vec<_> = jobs.all().map(|job| &job.spec.target.audience.namespace).collect();
        assert!(Arc::ptr_eq(namespaces[0], namespaces[1]));
    }
}

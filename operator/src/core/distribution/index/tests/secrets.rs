//! Objects that refer to Secrets.

use super::*;

/// A Component for these apps with a password in `secret`.
fn scoped_with_secret(version: u32, scopes: &[&str], secret: &str) -> Stored {
    let metadata = json!({ "name": "x", "namespace": "fuse", "resourceVersion": version.to_string() });
    let pairs = json!([{ "name": "p", "secretKeyRef": { "name": secret, "key": "k" } }]);
    let spec = json!({ "type": "t", "version": "v1", "ignoreErrors": true, "metadata": pairs });
    stored(ApiKind::Component, &json!({ "metadata": metadata, "scopes": scopes, "spec": spec }))
}

/// Versions of the Components in the app's list; `None` if the list is refused.
fn listed(index: &mut Index, app: &str, phase: Phase) -> Option<Vec<String>> {
    match index.list(ApiKind::Component, client(&sidecar(app)), phase, NOW) {
        Listing::Shown(versions) => {
            Some(versions.iter().map(|version| version.object.resource_version.clone()).collect())
        }
        Listing::Unresolved(_) => None,
        Listing::Waiting | Listing::OnTrial(_) => panic!("nothing is waited for"),
    }
}

fn versions(versions: &[&str]) -> Vec<String> {
    versions.iter().map(|version| (*version).to_owned()).collect()
}

#[test]
fn an_object_is_sent_once_its_secret_is_known_and_its_deletion_at_once() {
    let mut index = watching(ApiKind::Component, "a");
    let applied = index.apply(ApiKind::Component, with_secret(ApiKind::Component, "x", 1, 1, "s"), NOW);
    assert_eq!((events(&applied), applied.wanted), (vec![], BTreeSet::from(["s".to_owned()])));
    let found = index.observe_secret("s", data("v"), NOW);
    assert_eq!(events(&found), one(Change::Created, "x@1"));
    index.observe_secret("s", SecretState::Missing, NOW);
    let deleted = index.delete(ApiKind::Component, "x", NOW);
    assert_eq!(events(&deleted), one(Change::Deleted, "x@1"));
    assert_eq!(deleted.released, BTreeSet::from(["s".to_owned()]));
}

#[test]
fn rotation_is_pushed_where_a_sidecar_takes_it_without_a_restart() {
    for (kind, expected) in [(ApiKind::Component, one(Change::Updated, "x@1")), (ApiKind::HttpEndpoint, vec![])] {
        let mut index = watching(kind, "a");
        index.apply(kind, with_secret(kind, "x", 1, 1, "s"), NOW);
        index.observe_secret("s", data("v"), NOW);
        assert_eq!(events(&index.observe_secret("s", data("w"), NOW)), expected, "{kind:?}");
        assert_eq!(events(&index.observe_secret("s", data("w"), NOW)), []);
    }
}

#[test]
fn an_edit_that_refers_to_a_new_secret_arrives_on_every_kind() {
    for kind in [ApiKind::Component, ApiKind::HttpEndpoint] {
        let mut index = watching(kind, "a");
        index.apply(kind, with_secret(kind, "x", 1, 1, "s"), NOW);
        index.observe_secret("s", data("v"), NOW);
        assert_eq!(events(&index.apply(kind, with_secret(kind, "x", 2, 2, "t"), NOW)), []);
        assert_eq!(events(&index.observe_secret("t", data("w"), NOW)), one(Change::Updated, "x@2"), "{kind:?}");
    }
}

#[test]
fn an_object_whose_secret_is_missing_is_deleted_from_apps_out_of_scope() {
    let mut index = watching(ApiKind::Component, "a");
    index.apply(ApiKind::Component, scoped_with_secret(1, &["a", "b"], "s"), NOW);
    index.observe_secret("s", data("v"), NOW);
    let narrowed = index.apply(ApiKind::Component, scoped_with_secret(2, &["b"], "t"), NOW);
    assert_eq!(events(&narrowed), one(Change::Deleted, "x@1"));
    assert_eq!(events(&index.observe_secret("t", SecretState::Missing, NOW)), []);
    assert_eq!(index.list(ApiKind::Component, client(&sidecar("a")), Phase::Running, NOW), Listing::Shown(vec![]));
}

#[test]
fn an_object_whose_secret_lacks_the_key_changes_like_any_other() {
    for kind in [ApiKind::Component, ApiKind::HttpEndpoint] {
        let mut index = watching(kind, "a");
        index.apply(kind, with_secret(kind, "x", 1, 1, "s"), NOW);
        let lacks_key = index.observe_secret("s", SecretState::Data(BTreeMap::new(), "none".into()), NOW);
        assert_eq!(events(&lacks_key), one(Change::Created, "x@1"), "{kind:?}");
        assert!(lacks_key.reports[0].problem.is_some(), "its owner gets a report");
        assert_eq!(events(&index.apply(kind, with_secret(kind, "x", 2, 2, "s"), NOW)), one(Change::Updated, "x@2"));
        let completed = events(&index.observe_secret("s", data("v"), NOW));
        assert_eq!(completed, if kind == ApiKind::Component { one(Change::Updated, "x@2") } else { vec![] });
    }
}

/// An index whose first list has a Component that refers to a key. Its Secret lacks the key.
fn restarted_without_a_key() -> Index {
    let mut index = unsynced();
    index.subscribe(ApiKind::Component, &sidecar("a"), stream(1), NOW);
    index.reset(ApiKind::Component, vec![with_secret(ApiKind::Component, "x", 1, 1, "s")], NOW);
    assert_eq!(events(&index.observe_secret("s", SecretState::Data(BTreeMap::new(), "none".into()), NOW)), []);
    index
}

#[test]
fn a_key_that_may_have_been_removed_before_a_restart_is_taken_from_no_sidecar() {
    let mut index = restarted_without_a_key();
    assert_eq!(listed(&mut index, "a", Phase::Running), None, "it may have the value");
    assert_eq!(listed(&mut index, "b", Phase::Start), Some(versions(&["1"])));
    assert_eq!(listed(&mut index, "b", Phase::Running), Some(versions(&["1"])), "it started without the value");
    assert_eq!(events(&index.observe_secret("s", data("v"), NOW)), one(Change::Updated, "x@1"));
    assert_eq!(listed(&mut index, "a", Phase::Running), Some(versions(&["1"])));
}

#[test]
fn a_change_of_an_object_whose_secret_lacked_a_key_at_the_restart_arrives() {
    let mut index = restarted_without_a_key();
    let changed = index.apply(ApiKind::Component, with_secret(ApiKind::Component, "x", 2, 2, "s"), NOW);
    assert_eq!(events(&changed), one(Change::Updated, "x@2"));
    assert_eq!(listed(&mut index, "a", Phase::Running), Some(versions(&["2"])));
}

#[test]
fn a_change_waits_while_its_key_is_searched() {
    let mut index = watching(ApiKind::Component, "a");
    let component = |version: u32, key: &str| {
        let pairs = json!([{ "name": "p", "secretKeyRef": { "name": "s", "key": key } }]);
        object(
            ApiKind::Component,
            "x",
            version,
            json!({ "type": "t", "version": "v1", "ignoreErrors": true, "metadata": pairs }),
        )
    };
    index.apply(ApiKind::Component, component(1, "k"), NOW);
    index.observe_secret("s", data("v"), NOW);
    assert_eq!(events(&index.apply(ApiKind::Component, component(2, "l"), NOW)), []);
    assert_eq!(events(&index.observe_secret("s", SecretState::Late, NOW)), []);
    assert_eq!(events(&index.observe_secret("s", data("v"), NOW)), one(Change::Updated, "x@2"));
}

#[test]
fn a_sidecar_that_another_replica_started_may_have_an_unresolved_object() {
    let mut index = synced();
    let started_here = |index: &mut Index| listed(index, "started-here", Phase::Start);
    assert_eq!(started_here(&mut index), Some(versions(&[])));
    index.apply(ApiKind::Component, with_secret(ApiKind::Component, "x", 1, 1, "s"), NOW);
    index.observe_secret("s", SecretState::Missing, NOW);
    assert_eq!(listed(&mut index, "started-here", Phase::Running), Some(versions(&[])), "it started without");
    assert_eq!(listed(&mut index, "started-elsewhere", Phase::Running), None, "it may have started with it");
    assert_eq!(listed(&mut index, "starts", Phase::Start), Some(versions(&["1"])));
    assert_eq!(listed(&mut index, "starts", Phase::Running), Some(versions(&["1"])));
}

#[test]
fn a_running_sidecar_keeps_the_version_that_it_has_while_a_secret_is_missing() {
    let mut index = synced();
    let component = |version, secret| with_secret(ApiKind::Component, "x", version, version, secret);
    index.apply(ApiKind::Component, component(1, "s"), NOW);
    index.observe_secret("s", SecretState::Missing, NOW);
    assert_eq!(listed(&mut index, "a", Phase::Start), Some(versions(&["1"])));
    index.observe_secret("s", data("v"), NOW);
    index.apply(ApiKind::Component, component(2, "t"), NOW);
    index.observe_secret("t", SecretState::Missing, NOW);
    assert_eq!(listed(&mut index, "a", Phase::Running), Some(versions(&["1"])), "the resolved one is what it has");

    assert_eq!(listed(&mut index, "b", Phase::Start), Some(versions(&["2"])));
    index.delete(ApiKind::Component, "x", NOW);
    index.apply(ApiKind::Component, component(4, "t"), NOW);
    index.observe_secret("t", SecretState::Missing, NOW);
    assert_eq!(listed(&mut index, "b", Phase::Running), Some(versions(&[])), "another object of that name");
}

#[test]
fn an_app_is_never_given_a_version_that_was_not_for_it() {
    let mut index = watching(ApiKind::Component, "b");
    index.apply(ApiKind::Component, scoped_with_secret(1, &["a"], "s"), NOW);
    index.observe_secret("s", data("v"), NOW);
    assert_eq!(listed(&mut index, "b", Phase::Running), Some(versions(&[])));
    index.apply(ApiKind::Component, scoped_with_secret(2, &["a", "b"], "t"), NOW);
    index.observe_secret("t", SecretState::Missing, NOW);
    assert_eq!(listed(&mut index, "b", Phase::Running), Some(versions(&[])));
    assert_eq!(listed(&mut index, "a", Phase::Running), Some(versions(&["1"])));

    index.subscribe(ApiKind::Component, &sidecar("a"), stream(2), NOW);
    let deleted = index.delete(ApiKind::Component, "x", NOW);
    assert_eq!(events(&deleted), [(2, Change::Deleted, "x@1".to_owned()), (1, Change::Deleted, "x@2".to_owned())]);
    let has_value = |(_, event): &(_, Event)| String::from_utf8_lossy(&event.version.json).contains("dg==");
    assert_eq!(deleted.events.iter().map(has_value).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn the_deletion_of_an_object_whose_secret_never_came_is_sent() {
    let mut index = watching(ApiKind::Component, "a");
    index.apply(ApiKind::Component, with_secret(ApiKind::Component, "x", 1, 1, "s"), NOW);
    assert_eq!(events(&index.delete(ApiKind::Component, "x", NOW)), one(Change::Deleted, "x@1"));
}

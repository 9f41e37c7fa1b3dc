//! What a sidecar receives when it connects again.

use super::*;

#[test]
fn an_object_that_sidecars_resolve_themselves_is_repeated_only_while_its_change_is_recent() {
    for header in [
        json!({ "name": "X-Region", "envRef": "HOME" }),
        json!({ "name": "h", "secretKeyRef": { "name": "s", "key": "k" } }),
    ] {
        let mut index = synced();
        index.apply(ApiKind::HttpEndpoint, endpoint("e", 1, 1, header), NOW);
        index.observe_secret("s", data("v"), NOW);
        let opening = index.subscribe(ApiKind::HttpEndpoint, &sidecar("a"), stream(1), NOW);
        assert_eq!(events(&opening), one(Change::Created, "e@1"));
        assert_eq!(events(&index.subscribe(ApiKind::HttpEndpoint, &sidecar("b"), stream(2), LATER)), []);
    }
    let mut index = synced();
    index.apply(ApiKind::HttpEndpoint, endpoint("e", 1, 1, Value::Null), NOW);
    let opening = index.subscribe(ApiKind::HttpEndpoint, &sidecar("a"), stream(1), NOW);
    assert_eq!(events(&opening), one(Change::Created, "e@1"));
}

/// A header that sidecars resolve themselves, so that its object is not repeatable.
fn own_header() -> Value {
    json!({ "name": "X-Region", "envRef": "HOME" })
}

fn with_endpoints_to_change() -> Index {
    let mut index = synced();
    for name in ["changed", "deleted", "same"] {
        index.apply(ApiKind::HttpEndpoint, endpoint(name, 1, 1, own_header()), NOW);
    }
    index
}

fn assert_changes_arrive_on_return(index: &mut Index) {
    let kind = ApiKind::HttpEndpoint;
    index.apply(kind, endpoint("changed", 2, 2, own_header()), NOW);
    index.apply(kind, endpoint("new", 3, 1, own_header()), NOW);
    index.delete(kind, "deleted", NOW);
    let effects = index.subscribe(kind, &sidecar("a"), stream(1), NOW);
    let expected = [(Change::Updated, "changed@2"), (Change::Deleted, "deleted@1"), (Change::Created, "new@3")];
    assert_eq!(events(&effects), expected.map(|(change, what)| (1, change, what.to_owned())));
}

#[test]
fn a_reconnect_brings_what_changed_meanwhile_and_nothing_else() {
    let mut index = with_endpoints_to_change();
    let kind = ApiKind::HttpEndpoint;
    index.list(kind, client(&sidecar("a")), Phase::Start, NOW);
    index.subscribe(kind, &sidecar("a"), stream(1), NOW);
    index.unsubscribe(kind, &sidecar("a"), stream(1), NOW);
    assert_changes_arrive_on_return(&mut index);
}

#[test]
fn a_sidecar_that_another_replica_started_misses_nothing_either_once_it_was_connected() {
    let mut index = with_endpoints_to_change();
    let kind = ApiKind::HttpEndpoint;
    assert_eq!(events(&index.subscribe(kind, &sidecar("a"), stream(1), LATER)), []);
    index.unsubscribe(kind, &sidecar("a"), stream(1), LATER);
    assert_changes_arrive_on_return(&mut index);
}

#[test]
fn an_endpoint_that_has_long_waited_for_its_secret_also_reaches_a_sidecar_from_elsewhere() {
    let kind = ApiKind::HttpEndpoint;
    let mut index = watching(kind, "a");
    index.apply(kind, with_secret(kind, "x", 1, 1, "s"), NOW);
    index.observe_secret("s", SecretState::Missing, NOW);
    index.forget_deleted(LATER);
    index.subscribe(kind, &sidecar("from-elsewhere"), stream(2), LATER);
    // The connection of the first stream broke, but the operator has not noticed yet.
    index.subscribe(kind, &sidecar("a"), stream(3), LATER);
    let created = [1, 3, 2].map(|stream| (stream, Change::Created, "x@1".to_owned()));
    assert_eq!(events(&index.observe_secret("s", data("v"), LATER)), created);
}

/// Another replica served the sidecar before the Configuration changed.
#[test]
fn a_reconnect_while_the_pods_disagree_keeps_no_configuration_from_a_sidecar() {
    let (mut index, id, kind) = (synced(), sidecar("a"), ApiKind::Configuration);
    index.apply(kind, configuration("c", 2, 2), NOW);
    index.apply_pod("its-own", pod_naming("its-own", "c"), NOW);
    index.apply_pod("other", pod_naming("other", "d"), NOW);
    for _connection in 0..2 {
        assert_eq!(events(&index.subscribe(kind, &id, stream(1), NOW)), []);
        index.unsubscribe(kind, &id, stream(1), NOW);
    }
    assert_eq!(events(&index.subscribe(kind, &id, stream(1), NOW)), []);
    assert_eq!(events(&index.apply_pod("other", None, NOW)), one(Change::Created, "c@2"));
}

#[test]
fn an_object_with_an_unreadable_part_is_not_repeated() {
    let kind = ApiKind::Configuration;
    let timeout = |version: u32, timeout: &str| {
        object(kind, "c", version, json!({ "tracing": { "samplingRate": "1", "otel": { "timeout": timeout } } }))
    };
    let pods = || BTreeMap::from([("pod".to_owned(), pod_naming("pod", "c").unwrap())]);
    for is_edited_before_the_start in [true, false] {
        let mut index = unsynced();
        index.reset_pods(pods(), NOW);
        if is_edited_before_the_start {
            index.reset(kind, vec![timeout(2, "10")], NOW);
        } else {
            index.reset(kind, vec![timeout(1, "10s")], NOW);
            index.apply(kind, timeout(2, "10"), NOW);
        }
        // Another replica served the sidecar, which may have either form.
        assert_eq!(events(&index.subscribe(kind, &sidecar("a"), stream(1), NOW)), []);
        let mended = events(&index.apply(kind, timeout(3, "10s"), NOW));
        assert_eq!(mended, one(Change::Created, "c@3"));
    }
}

#[test]
fn old_versions_are_forgotten_with_what_sidecars_have() {
    let kind = ApiKind::HttpEndpoint;
    let mut index = synced();
    index.apply(kind, endpoint("e", 1, 1, Value::Null), NOW);
    index.list(kind, client(&sidecar("a")), Phase::Start, NOW);
    assert_eq!(index.old_versions(), 0);
    index.apply(kind, endpoint("e", 2, 2, Value::Null), NOW);
    assert!(index.old_versions() > 0, "the sidecar has the first version");
    index.forget_old_versions();
    assert_eq!(index.old_versions(), 0);
    let opening = index.subscribe(kind, &sidecar("a"), stream(1), NOW);
    assert_eq!(events(&opening), one(Change::Created, "e@2"), "as after a change of replicas");
}

#[test]
fn a_connected_sidecar_misses_nothing_when_old_versions_are_forgotten() {
    let kind = ApiKind::HttpEndpoint;
    let mut index = watching(kind, "a");
    index.apply(kind, endpoint("e", 1, 1, Value::Null), NOW);
    assert_eq!(events(&index.apply(kind, endpoint("e", 2, 1, Value::Null), NOW)), [], "only metadata changed");
    index.forget_old_versions();
    assert_eq!(index.old_versions(), 0);
    assert_eq!(events(&index.apply(kind, endpoint("e", 3, 2, Value::Null), NOW)), one(Change::Updated, "e@3"));
    assert_eq!(events(&index.delete(kind, "e", NOW)), one(Change::Deleted, "e@3"));
    index.forget_old_versions();
    assert_eq!(events(&index.apply(kind, endpoint("e", 4, 3, Value::Null), NOW)), one(Change::Created, "e@4"));
}

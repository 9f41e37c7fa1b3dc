//! Tests of single rules. `tests/integration/sim` tests them together.
#![allow(clippy::needless_pass_by_value, reason = "a test's values are written where they are used")]

mod reconnects;
mod secrets;

use std::time::Duration;

use identity::AppId;
use serde_json::{Value, json};

use super::*;
use crate::core::distribution::app_configuration;
use crate::core::distribution::ledger::RECENT;
use crate::core::distribution::object_version::Change;
use crate::core::distribution::sidecars::SidecarCopy;
use crate::core::encoding::object;

const NOW: Uptime = Duration::from_secs(100);
/// The changes made at `NOW` are no longer recent then.
const LATER: Uptime = NOW.saturating_add(RECENT);

fn stored(kind: ApiKind, json: &Value) -> Stored {
    let text = |key: &str| json["metadata"][key].as_str().unwrap_or_default().to_owned();
    Stored {
        key: ObjectKey { namespace: Namespace::parse("fuse").unwrap(), name: text("name") },
        uid: text("uid"),
        resource_version: text("resourceVersion"),
        reading: object::read(kind, &json.to_string()).into(),
    }
}

fn object(kind: ApiKind, name: &str, version: u32, spec: Value) -> Stored {
    let metadata = json!({ "name": name, "namespace": "fuse", "resourceVersion": version.to_string() });
    stored(kind, &json!({ "metadata": metadata, "spec": spec }))
}

fn component(name: &str, version: u32, scopes: &[&str]) -> Stored {
    let metadata = json!({ "name": name, "namespace": "fuse", "resourceVersion": version.to_string() });
    let spec = json!({ "type": "t", "version": version.to_string() });
    stored(ApiKind::Component, &json!({ "metadata": metadata, "scopes": scopes, "spec": spec }))
}

fn with_secret(kind: ApiKind, name: &str, version: u32, spec: u32, secret: &str) -> Stored {
    let pairs = json!([{ "name": "p", "secretKeyRef": { "name": secret, "key": "k" } }]);
    let spec = match kind {
        ApiKind::Component => {
            json!({ "type": "t", "version": spec.to_string(), "ignoreErrors": true, "metadata": pairs })
        }
        _ => json!({ "baseUrl": spec.to_string(), "headers": pairs }),
    };
    object(kind, name, version, spec)
}

fn endpoint(name: &str, version: u32, spec: u32, header: Value) -> Stored {
    let headers = if header.is_null() { json!([]) } else { json!([header]) };
    object(ApiKind::HttpEndpoint, name, version, json!({ "baseUrl": spec.to_string(), "headers": headers }))
}

fn configuration(name: &str, version: u32, spec: u32) -> Stored {
    object(ApiKind::Configuration, name, version, json!({ "tracing": { "samplingRate": spec.to_string() } }))
}

fn synced() -> Index {
    let synced = Synced { kinds: [true; ApiKind::ALL.len()], pods: true };
    Index::new(synced, ledger())
}

fn unsynced() -> Index {
    Index::new(Synced::default(), ledger())
}

fn ledger() -> Ledger {
    Ledger::new(Namespace::parse("fuse").unwrap(), Duration::ZERO, false)
}

fn client(id: &SidecarId) -> Client<'_> {
    Client { id, connection: 1 }
}

fn sidecar(app: &str) -> SidecarId {
    SidecarId { app_id: AppId::parse(app).unwrap(), address: None }
}

fn stream(number: u64) -> StreamId {
    StreamId { connection: number, number }
}

fn data(value: &str) -> SecretState {
    SecretState::Data(BTreeMap::from([("k".to_owned(), value.as_bytes().to_vec())]), value.into())
}

/// A pod of the app `a` that names this Configuration.
fn pod_naming(pod: &str, configuration: &str) -> Option<DaprPod> {
    let annotations = [("dapr.io/enabled", "true"), ("dapr.io/app-id", "a"), ("dapr.io/config", configuration)];
    app_configuration::dapr_pod(pod, &annotations.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
}

/// Events as (stream, change, name and version).
fn events(effects: &Effects) -> Vec<(u64, Change, String)> {
    let show = |(stream, event): &(StreamId, Event)| {
        let version = &event.version.object;
        (stream.number, event.change, format!("{}@{}", version.key.name, version.resource_version))
    };
    effects.events.iter().map(show).collect()
}

fn one(change: Change, what: &str) -> Vec<(u64, Change, String)> {
    vec![(1, change, what.to_owned())]
}

/// A synced index with one sidecar of `app` that has a stream of `kind`.
fn watching(kind: ApiKind, app: &str) -> Index {
    let mut index = synced();
    assert_eq!(events(&index.subscribe(kind, &sidecar(app), stream(1), NOW)), []);
    index
}

#[test]
fn every_row_of_the_event_table_holds() {
    let rows: [(&[&str], &[&str], Option<Change>); 5] = [
        (&["a"], &["a", "b"], Some(Change::Updated)),
        (&["b"], &[], Some(Change::Created)),
        (&["b"], &["a"], Some(Change::Created)),
        (&["a"], &["b"], Some(Change::Deleted)),
        (&["b"], &["c"], None),
    ];
    for (before, after, change) in rows {
        let mut index = watching(ApiKind::Component, "a");
        let created = events(&index.apply(ApiKind::Component, component("x", 1, before), NOW));
        assert_eq!(created, if before.contains(&"a") { one(Change::Created, "x@1") } else { vec![] });
        let modified = events(&index.apply(ApiKind::Component, component("x", 2, after), NOW));
        let version = if change == Some(Change::Deleted) { "x@1" } else { "x@2" };
        assert_eq!(modified, change.map(|change| one(change, version)).unwrap_or_default(), "{before:?} to {after:?}");
        let deleted = events(&index.delete(ApiKind::Component, "x", NOW));
        let sees = after.is_empty() || after.contains(&"a");
        assert_eq!(deleted, if sees { one(Change::Deleted, "x@2") } else { vec![] });
    }
}

#[test]
fn the_first_list_is_no_news_and_a_relist_is_a_difference() {
    let mut index = unsynced();
    index.subscribe(ApiKind::Component, &sidecar("a"), stream(1), NOW);
    let first = index.reset(ApiKind::Component, vec![component("x", 1, &[]), component("y", 1, &[])], NOW);
    assert_eq!(events(&first), []);
    let again = index.reset(ApiKind::Component, vec![component("y", 2, &[]), component("z", 1, &[])], NOW);
    let expected = [(Change::Deleted, "x@1"), (Change::Updated, "y@2"), (Change::Created, "z@1")];
    assert_eq!(events(&again), expected.map(|(change, what)| (1, change, what.to_owned())));
}

#[test]
fn a_replayed_version_and_a_change_of_metadata_cause_no_event() {
    let mut index = watching(ApiKind::Component, "a");
    index.apply(ApiKind::Component, component("x", 1, &[]), NOW);
    assert_eq!(events(&index.apply(ApiKind::Component, component("x", 1, &[]), NOW)), []);
    let labelled = json!({
        "metadata": { "name": "x", "namespace": "fuse", "resourceVersion": "2", "labels": { "a": "b" } },
        "spec": { "type": "t", "version": "1" },
    });
    assert_eq!(events(&index.apply(ApiKind::Component, stored(ApiKind::Component, &labelled), NOW)), []);
    let unversioned = || object(ApiKind::Component, "x", 1, json!({ "type": "t", "version": "1" }));
    let unversioned = || Stored { resource_version: String::new(), ..unversioned() };
    let without = |mut stored: Stored| {
        stored.reading.object.as_mut().unwrap().resource_version.clear();
        stored
    };
    for _again in 0..2 {
        let effects = index.apply(ApiKind::Component, without(unversioned()), NOW);
        assert_eq!(events(&effects), one(Change::Updated, "x@"));
    }
}

#[test]
fn an_edit_that_cannot_be_read_takes_nothing_away_and_is_reported() {
    let mut index = watching(ApiKind::Configuration, "a");
    index.configured(&sidecar("a"), "c", None, NOW);
    index.apply(ApiKind::Configuration, configuration("c", 1, 1), NOW);
    let bad = object(
        ApiKind::Configuration,
        "c",
        2,
        json!({ "tracing": { "samplingRate": "2", "otel": { "timeout": "10" } } }),
    );
    let effects = index.apply(ApiKind::Configuration, bad.clone(), NOW);
    assert_eq!(events(&effects), []);
    assert_eq!(effects.reports.len(), 1);
    assert_eq!(events(&index.reset(ApiKind::Configuration, vec![bad.clone()], NOW)), []);
    let Found::Version(version) = index.get(ApiKind::Configuration, "c", &sidecar("a").app_id) else {
        panic!("the last good one is served")
    };
    assert_eq!(version.object.resource_version, "1");
    assert_eq!(index.unreadable(ApiKind::Configuration), 1);
    let mended = index.apply(ApiKind::Configuration, configuration("c", 3, 3), NOW);
    assert_eq!(events(&mended), one(Change::Updated, "c@3"));
    assert_eq!(mended.reports[0].problem, None);

    let mut fresh = synced();
    fresh.apply(ApiKind::Configuration, bad, NOW);
    let Found::Version(version) = fresh.get(ApiKind::Configuration, "c", &sidecar("a").app_id) else {
        panic!("what can be read is served")
    };
    assert!(!String::from_utf8_lossy(&version.json).contains("timeout"));
}

/// A pod in the host's network has the same address as the pod that it replaces.
#[test]
fn a_sidecar_does_not_inherit_the_configuration_of_the_one_before() {
    let (mut index, id) = (synced(), sidecar("a"));
    index.apply(ApiKind::Configuration, configuration("c", 1, 1), NOW);
    let Found::Version(given) = index.get(ApiKind::Configuration, "c", &sidecar("a").app_id) else {
        panic!("it can be read")
    };
    index.configured(&id, "c", Some(&given), NOW);
    index.list(ApiKind::HttpEndpoint, client(&id), Phase::Start, NOW);
    assert_eq!(events(&index.subscribe(ApiKind::Configuration, &id, stream(1), NOW)), []);
    let changed = index.apply(ApiKind::Configuration, configuration("c", 2, 2), NOW);
    assert_eq!(events(&changed), one(Change::Updated, "c@2"));
    index.unsubscribe(ApiKind::Configuration, &id, stream(1), NOW);

    // The next sidecar starts without a Configuration.
    index.list(ApiKind::HttpEndpoint, client(&id), Phase::Start, NOW);
    assert_eq!(events(&index.subscribe(ApiKind::Configuration, &id, stream(2), NOW)), []);
    assert_eq!(events(&index.apply(ApiKind::Configuration, configuration("c", 3, 3), NOW)), []);
}

#[test]
fn pods_that_come_to_agree_assign_a_configuration_as_an_event() {
    let mut index = watching(ApiKind::Configuration, "a");
    index.apply(ApiKind::Configuration, configuration("c", 1, 1), NOW);
    index.apply_pod("old", pod_naming("old", ""), NOW);
    assert_eq!(events(&index.apply_pod("new", pod_naming("new", "c"), NOW)), [], "the old pod runs without");
    assert_eq!(events(&index.apply(ApiKind::Configuration, configuration("c", 2, 2), NOW)), []);
    assert_eq!(events(&index.apply_pod("old", None, NOW)), one(Change::Created, "c@2"));
}

/// A sidecar that was connected before the operator restarted never lists these kinds again.
#[test]
fn an_object_that_was_never_for_a_sidecar_is_forgotten_with_its_deletion() {
    let kind = ApiKind::HttpEndpoint;
    let mut index = watching(kind, "a");
    let copy = |index: &Index| index.sidecars().get(&sidecar("a")).unwrap().copy_of(kind, "x");
    let metadata = json!({ "name": "x", "namespace": "fuse", "resourceVersion": "1" });
    let of_another = json!({ "metadata": metadata, "scopes": ["b"], "spec": { "baseUrl": "u" } });
    index.apply(kind, stored(kind, &of_another), NOW);
    index.forget_deleted(NOW);
    assert_eq!(copy(&index), SidecarCopy::Absent);
    index.delete(kind, "x", NOW);
    index.forget_deleted(NOW);
    assert_eq!(copy(&index), SidecarCopy::Unknown, "nothing is remembered");
    assert_eq!(events(&index.apply(kind, endpoint("x", 2, 1, Value::Null), NOW)), one(Change::Created, "x@2"));
}

#[test]
fn an_unresolved_object_that_another_replica_may_have_sent_is_forgotten_with_its_deletion() {
    let (mut index, kind) = (synced(), ApiKind::Component);
    let lacks = |index: &Index| index.sidecars().get(&sidecar("a")).unwrap().lacks_unannounced(kind, "x");
    index.apply(kind, with_secret(kind, "x", 1, 1, "s"), NOW);
    index.subscribe(kind, &sidecar("a"), stream(1), NOW);
    index.forget_deleted(NOW);
    assert!(!lacks(&index));
    index.delete(kind, "x", NOW);
    index.forget_deleted(NOW);
    assert!(lacks(&index));
}

#[test]
fn an_index_without_objects_is_empty_once_its_deletions_are_old() {
    let mut index = watching(ApiKind::Component, "a");
    index.apply(ApiKind::Component, with_secret(ApiKind::Component, "x", 1, 1, "s"), NOW);
    index.delete(ApiKind::Component, "x", NOW);
    index.unsubscribe(ApiKind::Component, &sidecar("a"), stream(1), NOW);
    index.forget_idle_sidecars(NOW);
    assert!(!index.is_empty());
    index.forget_idle_sidecars(NOW + Duration::from_secs(301));
    assert!(!index.is_empty());
    index.forget_deleted(LATER + Duration::from_secs(1));
    assert!(index.is_empty());
    assert!(!index.refers_to_secret("s"));
}

//! Every flag, variable, value, metric and alert that a release offered still exists.
//!
//! A file in `released` lists what its release added. It never changes: a new release gets a new file.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::{files, flags, root};

/// The releases by commit, with the length of their lists.
const RELEASES: [(&str, usize); 6] =
    [("7331faef", 461), ("f76a02a5", 209), ("15f06633", 76), ("e7fe1923", 79), ("76402e02", 55), ("d72941c6", 14)];
const SERVICES: [&str; 5] = ["operator", "sentry", "placement", "injector", "scheduler"];
/// Metrics of shared crates, without their prefix: the service that offers one, and one whose tests name it.
const SHARED: [(&str, &str, &str); 4] = [
    ("connections", "scheduler", "placement"),
    ("connections_refused_total", "scheduler", "placement"),
    ("unfinished_requests_refused_total", "scheduler", "placement"),
    ("kubernetes_events_unsent_total", "operator", "injector"),
];

fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).expect("a file of the repository")
}

/// Asserts that everything of a kind in the lists exists.
fn assert_kept(kind: &str, exists: impl Fn(&str) -> bool) {
    let mut released = Vec::new();
    for (commit, length) in RELEASES {
        let list = read(&format!("checks/repository/tests/repository/released/{commit}.txt"));
        assert_eq!(list.lines().count(), length, "the list of {commit} has changed");
        released.extend(list.lines().filter_map(|line| Some(line.strip_prefix(kind)?.trim().to_owned())));
    }
    assert!(!released.is_empty(), "no release has a {kind}");
    released.retain(|name| !exists(name));
    assert!(released.is_empty(), "a release offered each {kind} of {released:#?}");
}

#[test]
fn flags_and_their_variables_stay() {
    let mut existing = BTreeSet::new();
    for service in flags::services() {
        existing.extend(service.get_arguments().filter_map(|arg| {
            Some(format!("{} --{} {}", service.get_name(), arg.get_long()?, arg.get_env()?.display()))
        }));
    }
    assert_kept("flag", |flag| existing.contains(flag));
}

#[test]
fn the_services_still_read_the_other_variables() {
    let sources = SERVICES.into_iter().chain(["crates/raft", "crates/runtime"]);
    let sources = sources.flat_map(|folder| files(&root().join(folder).join("src"), &["rs"]));
    // `explain` writes the variables that the injector reads.
    let sources = sources.filter(|(file, _)| !file.iter().any(|part| part == "explain" || part == "tests.rs"));
    let code: Vec<String> = sources.map(|(_, text)| text).collect();
    let code: String = code.iter().filter_map(|text| text.split("#[cfg(test)]\nmod tests {").next()).collect();
    assert_kept("variable", |name| code.contains(&format!("\"{name}\"")));
}

#[test]
fn values_stay() {
    let index: Value = serde_json::from_str(&read("charts/dapr/files/values-index.json")).expect("JSON");
    assert_kept("value", |path| index["known"].pointer(&format!("/{}", path.replace('.', "/"))).is_some());
}

#[test]
fn alerts_stay() {
    let alerts = read("charts/dapr/files/alerts.yaml") + &read("charts/dapr/files/app-alerts.yaml");
    assert_kept("alert", |name| alerts.contains(&format!("- alert: {name}\n")));
}

/// Most families have no name in the output before their first event. The tests of the services cause one, and expect
/// the name.
#[test]
fn metrics_stay() {
    let mut registry = runtime::metrics::registry(&runtime::health::Health::new());
    scheduler::metrics::Metrics::register(&mut registry);
    let tests = SERVICES.into_iter().flat_map(|service| files(&root().join(service).join("tests"), &["rs", "txt"]));
    let mut texts: Vec<String> = tests.map(|(_, text)| text).collect();
    texts.push(runtime::metrics::exposition(&registry).expect("writing to a string cannot fail"));
    let words = texts.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
    let mut existing: BTreeSet<String> = words.map(|word| word.trim_end_matches("_bucket").to_owned()).collect();
    for (name, service, tested) in SHARED {
        let has_prefix = read(&format!("{service}/src/lib.rs")).contains(&format!("\"dapr_{service}\""));
        if has_prefix && existing.contains(&format!("dapr_{tested}_{name}")) {
            existing.insert(format!("dapr_{service}_{name}"));
        }
    }
    assert_kept("metric", |name| existing.contains(name));
}

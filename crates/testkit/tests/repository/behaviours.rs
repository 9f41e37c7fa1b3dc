//! The lists of behaviours, `behaviours.md` beside the tests of a service: each behaviour is shown by tests that exist.
//!
//! A list names a test as `path::function` from the workspace's root, or a case that the injector's golden test runs as
//! `path.json::name`.

use std::fs;
use std::path::Path;

use crate::root;

const LISTS: [&str; 4] = [
    "crds/tests/behaviours.md",
    "injector/tests/behaviours.md",
    "operator/tests/behaviours.md",
    "scheduler/tests/behaviours.md",
];

/// A line of a table: a behaviour and the tests that show it.
struct Row<'a> {
    behaviour: &'a str,
    tests: Vec<&'a str>,
}

fn rows(text: &str) -> Vec<Row<'_>> {
    let lines = text.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix('|')?.rsplit_once(" |"));
    lines
        .filter(|(behaviour, _)| *behaviour != "behaviour")
        .map(|(behaviour, tests)| Row {
            behaviour,
            tests: tests.split('`').map(str::trim).filter(|test| !test.is_empty()).collect(),
        })
        .collect()
}

/// Errors in the rows of a list.
fn faults(text: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for Row { behaviour, tests } in rows(text) {
        if tests.is_empty() {
            faults.push(format!("{behaviour}: no test shows it"));
        }
        faults
            .extend(tests.into_iter().filter(|test| !exists(test)).map(|test| format!("{behaviour}: no test {test}")));
    }
    faults
}

fn exists(test: &str) -> bool {
    let Some((path, name)) = test.split_once("::") else { return false };
    let Ok(source) = fs::read_to_string(root().join(path)) else { return false };
    if Path::new(path).extension().is_some_and(|extension| extension == "json") {
        let name = name.replace('\\', r"\\").replace('"', r#"\""#);
        return source.contains(&format!("\"name\": \"{name}\","));
    }
    if let Some((list, _)) = source.split_once("\ne2e::tests! {").and_then(|(_, rest)| rest.split_once("\n}")) {
        return list.split([' ', '[', ']', ',']).any(|listed| listed == name);
    }
    let head = format!("fn {name}(");
    let lines: Vec<&str> = source.lines().map(str::trim).collect();
    let Some(place) = lines.iter().position(|line| line.trim_start_matches("async ").starts_with(&head)) else {
        return false;
    };
    let attributes = lines[..place].iter().rev().take_while(|line| line.starts_with(['#', '/']));
    attributes.into_iter().any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

#[test]
fn every_behaviour_is_shown_by_tests_that_exist() {
    for list in LISTS {
        let text = fs::read_to_string(root().join(list)).expect("a list");
        assert!(rows(&text).len() > 40, "{list} was not understood");
        let faults = faults(&text);
        assert!(faults.is_empty(), "{list}:\n{}", faults.join("\n"));
    }
}

#[test]
fn a_row_without_test_or_with_one_that_does_not_exist_is_noticed() {
    const HERE: &str = "crates/testkit/tests/repository/behaviours.rs";
    const CASES: &str = "injector/tests/golden/cases.json";
    let text = format!(
        "| behaviour | shown by |\n|---|---|\n| bare | |\n| shown | `{HERE}::every_behaviour_is_shown_by_tests_that_exist` |\n\
         | helper | `{HERE}::exists` |\n| gone | `{HERE}::no_such_test` |\n| lost | `operator/tests/none.rs::x` |\n\
         | recorded | `{CASES}::app-port: \"eighty\"` |\n| unrecorded | `{CASES}::app-port` |\n"
    );
    let noticed = faults(&text);
    let behaviours: Vec<&str> = noticed.iter().filter_map(|fault| fault.split(':').next()).collect();
    assert_eq!(behaviours, ["bare", "helper", "gone", "lost", "unrecorded"]);
}

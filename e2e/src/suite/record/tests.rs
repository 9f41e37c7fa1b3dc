//! Sequences of calls that share a record.

use tempfile::TempDir;

use super::super::inputs::{Inputs, Relevance};
use super::super::needs::Lane;
use super::super::snapshot::Snapshot;
use super::*;

const ALL: [&str; 3] = ["a::one", "a::three", "a::two"];
const RESUME: Earlier = Earlier::Resume(Relevance::Input);
const STRICT: Earlier = Earlier::Resume(Relevance::Indirect);

/// Code with these files. The subject of each test is the file with its name, and no test reads `page`.
fn code(files: &[&str]) -> Code {
    let inputs = |test: &str| {
        let own = Inputs::default().then(Relevance::Input, [test]);
        (test.to_owned(), own.then(Relevance::Indirect, ALL).then(Relevance::Irrelevant, ["page"]))
    };
    let snapshot = Snapshot(files.iter().map(|file| ((*file).to_owned(), 0)).collect());
    Code { settings: Some(1), snapshot, read_at: None, inputs: ALL.map(inputs).into() }
}

fn candidates(tests: &[&str], lane: Lane) -> Vec<Candidate> {
    tests.iter().map(|test| Candidate { name: (*test).to_owned(), lane }).collect()
}

/// Returns the record of a call, and the tests that it has to run.
fn call(folder: &TempDir, code: &Code, earlier: Earlier, tests: &[&str]) -> (RunRecord, Vec<String>) {
    let mut record = RunRecord::begin("compat", code, earlier, &Cache::at(folder.path().into())).unwrap();
    let due = record.select(&candidates(tests, Lane::Timed)).unwrap();
    (record, due.into_iter().collect())
}

/// Makes a call in which every test that is due passes in two minutes, and returns these tests.
fn pass(folder: &TempDir, files: &[&str], earlier: Earlier) -> Vec<String> {
    let (record, due) = call(folder, &code(files), earlier, &ALL);
    for test in &due {
        record.add(test, true, Duration::from_mins(2)).unwrap();
    }
    assert!(record.end());
    due
}

fn read(folder: &TempDir, file: &str) -> String {
    fs::read_to_string(folder.path().join(file)).unwrap()
}

#[track_caller]
fn assert_table_has(folder: &TempDir, parts: &[&str]) {
    let text = read(folder, "last-compat.txt");
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

#[test]
fn the_file_names_every_test_before_the_end_and_a_failed_set_up_fails_the_run() {
    let folder = tempfile::tempdir().unwrap();
    let (record, _) = call(&folder, &code(&[]), Earlier::Forget, &["a::one", "a::two"]);
    assert!(!record.end(), "nothing has run");
    record.add("a::one", true, Duration::from_secs(61)).unwrap();
    let text = read(&folder, "last-compat.txt");
    let (head, rows) = text.split_once('\n').unwrap();
    assert!(head.starts_with("commit ") && head.contains(": 1 passed, 0 failed, 1 not run;"), "{head}");
    assert_eq!(rows, "passed    61 s  a::one\nnot run         a::two\n");
    assert!(record.end());
    record.add_obstacle("a::two", Verdict::SetUpFailed).unwrap();
    assert!(!record.end());
}

#[test]
fn calls_add_up_and_a_second_attempt_is_named_and_keeps_the_log_of_the_first() {
    let (folder, code) = (tempfile::tempdir().unwrap(), code(&[]));
    let (first, _) = call(&folder, &code, Earlier::Forget, &ALL);
    first.add("a::one", true, Duration::ZERO).unwrap();
    first.add("a::two", false, Duration::ZERO).unwrap();
    fs::write(first.folder_of("a::two").unwrap().join("test.log"), "because").unwrap();
    let (interrupted, due) = call(&folder, &code, RESUME, &ALL);
    assert_eq!(due, ["a::three", "a::two"]);
    interrupted.folder_of("a::two").unwrap();
    let (shard, _) = call(&folder, &code, Earlier::Keep, &["a::three"]);
    shard.add("a::three", true, Duration::ZERO).unwrap();
    assert!(shard.end(), "the failed test is not one of this call");
    assert_eq!(pass(&folder, &["page"], RESUME), ["a::two"]);
    assert_table_has(
        &folder,
        &["3 passed, 0 failed, 0 not run", "4 calls, 1 passed only after", "a::two (only at attempt 2)"],
    );
    assert_eq!(read(&folder, "last-compat/a/two.failure-1/test.log"), "because");
}

#[test]
fn a_test_that_passes_after_a_fix_needed_no_second_attempt() {
    let folder = tempfile::tempdir().unwrap();
    call(&folder, &code(&[]), Earlier::Forget, &ALL).0.add("a::one", false, Duration::ZERO).unwrap();
    assert_eq!(pass(&folder, &["a::one"], RESUME), ALL);
    assert_table_has(&folder, &["0 passed only after a failure"]);
}

#[test]
fn a_call_with_other_settings_loses_no_result() {
    for settings in [Some(2), None] {
        let folder = tempfile::tempdir().unwrap();
        call(&folder, &code(&[]), Earlier::Forget, &ALL).0.add("a::one", true, Duration::ZERO).unwrap();
        assert_eq!(call(&folder, &Code { settings, ..code(&[]) }, RESUME, &ALL).1, ALL);
        assert_eq!(call(&folder, &code(&[]), RESUME, &ALL).1, ["a::three", "a::two"]);
    }
}

#[test]
fn a_passed_test_runs_again_on_other_inputs_and_without_resume() {
    for (file, earlier) in [("unknown", RESUME), ("page", Earlier::Keep), ("page", Earlier::Forget)] {
        let folder = tempfile::tempdir().unwrap();
        pass(&folder, &[], Earlier::Forget);
        assert_eq!(call(&folder, &code(&[file]), earlier, &ALL).1, ALL);
        assert_table_has(&folder, &[if earlier == Earlier::Keep { ": 3 passed" } else { ": 0 passed" }]);
    }
}

#[test]
fn tests_of_other_subjects_have_passed_on_earlier_code_until_a_strict_call() {
    let folder = tempfile::tempdir().unwrap();
    pass(&folder, &[], Earlier::Forget);
    assert!(pass(&folder, &["page"], STRICT).is_empty());
    assert_eq!(pass(&folder, &["a::one"], RESUME), ["a::one"]);
    assert!(pass(&folder, &["a::one"], RESUME).is_empty());
    assert_table_has(&folder, &["1 passed, 0 failed, 0 not run, 2 passed on earlier code", "a::two (on earlier code)"]);
    assert_eq!(pass(&folder, &["a::one"], STRICT), ["a::three", "a::two"]);
    assert_table_has(&folder, &["3 passed, 0 failed, 0 not run;"]);
}

#[test]
fn a_result_is_outdated_while_its_inputs_differ_and_is_dropped_with_its_test() {
    let folder = tempfile::tempdir().unwrap();
    pass(&folder, &[], Earlier::Forget);
    let mut other = code(&["a::one"]);
    other.inputs.remove("a::three");
    call(&folder, &other, Earlier::Keep, &["a::one"]);
    assert_table_has(&folder, &["0 passed, 0 failed, 2 not run", "a::two (it passed before a::one changed)"]);
    assert_eq!(pass(&folder, &[], STRICT), ["a::three"]);
}

#[test]
fn a_result_does_not_hold_for_a_file_that_was_written_during_the_run() {
    for (read_at, is_due) in [(SystemTime::now(), false), (SystemTime::UNIX_EPOCH, true)] {
        let (folder, code) = (tempfile::tempdir().unwrap(), Code { read_at: Some(read_at), ..code(&["Cargo.toml"]) });
        call(&folder, &code, Earlier::Forget, &ALL).0.add("a::one", true, Duration::ZERO).unwrap();
        assert_eq!(call(&folder, &code, RESUME, &ALL).1.contains(&"a::one".into()), is_due);
    }
}

#[test]
fn the_selection_names_reasons_and_minutes_and_leaves_the_record_alone() {
    let folder = tempfile::tempdir().unwrap();
    pass(&folder, &[], Earlier::Forget);
    let before = read(&folder, "last-compat/record.json");
    let list = |files: &[&str], lane| {
        let mut table = look_up("compat", &code(files), &Cache::at(folder.path().into()));
        Affected::among(&candidates(&ALL, lane), &mut table, Relevance::Input).to_string()
    };
    assert_eq!(
        list(&["a::one", "page"], Lane::SharedCluster),
        "Because a::one changed:\n   120 s  a::one\nTests to run: 1, in about 2 min without builds. Left out: 0 with \
         unchanged inputs, and 2 whose subjects are unchanged, which RESUME=strict would run."
    );
    let all = list(&["v", "w", "x", "y", "z"], Lane::Timed);
    assert!(all.starts_with("Because v, w, x and 2 more changed:") && all.contains("3, in about 6 min"), "{all}");
    assert_eq!(read(&folder, "last-compat/record.json"), before);
}

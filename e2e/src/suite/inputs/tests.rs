//! The rules, applied to the files of this repository.

use super::super::needs::{Needs, OWN_NAMESPACE, PROCESSES};
use super::super::program::Program;
use super::Relevance::{Indirect, Input, Irrelevant};
use super::*;

fn sources() -> Sources {
    let folders = ["cli", "crates", "e2e", "injector"].map(|folder| testkit::files(&workspace().join(folder), "rs"));
    let names = folders.iter().flatten().map(|file| file.strip_prefix(workspace()).unwrap().display().to_string());
    Sources::read(&Snapshot(names.map(|name| (name, 0)).collect())).unwrap()
}

fn inputs(module: &'static str, needs: Needs) -> Inputs {
    sources().of(&Test { module, function: "", needs, run: || Ok(()) })
}

#[track_caller]
fn check(inputs: &Inputs, expected: &[(&str, Relevance)]) {
    for (file, relevance) in expected {
        assert_eq!(inputs.relevance(file), *relevance, "{file}");
    }
}

#[test]
fn a_test_depends_on_its_subjects_the_harness_and_whatever_is_unknown() {
    let expected = [
        ("scheduler/src/lib.rs", Input),
        ("crates/raft/src/lib.rs", Input),
        ("crates/no-histogram/src/lib.rs", Input),
        ("e2e/cluster/src/up.rs", Input),
        ("e2e/samples/shop/main.go", Input),
        ("charts/dapr/values.yaml", Input),
        ("Cargo.lock", Input),
        ("new/file", Input),
        ("injector/src/lib.rs", Indirect),
        ("injector/tests/golden/cases.json", Indirect),
        ("crates/webhook-server/src/lib.rs", Indirect),
        ("cli/src/main.rs", Indirect),
        ("scheduler/tests/integration/kv.rs", Irrelevant),
        ("checks/upstream/src/lib.rs", Irrelevant),
        (".github/workflows/test.yml", Irrelevant),
    ];
    check(&inputs("suite::jobs::compat_backup", OWN_NAMESPACE.about(&[Subject::Scheduler])), &expected);
    check(&inputs("suite::jobs::compat_backup", OWN_NAMESPACE), &[("injector/src/lib.rs", Input)]);
}

#[test]
fn a_test_depends_on_its_file_on_what_that_imports_and_on_their_data() {
    let expected = [
        ("e2e/tests/installation/compat_gitops.rs", Input),
        ("e2e/tests/installation/compat_gitops/umbrella.rs", Input),
        ("e2e/tests/plugin/compat_check.rs", Input),
        ("e2e/tests/installation/new.yaml", Input),
        ("e2e/tests/main.rs", Indirect),
        ("e2e/tests/installation.rs", Indirect),
        ("e2e/tests/installation/compat_rights.rs", Irrelevant),
        ("e2e/tests/plugin/compat_stat.rs", Irrelevant),
        ("e2e/tests/resources/mistakes/wrong.yaml", Irrelevant),
    ];
    check(&inputs("suite::installation::compat_gitops", PROCESSES), &expected);
    let simulation = PROCESSES.with(&[Program::Simulations]).about(&[Subject::Placement]);
    let expected = [("placement/tests/sim/main.rs", Input), ("sentry/tests/integration/main.rs", Irrelevant)];
    check(&inputs("suite::harness::compat_crates", simulation), &expected);
}

#[test]
fn a_test_depends_on_the_code_blocks_of_declared_pages_and_on_pages_that_it_names() {
    let expected = [
        ("README.md (code blocks)", Input),
        ("docs/compatibility/upstream-tests.md", Input),
        ("README.md", Irrelevant),
        ("docs/install.md (code blocks)", Irrelevant),
    ];
    check(&inputs("suite::compatibility::compat_upstream_suites", PROCESSES.reading(&["README.md"])), &expected);
}

#[test]
fn unit_tests_depend_on_what_they_link_on_pages_that_they_name_and_on_all_data() {
    let sources = sources();
    let expected = [
        ("injector/tests/integration/golden.rs", Input),
        ("crates/schedule/src/lib.rs", Input),
        ("crates/testkit/src/lib.rs", Input),
        ("release/commit/build.rs", Input),
        ("e2e/src/suite/unit.rs", Input),
        ("e2e/acceptance/values.yaml", Input),
        ("docs/injector.md", Input),
        ("docs/tests.md", Irrelevant),
        ("crates/raft/src/lib.rs", Irrelevant),
        ("crates/rules/tests/integration/facts.rs", Irrelevant),
    ];
    check(&sources.of_unit_tests("injector"), &expected);
    check(&sources.of_unit_tests("cli"), &[("docs/glossary.md", Input)]);
    check(&sources.of_unit_tests("checks/chart"), &[("sentry/src/metrics.rs", Input), ("CHANGELOG.md", Input)]);
}

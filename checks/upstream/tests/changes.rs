//! A copy of the followed release gets one change of each kind.

use std::fs;
use std::process::Command;

use programs::upstream::V1_19;

/// For each section: a file, a text in it, its replacement, and what is then listed.
const CHANGES: [[&str; 4]; 8] = [
    [
        "dapr/proto/scheduler/v1/scheduler.proto",
        "message Job {",
        "message Job { int32 rank = 9;",
        "scheduler Job.rank = 9",
    ],
    ["charts/dapr/crds/components.yaml", " initTimeout:", " startTimeout:", "Component v1alpha1 spec.startTimeout"],
    ["pkg/injector/patcher/sidecar.go", "dapr.io/log-as-json", "dapr.io/log-format", "dapr.io/log-format"],
    ["cmd/sentry/options/options.go", "\"trust-domain\"", "\"realm\"", "sentry --realm"],
    ["charts/dapr/charts/dapr_sentry/values.yaml", "logLevel:", "verbosity:", "dapr_sentry.verbosity"],
    ["cmd/daprd/options/options.go", "\"app-port\"", "\"app-socket\"", "daprd --app-socket"],
    [
        "pkg/diagnostics/resiliency_monitoring.go",
        "resiliency/cb_state",
        "resiliency/breaker",
        "dapr_resiliency_cb_state",
    ],
    [
        "pkg/runtime/components.go",
        "All outstanding components",
        "Components",
        "\"All outstanding components processed\"",
    ],
];

#[test]
fn each_change_is_listed_and_nothing_else() {
    let (copy, mut cp) = (tempfile::tempdir().unwrap(), Command::new("cp"));
    cp.args(["-r", "--no-preserve=mode", "charts", "cmd", "dapr", "pkg"]).arg(copy.path());
    assert!(cp.current_dir(V1_19.sources().unwrap()).status().unwrap().success());
    for [file, old, new, _] in CHANGES {
        let file = copy.path().join(file);
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
    }
    let listed = upstream::compare(copy.path()).unwrap().map(|(_, found)| Vec::from_iter(found.unwrap()));
    assert_eq!(listed, CHANGES.map(|[.., expected]| [expected]));
}

#[test]
fn code_that_has_moved_is_not_taken_for_code_without_news() {
    let empty = tempfile::tempdir().unwrap();
    fs::create_dir_all(empty.path().join("dapr/proto")).unwrap();
    assert!(upstream::compare(empty.path()).unwrap().iter().all(|(_, found)| found.is_err()));
}

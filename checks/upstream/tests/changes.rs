//! A copy of a release gets one change of each kind.

use std::fs;
use std::process::Command;

use programs::upstream::V1_19;

/// For each section before the release notes: a file, a text in it, its replacement, and what is then listed.
const CHANGES: [[&str; 4]; 10] = [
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
    ["go.mod", "grpc v1.83.2", "grpc v1.84.0", "google.golang.org/grpc v1.83.2 is now v1.84.0"],
    [
        "charts/dapr/charts/dapr_rbac/templates/scheduler.yaml",
        "[\"pods\"]",
        "[\"nodes\"]",
        "charts/dapr/charts/dapr_rbac/templates/scheduler.yaml\n@@ -68,3 +68,3 @@\n   - apiGroups: [\"\"]\n\
         -    resources: [\"pods\"]\n+    resources: [\"nodes\"]\n     verbs: [\"get\", \"list\", \"watch\"]\n",
    ],
];

#[test]
fn each_change_is_listed_and_nothing_else() {
    let (copy, mut cp) = (tempfile::tempdir().unwrap(), Command::new("cp"));
    cp.args(["-r", "--no-preserve=mode", "charts", "cmd", "dapr", "go.mod", "pkg"]).arg(copy.path());
    let baseline = V1_19.sources().unwrap();
    assert!(cp.current_dir(&baseline).status().unwrap().success());
    for [file, old, new, _] in CHANGES {
        let file = copy.path().join(file);
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
    }
    let sections = upstream::compare(copy.path(), &baseline, &[]).unwrap().into_iter().take(CHANGES.len());
    let listed: Vec<_> = sections.map(|(_, found)| Vec::from_iter(found.unwrap())).collect();
    assert_eq!(listed, CHANGES.map(|[.., expected]| [expected]));
}

#[test]
fn the_notes_of_newer_releases_are_listed_with_their_headings_about_security() {
    let copy = tempfile::tempdir().unwrap();
    for folder in ["dapr/proto", "docs/release_notes"] {
        fs::create_dir_all(copy.path().join(folder)).unwrap();
    }
    for release in ["1.16.30", "1.18.9", "1.18.10", "1.19.3", "1.20.0-rc.1", "1.20.0"] {
        let text = format!("# Dapr\nA security fix.\n## A leak\n## Security: a hole\n### CVE-{release}\n");
        fs::write(copy.path().join(format!("docs/release_notes/v{release}.md")), text).unwrap();
    }
    let [.., notes, headings] = upstream::compare(copy.path(), copy.path(), &[[1, 18, 9], [1, 19, 3]]).unwrap();
    assert_eq!(Vec::from_iter(notes.1.unwrap()), ["docs/release_notes/v1.18.10.md", "docs/release_notes/v1.20.0.md"]);
    assert_eq!(
        Vec::from_iter(headings.1.unwrap()),
        ["CVE-1.18.10 (1.18.10)", "CVE-1.20.0 (1.20.0)", "Security: a hole (1.18.10, 1.20.0)"]
    );
}

#[test]
fn code_that_has_moved_is_not_taken_for_code_without_news() {
    let empty = tempfile::tempdir().unwrap();
    fs::create_dir_all(empty.path().join("dapr/proto")).unwrap();
    let sections = upstream::compare(empty.path(), &V1_19.sources().unwrap(), &[]).unwrap();
    assert!(sections.iter().all(|(_, found)| found.is_err()));
}

//! `injector explain`, run on the manifests in `tests/explain/`.

use clap::{CommandFactory, Parser};
use injector::explain::{Explain, ExplainError, Report};

fn file(name: &str) -> String {
    format!("{}/tests/explain/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn explain(arguments: &[&str]) -> Result<Report, ExplainError> {
    Explain::try_parse_from(std::iter::once(&"explain").chain(arguments)).unwrap().report()
}

/// The explanations in the report, without the manifests.
fn comments(report: &Report) -> Vec<String> {
    report.to_string().lines().filter_map(|line| line.strip_prefix("# ")).map(str::to_owned).collect()
}

#[test]
fn the_report_shows_the_answer_of_the_webhook() {
    let report = explain(&["-f", &file("shop.yaml")]).unwrap();
    assert!(report.is_fine, "{report}");
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/explain/shop.report.yaml", &report.to_string());
}

#[test]
fn the_report_names_the_fault_of_each_workload() {
    let report = explain(&["-f", &file("trouble.yaml")]).unwrap();
    assert!(!report.is_fine, "{report}");
    let comments = comments(&report);
    for (at, wanted) in [
        "Deployment default/misplaced: gets no sidecar",
        "- dapr.io/enabled: is set on the Deployment, not on its pods (/spec/template/metadata): no sidecar is injected",
        "- dapr.io/app-id: is set on the Deployment, not on its pods (/spec/template/metadata): it is ignored",
        "CronJob default/nameless: its pods are refused: value for the dapr.io/app-id annotation is empty",
        "Pod default/printer: gets a sidecar",
        "- dapr.io/sidecar-listen-addresses: \"0.0.0.0:3500\" is not an address without a port",
        "- dapr.io/volume-mounts: \"slips:/tmp/slips:rw\" is not volume:/path: it is ignored",
        "/daprd --dapr-http-port 3500 ",
    ]
    .into_iter()
    .enumerate()
    {
        assert!(comments[at].starts_with(wanted), "{wanted}\n{comments:#?}");
    }
}

#[test]
fn the_sidecar_can_mount_the_claims_of_a_stateful_set() {
    let comments = comments(&explain(&["-f", &file("claims.yaml")]).unwrap());
    assert_eq!(comments.len(), 2, "{comments:#?}");
    assert!(comments[0].ends_with("gets a sidecar") && comments[1].starts_with("/daprd "), "{comments:#?}");
}

#[test]
fn a_pod_gets_the_containers_of_components_only_if_it_names_a_controller() {
    let report = explain(&["-f", &file("owners.yaml")]).unwrap();
    let comments = comments(&report);
    assert!(comments[0].starts_with("Pod default/bare: its pods are refused: pluggable components"), "{comments:#?}");
    assert_eq!(comments[1], "Pod default/owned: gets a sidecar");
    assert_eq!((report.is_fine, report.to_string().matches("example.com/ledger:1").count()), (false, 1), "{report}");
}

#[test]
fn a_bare_pod_gets_a_warning_instead_of_the_default_variables() {
    let report = explain(&["-f", &file("variables.yaml")]).unwrap().to_string();
    let of_workload = |text: &str| (text.contains("value: gate.example"), text.contains("# - dapr.io/env: "));
    let found: Vec<_> = report.split("---\n").skip(1).map(of_workload).collect();
    assert_eq!(found, [(false, true), (true, false), (true, false)], "{report}");
}

#[test]
fn values_of_the_installation_and_annotations_of_namespaces_count() {
    let by_default = explain(&["-f", &file("defaults.yaml")]).unwrap().to_string();
    assert!(by_default.contains(" --log-level debug ") && by_default.contains(" --enable-mtls"), "{by_default}");
    let report = explain(&["-f", &file("defaults.yaml"), "--values", &file("values.yaml")]).unwrap().to_string();
    assert!(report.contains("image: registry.example/daprd:1.18.3"), "{report}");
    assert!(report.contains(" --log-level debug ") && !report.contains("--enable-mtls"), "{report}");
}

#[test]
fn with_strict_any_problem_is_a_failure() {
    let report = explain(&["-f", &file("defaults.yaml")]).unwrap();
    assert!(report.is_fine && report.to_string().contains("\"eighty\" is not an integer: it is ignored"), "{report}");
    assert!(!explain(&["-f", &file("defaults.yaml"), "--strict"]).unwrap().is_fine);
}

#[test]
fn the_error_names_the_unreadable_file() {
    let error = |arguments: &[&str]| explain(arguments).unwrap_err().to_string();
    assert!(error(&["-f", "/no/such/file"]).starts_with("/no/such/file: "));
    assert!(error(&["-f", &file("broken.yaml")]).contains("broken.yaml: is neither YAML nor JSON: "));
    assert!(error(&["-f", &file("../../../charts/dapr/Chart.yaml")]).contains("no file holds a workload"));
}

#[test]
fn the_help_has_usage_options_exit_codes_and_examples() {
    Explain::command().debug_assert();
    let help = Explain::command().render_long_help().to_string();
    for part in ["Usage: injector explain", "--values", "Exit code", "Examples"] {
        assert!(help.contains(part), "{help}");
    }
}

#[test]
fn a_file_as_windows_saves_it_reads_like_a_clean_one() {
    let marked = format!("\u{feff}{}", std::fs::read_to_string(file("shop.yaml")).unwrap());
    let saved = format!("{}/windows.yaml", env!("CARGO_TARGET_TMPDIR"));
    for bytes in [marked.encode_utf16().flat_map(u16::to_le_bytes).collect(), marked.into_bytes()] {
        std::fs::write(&saved, bytes).unwrap();
        let [found, clean] = [&saved, &file("shop.yaml")].map(|file| explain(&["-f", file]).unwrap().to_string());
        assert_eq!(found, clean);
    }
}

#[test]
fn an_endless_file_is_refused() {
    let error = explain(&["-f", "/dev/zero"]).unwrap_err().to_string();
    assert_eq!(error, "/dev/zero: the file is larger than 64 MiB; split it");
}

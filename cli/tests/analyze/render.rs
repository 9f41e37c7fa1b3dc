//! `--render`, with the real Helm and kubectl.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use programs::cache::Cache;
use programs::conda::{HELM, KUBECTL};
use serde_json::json;

use crate::repository::{CHART, Repository, component, problems};
use crate::{Run, run};

fn render(repository: &Repository, args: &str) -> Run {
    let cache = Cache::of_user().expect("a cache");
    let folders = [HELM, KUBECTL].map(|package| package.install(&cache).expect("the program"));
    let mut command = repository.command(&format!("--render -o json {args}"));
    command.env("PATH", std::env::join_paths(folders).expect("a path"));
    run(command, b"")
}

#[track_caller]
fn assert_refused(run: &Run, reason: &str) {
    assert!(run.code == 2 && run.err.contains(reason), "{reason}: {}{}", run.out, run.err);
}

#[test]
#[ignore = "installs Helm and kubectl; `make unit` runs it"]
fn what_charts_and_overlays_produce_is_checked_instead_of_their_files() {
    let repository = Repository::of(&[
        ("chart/Chart.yaml", CHART),
        ("chart/values.yaml", "type: state.reddis"),
        ("chart/templates/a.yaml", &component("{{ .Release.Name }}", "{{ .Values.type }}", "")),
        ("chart/charts/sub/Chart.yaml", &CHART.replace("shop", "sub")),
        ("chart/charts/sub/templates/b.yaml", &component("b", "state.in-memory", "")),
        ("base/kustomization.yaml", "resources: [carts.yaml]\ncommonAnnotations: {docs: 'https://example.com'}"),
        ("base/carts.yaml", &component("carts", "state.in-memory", "")),
        (
            "prod/kustomization.yml",
            "resources: [../base]\npatches: [{path: p/type.yaml}]\nconfigMapGenerator: [{name: a, files: [k=a.txt]}]",
        ),
        ("prod/a.txt", "text"),
        (
            "prod/p/type.yaml",
            "{apiVersion: dapr.io/v1alpha1, kind: Component, metadata: {name: carts}, spec: {version: v9}}",
        ),
    ]);
    let run = render(&repository, ".");
    assert_eq!(
        problems(&run),
        json!([["./chart/templates/a.yaml", "DAPR1003"], ["./prod/kustomization.yml", "DAPR1003"]])
    );
    assert_eq!((&run.json()["objects"], run.code, &*run.err), (&json!(3), 1, ""));
}

#[test]
#[ignore = "installs Helm and kubectl; `make unit` runs it"]
fn nothing_is_downloaded() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let url = format!("http://{}/a.yaml", server.local_addr().unwrap());
    for base in [
        format!("resources: ['{url}']"),
        format!("Bases: ['{url}']"),
        format!("patches: [{{path: '{}'}}]", url.to_uppercase()),
        format!("configMapGenerator: [{{name: a, files: ['k={url}']}}]"),
        format!("openapi: {{path: '{url}'}}"),
    ] {
        let repository =
            Repository::of(&[("a/kustomization.yaml", "resources: [../b]"), ("b/kustomization.yaml", &base)]);
        assert_refused(&render(&repository, "a --timeout 5s"), "nothing is downloaded");
    }
    let chart = Repository::of(&[
        ("Chart.yaml", CHART),
        ("values.schema.json", &json!({"$ref": url}).to_string()),
        ("templates/a.yaml", &component("a", "state.in-memory", "")),
    ]);
    assert_eq!(render(&chart, ".").code, 0);
    assert_eq!(server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[test]
#[ignore = "installs Helm and kubectl; `make unit` runs it"]
fn plugins_and_links_to_other_files_are_refused() {
    assert_refused(&render(&Repository::of(&[("kustomization.yaml", "generators: [a.yaml]")]), "."), "can run plugins");
    let repository = Repository::of(&[
        ("chart/Chart.yaml", CHART),
        ("base/kustomization.yaml", "resources: [link]"),
        ("other", "a: b"),
    ]);
    for (folder, reason) in [("chart", "leads out of the chart"), ("base", "has a link")] {
        symlink("../other", repository.0.path().join(folder).join("link")).unwrap();
        assert_refused(&render(&repository, folder), reason);
    }
}

#[test]
#[ignore = "installs Helm and kubectl; `make unit` runs it"]
fn a_chart_that_fails_hides_no_other_finding_and_shows_no_value() {
    let repository = Repository::of(&[
        ("chart/Chart.yaml", CHART),
        ("chart/templates/a.yaml", "{{ fail \"hunter2\" }}"),
        ("carts.yaml", &component("carts", "state.reddis", "")),
    ]);
    let run = render(&repository, ".");
    assert_refused(&run, "./chart/Chart.yaml was not rendered: `helm template` fails");
    assert_eq!((problems(&run), run.err.contains("hunter2")), (json!([["./carts.yaml", "DAPR1003"]]), false));
    assert_eq!(render(&repository, ". --exclude chart").code, 1);
}

#[test]
fn a_program_is_stopped_at_its_limits_and_runs_only_on_request() {
    for (script, time, reason) in
        [("exec sleep 600", "100ms", "not ended within the --timeout"), ("exec yes", "60s", "more than 64 MiB")]
    {
        let repository = Repository::of(&[("Chart.yaml", CHART), ("bin/helm", &format!("#!/bin/sh\n{script}\n"))]);
        let bin = repository.0.path().join("bin");
        fs::set_permissions(bin.join("helm"), fs::Permissions::from_mode(0o755)).unwrap();
        let with = |flag: &str| {
            let mut command = repository.command(&format!(". --timeout {time}{flag}"));
            command.env("PATH", format!("{}:/usr/bin:/bin", bin.display()));
            run(command, b"")
        };
        assert_refused(&with(" --render"), reason);
        assert_eq!(with("").err, "error: no object with apiVersion and kind was found\n");
    }
}

#[test]
#[ignore = "installs Helm and kubectl; `make unit` runs it"]
fn the_kind_of_a_failure_is_named_and_values_can_be_given() {
    let repository = Repository::of(&[
        ("a/Chart.yaml", CHART),
        ("a/templates/a.yaml", &component("a", "{{ required \"hunter2\" .Values.type }}", "")),
        ("b/Chart.yaml", &format!("{CHART}dependencies: [{{name: c, version: 1.0.0}}]")),
        ("prod.yaml", "type: state.in-memory"),
    ]);
    let both = render(&repository, ".");
    assert_refused(&both, "give it with --values");
    assert_refused(&both, "helm dependency build");
    assert!(!both.err.contains("hunter2"));
    assert_eq!(render(&repository, "a --values prod.yaml").code, 0);
}

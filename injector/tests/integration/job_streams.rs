//! Which sidecars open one job stream to each replica of the scheduler.

use serde_json::{Value, json};

use crate::support::{answered, chart_env, config, dapr_pod, patched};

const SINCE: &str = "--one-job-stream-since=1.16.5";

/// The values of the sidecar's `--scheduler-job-streams`.
fn streams(flags: &[&str], tag: &str, mut annotations: Value) -> Vec<String> {
    annotations["dapr.io/sidecar-image"] = format!("example.com:5000/daprd{tag}").into();
    let pod = dapr_pod(&annotations, &json!({"containers": [{"name": "app"}]}));
    let patched = patched(&pod, &answered(&config(&chart_env(), flags).unwrap(), &pod, &[]));
    let words: Vec<_> =
        patched["spec"]["containers"][1]["args"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
    let line = words.join(" ");
    line.split("--scheduler-job-streams").skip(1).map(|rest| rest[1..2].to_owned()).collect()
}

#[test]
fn only_a_sidecar_that_surely_has_the_flag_gets_it() {
    for tag in [":1.16.5", ":1.17", ":1.18.12-mariner", ":1.19.3@sha256:00"] {
        assert_eq!(streams(&[SINCE], tag, json!({})), ["1"], "{tag}");
    }
    for tag in [":1.16.4", ":1.15.13", ":latest", ":2024.1", "@sha256:00", ""] {
        assert!(streams(&[SINCE], tag, json!({})).is_empty(), "{tag}");
    }
}

#[test]
fn a_sidecar_with_another_scheduler_or_none_keeps_its_default() {
    assert!(streams(&[], ":1.19.3", json!({})).is_empty());
    assert!(streams(&[SINCE, "--scheduler-enabled=false"], ":1.19.3", json!({})).is_empty());
    for address in ["", "other:50006"] {
        assert!(streams(&[SINCE], ":1.19.3", json!({"dapr.io/scheduler-host-address": address})).is_empty());
    }
}

#[test]
fn an_annotation_for_the_flag_wins() {
    let flags = [SINCE, r#"--annotation-flags={"dapr.io/job-streams":"--scheduler-job-streams"}"#];
    assert_eq!(streams(&flags, ":1.19.3", json!({})), ["1"]);
    assert_eq!(streams(&flags, ":1.19.3", json!({"dapr.io/job-streams": "3"})), ["3"]);
    assert!(streams(&flags, ":1.19.3", json!({"dapr.io/job-streams": ""})).is_empty());
}

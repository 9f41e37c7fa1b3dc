//! `kubectl dapr analyze` on files, run as a user runs it.
#![allow(clippy::panic, reason = "helpers of tests")]

mod forms;
mod limits;
mod render;
mod repository;

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

const SEVEN: &str = "tests/analyze/seven-mistakes.yaml";

struct Run {
    code: i32,
    out: String,
    err: String,
}

/// There is no kubeconfig, so a command that wants the cluster fails.
fn plugin() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kubectl-dapr"));
    command.current_dir(env!("CARGO_MANIFEST_DIR")).env_clear();
    command
}

fn analyze(args: &[&str], stdin: &[u8]) -> Run {
    let mut command = plugin();
    command.arg("analyze").args(args);
    run(command, stdin)
}

fn run(mut command: Command, stdin: &[u8]) -> Run {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    // It may end before it has read everything.
    let _ = child.stdin.take().expect("a pipe").write_all(stdin);
    let output = child.wait_with_output().expect("it ends");
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
    Run { code: output.status.code().expect("no signal"), out, err }
}

impl Run {
    fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {}{}", self.out, self.err))
    }

    /// These fields of each finding, given as JSON pointers.
    fn findings(&self, fields: &[&str]) -> Value {
        let row = |finding: &Value| fields.iter().map(|field| finding.pointer(field).cloned()).collect::<Value>();
        self.json()["findings"].as_array().expect("a list").iter().map(row).collect()
    }
}

#[test]
fn seven_ordinary_mistakes_are_named_with_their_lines_and_fixes() {
    let run = analyze(&[SEVEN, "-o", "json"], b"");
    let wanted = json!([
        [5, "DAPR1003", "error", "write \"state.redis\""],
        [16, "DAPR1005", "warning", "write \"redisHost\""],
        [17, "DAPR1009", "info", "create the Secret \"absent\" with the key \"password\" in the same namespace"],
        [18, "DAPR1014", "warning", "write \"order-service\""],
        [23, "DAPR2001", "info", "create a Component \"events\" of a type pubsub.* in the same namespace"],
        [29, "DAPR3003", "error", "write \"5s\""],
        [30, "DAPR3004", "warning", "define \"few\" in spec.policies.retries"],
    ]);
    assert_eq!((run.findings(&["/position/line", "/code", "/severity", "/fix"]), run.code), (wanted, 1));

    let complete = analyze(&[SEVEN, "--complete"], b"");
    assert!(complete.out.ends_with("5 objects: 5 errors, 2 warnings, 0 notes\n"), "{}", complete.out);
    let first = "tests/analyze/seven-mistakes.yaml:5:3: error DAPR1003: there is no component type \"state.reddis\"
  in      Component default/carts, spec.type
  effect  sidecars that load it exit at startup
  fix     write \"state.redis\"
";
    assert!(complete.out.starts_with(first), "{}", complete.out);
}

#[test]
fn the_acceptance_manifests_and_samples_cause_no_alarm() {
    for folders in [&["../e2e/acceptance"][..], &["../e2e/samples/manifests"], &["../e2e/acceptance", "../e2e/samples"]]
    {
        let run = analyze(folders, b"");
        assert!(run.code == 0 && run.out.contains(" objects: 0 errors, 0 warnings"), "{}{}", run.out, run.err);
    }
}

#[test]
fn the_exit_code_follows_the_findings_that_are_left() {
    let code = |args: &[&str]| analyze(&[&[SEVEN], args].concat(), b"").code;
    assert_eq!(code(&["--suppress", "DAPR1003,dapr3003"]), 1);
    assert_eq!(code(&["--suppress", "DAPR1003,dapr3003", "--fail-on", "error"]), 0);
    assert_eq!(code(&["--fail-on", "error"]), 1);
    assert_eq!(code(&["--suppress", "DAPR0000"]), 2);
    assert_eq!(code(&["absent.yaml"]), 2);
    assert_eq!(analyze(&["-"], b"# helm failed\n").code, 2);
}

#[test]
fn sarif_has_a_rule_and_a_place_for_each_result() {
    let log = analyze(&[&format!("./{SEVEN}"), "-o", "sarif"], b"").json();
    let (run, first) = (&log["runs"][0], &log["runs"][0]["results"][0]);
    let all =
        |list: &Value, field: &str| list.as_array().unwrap().iter().map(|item| item[field].clone()).collect::<Vec<_>>();
    assert_eq!(all(&run["results"], "ruleId"), all(&run["tool"]["driver"]["rules"], "id"));
    assert_eq!(all(&run["results"], "level")[..3], ["error", "warning", "note"]);
    let place = json!({"artifactLocation": {"uri": SEVEN}, "region": {"startLine": 5, "startColumn": 3}});
    assert_eq!((&log["version"], &first["locations"][0]["physicalLocation"]), (&json!("2.1.0"), &place));
}

#[test]
fn in_sarif_a_users_text_is_no_link_and_no_placeholder() {
    let component = "{apiVersion: dapr.io/v1alpha1, kind: Component, metadata: {name: a}, \
                     spec: {type: '[{0}](1)', version: v1, metadata: []}}";
    let log = analyze(&["-", "-o", "sarif"], component.as_bytes()).json();
    let text = log["runs"][0]["results"][0]["message"]["text"].as_str().unwrap();
    assert!(text.contains(r"\[{{0}}\](1)"), "{text}");
}

#[test]
fn no_output_shows_a_credential() {
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: valkey}\nstringData:\n  password: ";
    let component = "
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, secretKeyRef: {name: valkey, key: host}}
    - {name: redisPassword, value: hunter2}
    - {name: sentinelPasword, value: hunter2}
    - hunter2
";
    for (value, code) in [("hunter2", 1), ("*hunter2", 2), ("\"hunter2", 2), ("@hunter2", 2), ("!hunter2!a b", 2)] {
        for format in ["text", "json", "sarif"] {
            let run = analyze(&["-", "-o", format], format!("{secret}{value}{component}").as_bytes());
            let printed = run.out + &run.err;
            assert!(run.code == code && !printed.contains("hunter2"), "{printed}");
        }
    }
}

#[test]
fn explain_tells_a_rule_by_its_code_or_reason() {
    let explain = |args: &[&str]| {
        let mut command = plugin();
        command.arg("explain").args(args);
        run(command, b"")
    };
    let text = explain(&["dapr1003"]).out;
    assert!(text.starts_with("DAPR1003: A component type") && text.contains("\n-  type: state.reddis\n"), "{text}");
    assert_eq!(explain(&["UnknownType"]).out, text);
    assert_eq!(explain(&[]).out.lines().count(), rules::rule::ALL.len());
    assert!(explain(&["dapr.io/app-port"]).out.starts_with("## Annotations\n"));
    assert_eq!(explain(&["DAPR0000"]).code, 2);
}

#[test]
fn no_format_repeats_a_password_that_is_in_the_wrong_field() {
    let url = format!("postgres://shop:Zq1#Zq2/Zq3?Zq4@Zq5{}@db/x", "z".repeat(100));
    let keys = [("redisHost", "cache:6379"), ("enableTLS", "Zq1"), ("redisType", &url)];
    let metadata = keys.map(|(name, value)| json!({"name": name, "value": value}));
    let spec = json!({"type": "state.redis", "version": "v1", "initTimeout": "Host=db;Pwd=Zq1", "metadata": metadata});
    let store = json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "a"}, "spec": spec});
    let annotations = json!({
        "dapr.io/enabled": "true", "dapr.io/env": "PASSWORD Zq1", "dapr.io/env-from-secret": "DB=amqp://a:Zq1/Zq2@bus",
    });
    let metadata = json!({"name": "b", "annotations": annotations});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [{"name": "b"}]}});
    for format in [&[][..], &["-o", "json"], &["-o", "yaml"], &["-o", "sarif"]] {
        let out = analyze(&[&["-"], format].concat(), format!("{store}\n---\n{pod}").as_bytes()).out;
        assert!(out.contains("enableTLS") && out.contains("amqp://a:***@bus") && !out.contains("Zq"), "{out}");
    }
}

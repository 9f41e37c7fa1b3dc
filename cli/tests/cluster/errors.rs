//! What a user reads who has no cluster, no rights, or an API server that hangs.

use serde_json::json;

use crate::api_server::{ApiServer, World, kubeconfig};
use crate::{assert_has, dapr, run, shop};

#[track_caller]
fn assert_ends((code, text): (i32, String), wanted: i32, parts: &[&str]) {
    assert!(code == wanted && !text.contains("hunter2"), "{code}: {text}");
    assert_has(&text, parts);
}

#[test]
fn without_a_kubeconfig_the_way_to_name_one_is_told() {
    let home = tempfile::tempdir().unwrap();
    let without = |command| run(dapr().arg(command).env("HOME", home.path()));
    assert_ends(without("check"), 2, &[".kube/config", "--kubeconfig"]);
    assert_ends(without("analyze"), 2, &["to analyze files instead, name them"]);
}

#[test]
fn a_broken_kubeconfig_is_named_without_its_credentials() {
    let with = |file: &tempfile::NamedTempFile| run(dapr().arg("check").env("KUBECONFIG", file.path()));
    let exec = |command, script| {
        let variables = json!([{"name": "KEY", "value": "hunter2"}]);
        let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": command, "args": ["-c", script], "env": variables});
        kubeconfig("http://127.0.0.1:1", &json!({ "exec": exec }))
    };
    assert_ends(with(&exec("/absent", "")), 2, &["command /absent cannot be started"]);
    assert_ends(with(&exec("/bin/sh", "echo $KEY; echo log in >&2; exit 3")), 2, &["has failed", "log in"]);
    let file = exec("/bin/sh", "echo \"[$KEY\"");
    assert_ends(with(&file), 2, &["has printed no credentials"]);
    std::fs::write(&file, "users:\n- user: {token: hunter2\n").unwrap();
    assert_ends(with(&file), 2, &["kubeconfig: ", "line 2"]);
}

#[test]
fn the_timeout_also_ends_the_wait_for_credentials() {
    // Ends after its parent, and prints nothing.
    let script = "exec 2>&-; for _ in $(seq 200); do kill -0 $PPID || break; sleep 0.1; done";
    let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "/bin/sh", "args": ["-c", script]});
    let file = kubeconfig("http://127.0.0.1:1", &json!({ "exec": exec }));
    let ended = run(dapr().args(["check", "--timeout", "200ms"]).env("KUBECONFIG", file.path()));
    assert_ends(ended, 2, &["command /bin/sh has not ended within the --timeout"]);
}

#[test]
fn every_command_ends_if_the_api_server_hangs() {
    let server = ApiServer::start(World { hanging: vec!["/"], ..World::default() });
    for command in ["check", "check --pre", "analyze", "apps", "describe app cart", "sidecars", "actors", "jobs", "ui"]
    {
        let ended = run(&mut server.dapr(&format!("{command} --timeout 50ms")));
        assert_ends(
            ended,
            2,
            &["cannot use the API server at http://127.0.0.1:", "no answer within its share of the --timeout"],
        );
    }
}

#[test]
fn without_rights_no_command_reports_that_all_is_well() {
    let server = ApiServer::start(World { forbidden: vec!["/api"], ..shop::world() });
    for command in ["check", "analyze", "apps", "describe app cart", "sidecars", "actors", "jobs"] {
        assert_ends(run(&mut server.dapr(&format!("{command} --timeout 10m"))), 2, &["you may not list "]);
    }
}

#[test]
fn an_empty_answer_names_the_namespace_that_was_read() {
    let server = ApiServer::start(shop::world());
    for command in ["analyze", "apps", "sidecars", "actors"] {
        let ended = run(&mut server.dapr(&format!("{command} --namespace shpo --timeout 10m")));
        assert_ends(ended, 0, &["only the namespace shpo was read"]);
    }
    assert!(!run(&mut server.dapr("sidecars --timeout 10m")).1.contains("only the namespace"));
}

#[test]
fn a_command_that_fails_to_renew_a_token_is_named_without_its_credentials() {
    let home = tempfile::tempdir().unwrap();
    let expired = json!({"status": {"token": "hunter2", "expirationTimestamp": "2020-01-01T00:00:00Z"}});
    let script = format!("echo '{expired}'; test ! -e ~/ran && echo >~/ran");
    let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "/bin/sh", "args": ["-c", script]});
    let file = kubeconfig("http://127.0.0.1:1", &json!({ "exec": exec }));
    let ended = run(dapr().arg("sidecars").env("KUBECONFIG", file.path()).env("HOME", home.path()));
    assert_ends(ended, 2, &["the kubeconfig's command has failed"]);
}

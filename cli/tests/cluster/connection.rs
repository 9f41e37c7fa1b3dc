//! Kubeconfigs, variables and flags with which kubectl works.

use std::sync::Arc;

use serde_json::json;

use crate::api_server::{ApiServer, World, kubeconfig};
use crate::{dapr, run};

#[test]
fn a_missing_file_and_a_proxy_that_is_not_needed_do_no_harm() {
    let server = ApiServer::start(World::default());
    let mut command = server.dapr("sidecars --request-timeout=0");
    let empty = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&empty, "current-context: ''").unwrap();
    command.env("KUBECONFIG", format!("/absent:{}:{}", empty.path().display(), server.kubeconfig.path().display()));
    let (code, text) = run(command.env("HTTPS_PROXY", "http://127.0.0.1:1").env("NO_PROXY", "*.corp.example,<local>"));
    assert_eq!(code, 0, "{text}");
}

#[test]
fn a_token_comes_from_flags_alone_or_from_one_run_of_a_command() {
    let (world, home) = (World::default(), tempfile::tempdir().unwrap());
    let (asked, server) = (Arc::clone(&world.asked), ApiServer::start(world));
    let sends = |flags: &[&str], token: &str| {
        let (code, text) = run(dapr().args(["sidecars", "--timeout=10m"]).args(flags).env("HOME", home.path()));
        let asked = std::mem::take(&mut *asked.lock().unwrap());
        assert!(code == 0 && asked.iter().all(|request| request.ends_with(token)), "{text} {asked:?}");
    };
    sends(&["--server", &server.url, "--token=given", "--insecure-skip-tls-verify"], "Bearer given");

    std::fs::write(home.path().join("token"), "saved\n").unwrap();
    let file = kubeconfig(&server.url, &json!({"token": "written", "tokenFile": home.path().join("token")}));
    sends(&["--kubeconfig", file.path().to_str().unwrap()], "Bearer saved");
    sends(&["--kubeconfig", file.path().to_str().unwrap(), "--server", &server.url], " ");

    let printed = json!({"status": {"token": "printed", "expirationTimestamp": "2999-01-01T00:00:00Z"}});
    let script = format!("echo ran >>~/runs; echo '{printed}'");
    let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "/bin/sh", "args": ["-c", script]});
    let file = kubeconfig(&server.url, &json!({ "exec": exec }));
    sends(&["--kubeconfig", file.path().to_str().unwrap()], "Bearer printed");
    assert_eq!(std::fs::read_to_string(home.path().join("runs")).unwrap(), "ran\n");
}

//! Answers that a real OpenBao does not give.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::{HeaderMap, StatusCode};
use axum::routing::{any, post};
use axum::{Json, Router};
use serde_json::json;
use tokio::task::JoinSet;

use crate::support::Ca;
use crate::support::process::{PATIENCE, Start};

/// The log of a sentry whose first attempt has failed.
async fn log_with(server: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("--openbao-address=http://{}", listener.local_addr().unwrap());
    let mut serving = JoinSet::new();
    serving.spawn(async move { axum::serve(listener, server).await });
    let start = Start::standalone().file("token", "account-secret\n").flag("--log-level=debug").flag(&address);
    let token = format!("--openbao-token-file={}", start.dir.path().join("creds/token").display());
    let anchors = Ca::new(&rcgen::PKCS_ED25519).root_pem;
    let sentry = start.flag(&token).variable("DAPRCP_SENTRY_EXTERNAL_TRUST_ANCHORS", anchors).spawn();
    let failed = || async { Some(sentry.log()).filter(|log| log.contains("Sentry cannot start without an issuer")) };
    let log = testkit::wait_until("an attempt fails", PATIENCE, failed).await;
    assert!(!sentry.dir.path().join("creds/ca.crt").exists(), "sentry has created a root of its own");
    log
}

#[tokio::test]
async fn tokens_that_the_server_repeats_reach_no_log() {
    let echo = async |headers: HeaderMap| {
        let errors = [format!("no rights for {:?}\nof account-secret", headers["x-vault-token"])];
        (StatusCode::FORBIDDEN, Json(json!({"errors": errors})))
    };
    let login = async || Json(json!({"auth": {"client_token": "session-secret"}}));
    let log = log_with(Router::new().route("/v1/auth/kubernetes/login", post(login)).fallback(echo)).await;
    assert!(log.contains("403 Forbidden: no rights for") && !log.contains("-secret"), "{log}");
}

#[tokio::test]
async fn a_token_follows_no_redirect() {
    let followed = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&followed);
    let elsewhere = any(async move || counted.fetch_add(1, Ordering::Relaxed).to_string());
    let redirect = async || (StatusCode::TEMPORARY_REDIRECT, [("location", "/elsewhere")]);
    let log = log_with(Router::new().route("/elsewhere", elsewhere).fallback(redirect)).await;
    assert!(log.contains("307 Temporary Redirect") && followed.load(Ordering::Relaxed) == 0, "{log}");
}

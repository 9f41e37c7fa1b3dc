//! A real sentry process against a fake API server.

mod bundle;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use proto::sentry::v1::ca_client::CaClient;
use proto::sentry::v1::sign_certificate_request::TokenValidator;
use proto::sentry::v1::{SignCertificateRequest, SignCertificateResponse};
use sentry::call_context::CALL_TIMEOUT;
use serde_json::{Value, json};
use testkit::api_server::{Fault, Verb};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::support::api::{Api, BUNDLE, CLUSTER_SENTRY, NAMESPACE, pod, token};
use crate::support::process::{PATIENCE, Sentry};
use crate::support::{Ca, names, request};

const UID_CHECK: &str = "DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK";

fn connect(api: &Api, sentry: &Sentry) -> CaClient<Channel> {
    CaClient::new(sentry.channel(api.value("configmaps", "ca.crt").unwrap(), CLUSTER_SENTRY))
}

async fn sign(client: &CaClient<Channel>, request: SignCertificateRequest) -> Result<SignCertificateResponse, Status> {
    client.clone().sign_certificate(request).await.map(tonic::Response::into_inner)
}

fn asked(app_id: &str, namespace: &str, token: impl Into<String>) -> SignCertificateRequest {
    SignCertificateRequest { token: token.into(), ..request(app_id, namespace) }
}

/// A token for which the API server also returns this field.
fn with(token: &str, name: &str, value: Value) -> String {
    let mut claims: Value = serde_json::from_str(token).unwrap();
    claims[name] = value;
    claims.to_string()
}

/// Pods of every kind.
fn populate(api: &Api) {
    api.pod("p", "app", "sa", &json!({"dapr.io/app-id": "my-app"}));
    api.pod("plain", "app", "sa", &json!({"dapr.io/enabled": "true"}));
    api.pod("bare", "app", "sa", &Value::Null);
    api.pod("empty", "app", "sa", &json!({"dapr.io/app-id": ""}));
    api.pod("configured", "app", "sa", &json!({"dapr.io/app-id": "c", "dapr.io/config": "with-domain"}));
    api.pod("default", "app", "sa", &json!({"dapr.io/app-id": "d", "dapr.io/config": "without-domain"}));
    api.pod("unconfigured", "app", "sa", &json!({"dapr.io/app-id": "u", "dapr.io/config": ""}));
    api.pod("lost", "app", "sa", &json!({"dapr.io/app-id": "l", "dapr.io/config": "elsewhere"}));
    api.pod("broken", "app", "sa", &json!({"dapr.io/app-id": "b", "dapr.io/config": "bad-domain"}));
    api.pod("injector", NAMESPACE, "i", &json!({"dapr.io/control-plane": "injector", "dapr.io/config": "with-domain"}));
    api.pod("operator", NAMESPACE, "o", &json!({"dapr.io/control-plane": "operator"}));
    api.pod("both", NAMESPACE, "o", &json!({"dapr.io/control-plane": "operator", "dapr.io/app-id": "x"}));
    api.pod("unknown", NAMESPACE, "o", &json!({"dapr.io/control-plane": "root"}));
    api.pod("fake", "app", "sa", &json!({"dapr.io/control-plane": "operator"}));
    let domain = |domain: &str| json!({"accessControl": {"trustDomain": domain}});
    api.configuration("with-domain", "app", &domain("shop.example"));
    api.configuration("without-domain", "app", &json!({"accessControl": {}}));
    api.configuration("elsewhere", "other", &domain("other.example"));
    api.configuration("bad-domain", "app", &domain("Bad!"));
}

#[tokio::test]
async fn a_new_cluster_gets_a_ca_in_secret_and_configmap() {
    let api = Api::start().await;
    let _sentry = api.sentry().ready().await;
    assert_eq!(api.value("secrets", "ca.crt"), api.value("configmaps", "ca.crt"));
    assert!(api.value("secrets", "issuer.key").unwrap().starts_with(b"-----BEGIN PRIVATE KEY-----\n"));
    assert_eq!(api.writes(), ["secrets", "configmaps"]);
}

#[tokio::test]
async fn token_reviews_have_exactly_two_audiences_in_order() {
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    sign(&client, asked("my-app", "app", token("app", "sa", "p"))).await.unwrap();
    assert_eq!(*api.world.reviews.lock(), [("application/json".to_owned(), json!(["dapr.io/sentry", CLUSTER_SENTRY]))]);
    sign(&client, asked("other", "app", token("app", "sa", "p"))).await.unwrap_err();
    assert_eq!(api.world.objects.count(Verb::Get, "/pods/p"), 0, "the cache answers, also for a refusal");
}

#[tokio::test]
async fn only_injected_pods_are_watched_and_huge_annotations_are_not_cached() {
    let api = Api::start().await;
    api.pod("p", NAMESPACE, "sa", &json!({"dapr.io/control-plane": "operator", "dapr.io/config": "x".repeat(254)}));
    let sentry = api.sentry().ready().await;
    sign(&connect(&api, &sentry), asked("dapr-operator", NAMESPACE, token(NAMESPACE, "sa", "p"))).await.unwrap();
    assert_eq!(api.world.objects.count(Verb::Get, "/pods/p"), 1);
    let watches = || async { (api.world.objects.count(Verb::Watch, "/api/v1/pods") > 0).then_some(()) };
    testkit::wait_until("pods are watched", PATIENCE, watches).await;
    for asked in api.world.objects.asked().iter().filter(|asked| asked.path == "/api/v1/pods") {
        assert!(asked.query.split('&').any(|part| part == "labelSelector=dapr.io%2Fsidecar-injected"), "{asked:?}");
    }
}

#[tokio::test]
async fn every_caller_gets_its_own_identity() {
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    let rows: [(&str, &str, &str, &str, &[&str]); 10] = [
        ("my-app", "app", "sa", "p", &["spiffe://public/ns/app/my-app"]),
        ("plain", "app", "sa", "plain", &["spiffe://public/ns/app/plain"]),
        ("bare", "app", "sa", "bare", &["spiffe://public/ns/app/bare"]),
        ("empty", "app", "sa", "empty", &["spiffe://public/ns/app/empty"]),
        ("c", "app", "sa", "configured", &["spiffe://shop.example/ns/app/c"]),
        ("d", "app", "sa", "default", &["spiffe://public/ns/app/d"]),
        ("u", "app", "sa", "unconfigured", &["spiffe://public/ns/app/u"]),
        (
            "dapr-injector",
            NAMESPACE,
            "i",
            "injector",
            &["dapr-sidecar-injector.dapr-system.svc", "spiffe://cluster.local/ns/dapr-system/dapr-injector"],
        ),
        (
            "dapr-operator",
            NAMESPACE,
            "o",
            "operator",
            &["dapr-webhook.dapr-system.svc", "spiffe://cluster.local/ns/dapr-system/dapr-operator"],
        ),
        ("my-app", "app", "sa", "p", &["spiffe://public/ns/app/my-app"]),
    ];
    for (app_id, namespace, account, pod, expected) in rows {
        let ask = SignCertificateRequest {
            // This validator ignores the requested trust domain.
            trust_domain: "wanted.example".into(),
            ..asked(app_id, namespace, token(namespace, account, pod))
        };
        let answer = sign(&client, ask).await.unwrap_or_else(|status| panic!("{pod}: {status}"));
        assert_eq!(names(&answer), expected, "{pod}");
    }
}

#[tokio::test]
#[allow(clippy::too_many_lines, reason = "one table of attempts")]
async fn no_caller_gets_another_identity_than_its_own() {
    testkit::rpcs::assert_complete("CA", ["sign_certificate"]);
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    let own = || token("app", "sa", "p");
    let rows: Vec<(&str, SignCertificateRequest, &str)> = vec![
        ("other app id", asked("other", "app", own()), "app-id mismatch. expected: my-app, received: other"),
        ("case", asked("My-App", "app", own()), "app-id mismatch"),
        ("unicode", asked("my\u{2010}app", "app", own()), "app-id mismatch"),
        ("trailing dot", asked("my-app.", "app", own()), "cannot contain dots"),
        ("path trick", asked("../x", "app", own()), "cannot contain dots"),
        ("slash", asked("my-app/x", "app", own()), "app-id mismatch"),
        ("pod name", asked("p", "app", own()), "app-id mismatch"),
        ("empty id", asked("", "app", own()), "cannot be empty"),
        ("legacy id", asked("app:sa", "app", own()), "app-id mismatch"),
        ("65 chars", asked(&"a".repeat(65), "app", own()), "app ID must be 64 characters or less"),
        ("control plane name", asked("dapr-operator", "app", own()), "app-id mismatch"),
        (
            "control plane namespace",
            asked("dapr-operator", NAMESPACE, own()),
            "namespace mismatch; received namespace: dapr-system",
        ),
        ("other namespace", asked("my-app", "other", own()), "namespace mismatch"),
        ("no such pod", asked("my-app", "app", token("app", "sa", "nobody")), "failed to get pod of identity"),
        ("pod path trick", asked("my-app", "app", token("app", "sa", "../pods/p")), "failed to get pod of identity"),
        (
            "another's service account",
            asked("my-app", "app", token("app", "other", "p")),
            "pod service account mismatch",
        ),
        (
            "service account of another namespace",
            asked("my-app", "app", token("other", "sa", "p")),
            "failed to get pod of identity",
        ),
        ("empty pod claim", asked("my-app", "app", token("app", "sa", "")), "kubernetes.io/pod/name claim is missing"),
        ("no token", asked("my-app", "app", ""), "token review failed: "),
        ("garbage token", asked("my-app", "app", "garbage"), "authentication failed"),
        ("a long token", asked("my-app", "app", "x".repeat(65_537)), "token has 65537 bytes, allowed are 65536"),
        ("faulty token", asked("my-app", "app", "faulty"), "invalid token: it is faulty"),
        (
            "a user's token",
            asked("my-app", "app", json!({"user": "admin"}).to_string()),
            "not a properly structured service account token",
        ),
        (
            "a token for others",
            asked("my-app", "app", with(&own(), "audiences", json!(["https://kubernetes.default.svc"]))),
            "token has the audience https://kubernetes.default.svc, which is not sentry's",
        ),
        (
            "another pod in the token's text than the API server says",
            asked("my-app", "app", with(&own(), "extra", json!({"authentication.kubernetes.io/pod-name": ["plain"]}))),
            "app-id mismatch. expected: plain",
        ),
        ("missing configuration", asked("l", "app", token("app", "sa", "lost")), "failed to get configuration"),
        ("bad trust domain", asked("b", "app", token("app", "sa", "broken")), "failed to parse trust domain \"Bad!\""),
        (
            "control plane elsewhere",
            asked("dapr-operator", "app", token("app", "sa", "fake")),
            "control plane service in namespace 'app' is not allowed",
        ),
        (
            "unknown service",
            asked("dapr-root", NAMESPACE, token(NAMESPACE, "o", "unknown")),
            "unknown control plane service 'unknown'",
        ),
        (
            "both annotations",
            asked("dapr-operator", NAMESPACE, token(NAMESPACE, "o", "both")),
            "cannot have annotation 'dapr.io/app-id'",
        ),
        (
            "the injector as operator",
            asked("dapr-operator", NAMESPACE, token(NAMESPACE, "i", "injector")),
            "app-id mismatch",
        ),
        (
            "bad requested domain",
            SignCertificateRequest { trust_domain: "A".into(), ..asked("my-app", "app", own()) },
            "trust domain characters",
        ),
    ];
    for (what, ask, text) in rows {
        let status = sign(&client, ask).await.unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied, "{what}: {status}");
        assert!(status.message().contains(text), "{what}: {status}");
    }
    for validator in [TokenValidator::Jwks, TokenValidator::Insecure] {
        let ask = SignCertificateRequest { token_validator: validator.into(), ..asked("my-app", "app", own()) };
        let status = sign(&client, ask).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains("not enabled"), "{status}");
    }
}

#[tokio::test]
async fn a_pod_that_the_cache_lacks_is_requested_once() {
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    api.silence_watches();
    api.pod("new", "app", "sa", &json!({"dapr.io/app-id": "new-app"}));
    sign(&client, asked("new-app", "app", token("app", "sa", "new"))).await.unwrap();
    assert_eq!(api.world.objects.count(Verb::Get, "/pods/new"), 1);
}

#[tokio::test]
async fn the_token_of_a_replaced_pod_is_refused() {
    let api = Api::start().await;
    let replace = |app_id: &str, uid: &str| {
        let mut pod = pod("sa", &json!({"dapr.io/app-id": app_id}));
        pod["metadata"]["uid"] = json!(uid);
        api.world.objects.put("pods", "app", "p", &pod);
    };
    replace("my-app", "old");
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    let token = |uid: &str| {
        let bound = json!({
            "authentication.kubernetes.io/pod-name": ["p"], "authentication.kubernetes.io/pod-uid": [uid],
        });
        with(&token("app", "sa", "p"), "extra", bound)
    };
    sign(&client, asked("my-app", "app", token("old"))).await.unwrap();
    // The watch reports nothing, but the token contains the pod's UID.
    api.silence_watches();
    replace("other-app", "new");
    let status = sign(&client, asked("my-app", "app", token("new"))).await.unwrap_err();
    assert!(status.message().contains("app-id mismatch. expected: other-app"), "{status}");
    sign(&client, asked("other-app", "app", token("new"))).await.unwrap();
    for (uid, text) in [("old", "app-id mismatch. expected: my-app"), ("older", "failed to get pod of identity")] {
        let status = sign(&client, asked("other-app", "app", token(uid))).await.unwrap_err();
        assert!(status.message().contains(text), "{status}");
    }
}

#[tokio::test]
async fn nothing_is_signed_while_the_clocks_differ() {
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    let ask = || asked("my-app", "app", token("app", "sa", "p"));
    for ahead in [-3600, 3600] {
        api.world.ahead.store(ahead, Ordering::Relaxed);
        let status = sign(&client, ask()).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{status}");
        assert!(status.message().contains("ahead of the API server's"), "{status}");
        let told = sentry.metric("dapr_sentry_clock_ahead_seconds").await.unwrap();
        #[expect(clippy::cast_precision_loss, reason = "small numbers")]
        let expected = -ahead as f64;
        assert!((told - expected).abs() < 30.0, "{told}");
        api.world.ahead.store(0, Ordering::Relaxed);
        sign(&client, ask()).await.unwrap();
    }
}

/// Without the permission to list pods, another replica may run, and gets time to restore its bundle.
#[tokio::test]
async fn without_a_list_of_pods_sentry_waits_for_a_lost_bundle() {
    let api = Api::start().await;
    let _running = api.sentry().ready().await;
    let ca = api.value("secrets", "ca.crt").unwrap();
    api.forbid_lists();
    for kind in ["configmaps", "secrets"] {
        api.edit(kind, |object| object["data"] = Value::Null);
    }
    let _starting = api.sentry().ready().await;
    assert_eq!(api.value("secrets", "ca.crt").unwrap(), ca);
}

#[tokio::test]
async fn temporary_errors_are_retried_within_the_call() {
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    api.world.broken.store(true, Ordering::Relaxed);
    let ask = || asked("my-app", "app", token("app", "sa", "p"));
    let started = std::time::Instant::now();
    let status = sign(&client, ask()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    // `token_reviews.rs` tests the upper limit, on a paused clock.
    assert!(started.elapsed() >= CALL_TIMEOUT);
    assert!(sentry.metric(r#"dapr_sentry_transient_failures_total{reason="token_review"}"#).await > Some(1.0));
    let unavailable = r#"dapr_sentry_sign_requests_total{validator="kubernetes",reason="unavailable"}"#;
    assert_eq!(sentry.metric(unavailable).await, Some(1.0));
    // If the error ends during a call, the call succeeds.
    let reviews = api.world.reviews.lock().len();
    let mending = async {
        let more = || async { (api.world.reviews.lock().len() > reviews).then_some(()) };
        testkit::wait_until("an attempt failed", PATIENCE, more).await;
        api.world.broken.store(false, Ordering::Relaxed);
    };
    let (answer, ()) = tokio::join!(sign(&client, ask()), mending);
    answer.unwrap();
}

#[tokio::test]
async fn a_running_call_is_answered_after_sigterm() {
    let api = Api::start().await;
    populate(&api);
    let mut sentry = api.sentry().ready().await;
    let (idle, busy) = (connect(&api, &sentry), connect(&api, &sentry));
    let ask = || asked("my-app", "app", token("app", "sa", "p"));
    sign(&idle, ask()).await.unwrap();
    api.world.broken.store(true, Ordering::Relaxed);
    let reviews = api.world.reviews.lock().len();
    let ending = async {
        let more = || async { (api.world.reviews.lock().len() > reviews).then_some(()) };
        testkit::wait_until("an attempt failed", PATIENCE, more).await;
        sentry.process.signal("TERM");
        let told = || async { sentry.log().contains("received signal").then_some(()) };
        testkit::wait_until("sentry received the signal", PATIENCE, told).await;
        api.world.broken.store(false, Ordering::Relaxed);
    };
    let (answer, ()) = tokio::join!(sign(&busy, ask()), ending);
    answer.unwrap();
    assert!(sentry.end().await.success());
    assert!(!sentry.log().contains("ending although"), "{}", sentry.log());
}

/// Helm creates the Configuration after the Deployment.
#[tokio::test]
async fn sentry_waits_for_its_configuration() {
    let api = Api::start().await;
    api.world.objects.delete("configurations", NAMESPACE, "daprsystem");
    let sentry = api.sentry().spawn();
    let waits = || async { sentry.log().contains("Configuration is not available yet").then_some(()) };
    testkit::wait_until("sentry found no Configuration", PATIENCE, waits).await;
    api.configuration("daprsystem", NAMESPACE, &json!({}));
    let serves = || async { sentry.log().contains("Sentry server is listening").then_some(()) };
    testkit::wait_until("sentry serves", PATIENCE, serves).await;
}

#[tokio::test]
async fn in_kubernetes_mode_sentry_starts_as_root_only_with_the_uid_check_override() {
    let api = Api::start().await;
    drop(api.sentry().ready().await);
    for value in [None, Some("TRUE"), Some("1")] {
        let mut start = api.sentry();
        start.environment.retain(|(name, _)| *name != UID_CHECK);
        start.environment.extend(value.map(|value| (UID_CHECK.to_owned(), value.to_owned())));
        let id = std::process::Command::new("id").arg("-u").output().unwrap().stdout;
        if id.trim_ascii() == b"0" {
            let (status, log) = start.ended().await;
            assert_eq!(status.code(), Some(1), "{log}");
            assert!(log.contains("effective user id is 0"), "{log}");
        } else {
            drop(start.ready().await);
        }
    }
}

#[tokio::test]
async fn an_app_id_of_64_with_a_namespace_and_service_account_of_253_is_accepted() {
    let api = Api::start().await;
    let (app_id, namespace, account) = ("a".repeat(64), "n".repeat(253), "s".repeat(253));
    api.pod("p", &namespace, &account, &json!({"dapr.io/app-id": app_id}));
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    let answer = sign(&client, asked(&app_id, &namespace, token(&namespace, &account, "p"))).await.unwrap();
    assert_eq!(names(&answer), [format!("spiffe://public/ns/{namespace}/{app_id}")]);
}

#[tokio::test]
async fn each_control_plane_service_gets_the_control_plane_trust_domain_even_with_a_config() {
    let api = Api::start().await;
    let services = ["operator", "placement", "injector", "sentry", "scheduler"];
    let configured = json!({"accessControl": {"trustDomain": "shop.example"}});
    api.configuration("mine", NAMESPACE, &configured);
    for service in services {
        let annotations = json!({"dapr.io/control-plane": service, "dapr.io/config": "mine"});
        api.pod(service, NAMESPACE, "sa", &annotations);
    }
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    for service in services {
        let app_id = format!("dapr-{service}");
        let answer = sign(&client, asked(&app_id, NAMESPACE, token(NAMESPACE, "sa", service))).await.unwrap();
        let uri = format!("spiffe://cluster.local/ns/{NAMESPACE}/{app_id}");
        assert!(names(&answer).contains(&uri), "{service}");
        let status = sign(&client, asked("my-app", NAMESPACE, token(NAMESPACE, "sa", service))).await.unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied, "{service} must have its own app id: {status}");
    }
}

#[tokio::test]
async fn only_the_scheduler_gets_a_second_identity_which_is_that_of_placement() {
    let api = Api::start().await;
    let services = ["operator", "placement", "injector", "sentry", "scheduler"];
    for service in services {
        api.pod(service, NAMESPACE, "sa", &json!({"dapr.io/control-plane": service}));
    }
    api.pod("scheduler", "app", "sa", &json!({"dapr.io/control-plane": "scheduler"}));
    api.pod("dapr-scheduler", NAMESPACE, "sa", &json!({"dapr.io/app-id": "dapr-scheduler"}));
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    let mut granted = Vec::new();
    let pods = services.map(|service| (NAMESPACE, service));
    for (namespace, pod) in pods.into_iter().chain([("app", "scheduler"), (NAMESPACE, "dapr-scheduler")]) {
        for other in services.into_iter().filter(|other| !pod.ends_with(other)) {
            match sign(&client, asked(&format!("dapr-{other}"), namespace, token(namespace, "sa", pod))).await {
                Ok(answer) => granted.push(format!("{namespace}/{pod}: {}", names(&answer).join(" "))),
                Err(status) => assert_eq!(status.code(), Code::PermissionDenied, "{pod} as {other}: {status}"),
            }
        }
    }
    assert_eq!(granted, ["dapr-system/scheduler: spiffe://cluster.local/ns/dapr-system/dapr-placement"]);
}

//! Answers of the webhook to the API server and to any other client.

use std::sync::Arc;

use axum::body::Body;
use identity::{AnchorsRx, TrustAnchors};
use injector::args::Config;
use injector::core::ClusterState;
use injector::core::components::ComponentResource;
use injector::webhook::Webhook;
use serde_json::{Value, json};
use testkit::ca::TestCa;
use testkit::log::LogLines;
use tokio::sync::watch;
use webhook_server::BodyError;

use crate::support::{anchors, answered, ask, chart_env, config, take_patch, webhook};

fn settings() -> (Config, AnchorsRx) {
    (config(&chart_env(), &[]).unwrap(), anchors(&TestCa::new().root_pem()))
}

fn review(annotations: &Value, user: &str) -> String {
    json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "request": {
            "uid": "u-1", "kind": {"kind": "Pod"}, "namespace": "shop", "userInfo": {"username": user},
            "object": {"metadata": {"annotations": annotations}, "spec": {"containers": [{"name": "app"}]}},
        },
    })
    .to_string()
}

const CONTROLLER: &str = "system:serviceaccount:kube-system:replicaset-controller";

async fn answer_to(body: String) -> Value {
    let (config, anchors) = settings();
    let (status, content_type, body) =
        ask(&webhook(&config, anchors, ClusterState::default()).0, "/mutate", "application/json", body).await;
    assert_eq!((status, content_type.as_str()), (200, "application/json"));
    serde_json::from_slice(&body).unwrap()
}

#[tokio::test]
async fn a_user_who_is_not_allowed_gets_a_sidecar_only_in_a_dry_run_that_asks_for_a_preview() {
    for (is_dry_run, preview, is_injected) in [(true, "true", true), (true, "false", false), (false, "true", false)] {
        let annotations =
            json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a", "sidecar-injector.dapr.io/preview": preview});
        let mut asked: Value = serde_json::from_str(&review(&annotations, "jane")).unwrap();
        asked["request"]["dryRun"] = json!(is_dry_run);
        let patch = crate::support::take_patch(&mut answer_to(asked.to_string()).await).unwrap();
        assert_eq!(patch.to_string().contains("\"/daprd\""), is_injected, "{is_dry_run} {preview}: {patch}");
    }
}

#[tokio::test]
async fn a_pod_of_a_user_who_is_not_allowed_gets_the_reason_as_a_warning() {
    let enabled = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"});
    let answer = answer_to(review(&enabled, "jane")).await;
    assert_eq!(answer["response"]["allowed"], true);
    let warning = answer["response"]["warnings"][0].as_str().unwrap();
    assert!(warning.contains("jane") && warning.contains("only service accounts can be allowed"), "{warning}");
    let answer = answer_to(review(&enabled, "system:serviceaccount:argocd:app-controller")).await;
    let warning = answer["response"]["warnings"][0].as_str().unwrap();
    assert!(warning.contains("add \"argocd:app-controller\" to the Helm value"), "{warning}");
    let answer = answer_to(review(&json!({}), "jane")).await;
    assert_eq!(answer["response"], json!({"uid": "u-1", "allowed": true}));
}

/// The patch of a pod that gets a sidecar.
async fn patch(webhook: &Arc<Webhook>) -> String {
    let pod = review(&json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"}), CONTROLLER);
    let (_, _, body) = ask(webhook, "/mutate", "application/json", pod).await;
    take_patch(&mut serde_json::from_slice(&body).unwrap()).unwrap().to_string()
}

#[tokio::test]
async fn each_pod_gets_the_current_trust_anchors() {
    let (anchors, current) = watch::channel(None);
    let (webhook, _) = webhook(&settings().0, current, ClusterState::default());
    for _ in 0..2 {
        let pem = TestCa::new().root_pem();
        anchors.send_replace(Some(Arc::new(TrustAnchors::parse(pem.clone()).unwrap())));
        assert!(patch(&webhook).await.contains(&json!(pem).to_string()));
    }
}

#[tokio::test]
async fn a_sidecar_gets_a_token_only_if_the_injector_has_one() {
    let (config, anchors) = settings();
    let (mut webhook, _) = webhook(&config, anchors, ClusterState::default());
    assert!(patch(&webhook).await.contains("serviceAccountToken"));
    Arc::get_mut(&mut webhook).unwrap().tokens = vec!["/no/such/file".into()];
    assert!(!patch(&webhook).await.contains("serviceAccountToken"));
}

#[tokio::test]
async fn an_enabled_annotation_other_than_true_gets_a_warning() {
    let answer = answer_to(review(&json!({"dapr.io/enabled": "yes"}), CONTROLLER)).await;
    assert!(answer["response"]["warnings"][0].as_str().unwrap().contains("\"yes\" is not \"true\""));
}

#[tokio::test]
async fn a_pod_refused_its_sidecar_is_changed_only_by_the_warning_annotation() {
    for (enabled, user) in [("true", "jane"), ("yes", CONTROLLER)] {
        let mut answer = answer_to(review(&json!({"dapr.io/enabled": enabled}), user)).await;
        let path = "/metadata/annotations/sidecar-injector.dapr.io~1skipped";
        let warning = answer["response"]["warnings"][0].clone();
        assert_eq!(take_patch(&mut answer).unwrap(), json!([{"op": "add", "path": path, "value": warning}]));
    }
}

#[tokio::test]
async fn a_skipped_pod_without_room_for_the_reason_is_still_marked_for_the_guard() {
    let text = "x".repeat((256 << 10) - 100);
    let mut answer = answer_to(review(&json!({"dapr.io/enabled": "true", "text": text}), "jane")).await;
    assert_eq!(answer["response"]["allowed"], true);
    let mark = json!({"op": "add", "path": "/metadata/annotations/sidecar-injector.dapr.io~1skipped", "value": ""});
    assert_eq!(crate::support::take_patch(&mut answer), Some(json!([mark])));
}

#[test]
fn huge_components_concern_only_pods_that_ask_for_them() {
    let (config, _) = settings();
    for container in [json!({"image": "x".repeat(100 << 10)}), json!({"args": vec![""; 2000]})] {
        let component = |number| ComponentResource {
            name: format!("c{number}"),
            container: Some(container.to_string()),
            ..ComponentResource::default()
        };
        let components: Vec<_> = (0..11).map(component).collect();
        let outcome = |annotations: &Value| {
            answered(&config, &json!({"metadata": {"annotations": annotations}}), &components).outcome.name()
        };
        let mut annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"});
        assert_eq!(outcome(&annotations), ("injected", ""));
        annotations["dapr.io/inject-pluggable-components"] = "true".into();
        assert_eq!(outcome(&annotations), ("denied", "too_large"));
    }
}

#[tokio::test]
async fn an_unreadable_pod_that_wants_a_sidecar_is_denied_with_the_reason() {
    let body = review(&json!({"dapr.io/enabled": "true"}), CONTROLLER).replace("[{\"name\":\"app\"}]", "\"many\"");
    let answer = answer_to(body).await;
    let message = answer["response"]["status"]["message"].as_str().unwrap();
    assert!(message.starts_with("could not unmarshal raw object: ") && message.contains("many"), "{message}");
}

#[tokio::test]
async fn the_message_of_a_refusal_is_short() {
    let body = review(&json!({"dapr.io/enabled": "true"}), CONTROLLER);
    let huge = format!("\"{}\"", "x".repeat(3 << 20));
    for body in [body.replace("[{\"name\":\"app\"}]", &huge), huge] {
        let answer = answer_to(body).await;
        let message = answer["response"]["status"]["message"].as_str().unwrap();
        assert!(message.len() < 500, "{}", message.len());
    }
}

#[tokio::test]
async fn an_answer_repeats_no_long_text_of_its_review() {
    let long = "x".repeat(100_000);
    let answer = answer_to(json!({"apiVersion": long, "kind": long, "request": {"uid": long}}).to_string()).await;
    assert!(answer.to_string().len() < 1000, "{}", answer.to_string().len());
}

#[tokio::test(start_paused = true)]
async fn whoever_floods_the_webhook_does_not_fill_the_log() {
    let lines = LogLines::of("injector");
    let (config, anchors) = settings();
    let (webhook, _) = webhook(&config, anchors, ClusterState::default());
    let enabled = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"});
    let mut wants_components = enabled.clone();
    wants_components["dapr.io/inject-pluggable-components"] = json!("true");
    let namespace = format!("\"{}\"", "n".repeat(20 << 10));
    for made_up in [review(&enabled, "jane"), review(&enabled, CONTROLLER), review(&wants_components, CONTROLLER)] {
        let made_up = made_up.replace("\"shop\"", &namespace);
        ask(&webhook, "/mutate", "application/json", made_up).await;
    }
    for _ in 0..2000 {
        ask(&webhook, "/mutate", "application/json", "nonsense").await;
        ask(&webhook, "/mutate", "text/plain", "nonsense").await;
    }
    let lengths: Vec<usize> = lines.all().iter().map(String::len).collect();
    assert_eq!(lengths.len(), 1000);
    assert!(lengths.iter().all(|length| *length < 1024), "{lengths:?}");
}

#[tokio::test]
async fn without_trust_anchors_a_pod_that_wants_a_sidecar_is_denied() {
    let (config, _) = settings();
    let (_tx, none) = tokio::sync::watch::channel(None);
    let enabled = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"});
    let (webhook, _) = webhook(&config, none, ClusterState::default());
    let (_, _, body) = ask(&webhook, "/mutate", "application/json", review(&enabled, CONTROLLER)).await;
    let answer: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(answer["response"]["allowed"], false);
}

#[tokio::test]
async fn an_unreadable_body_is_refused_with_the_reason() {
    let (config, anchors) = settings();
    let (webhook, _) = webhook(&config, anchors, ClusterState::default());
    for (error, status, text) in [
        (BodyError::TooLarge { limit: 9 }, 413, "body exceeds 9 bytes\n"),
        (BodyError::TooSlow, 408, "body was not received in time\n"),
        (BodyError::NoRoom, 503, "too many requests in flight, try again\n"),
        (BodyError::Broken, 400, "empty body\n"),
    ] {
        let failing = Body::from_stream(futures::stream::iter([Err::<String, _>(error)]));
        let (found, _, body) = ask(&webhook, "/mutate", "application/json", failing).await;
        assert_eq!((found, body.as_slice()), (status, text.as_bytes()));
    }
}

#[tokio::test]
async fn the_content_type_may_have_a_charset() {
    let (config, anchors) = settings();
    let (webhook, _) = webhook(&config, anchors, ClusterState::default());
    let (status, ..) = ask(&webhook, "/mutate", "application/json; charset=utf-8", "{}").await;
    assert_eq!(status, 200);
    assert_eq!(ask(&webhook, "/mutate", "text/plain", "{}").await.0, 415);
}

#[tokio::test]
async fn a_review_without_a_request_is_denied() {
    let answer = answer_to(json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}).to_string()).await;
    assert_eq!(answer["response"]["allowed"], false);
    assert_eq!(answer["kind"], "AdmissionReview");
}

#[tokio::test]
async fn deeply_nested_bodies_do_not_overflow_the_stack() {
    let nested = format!("{}{}", "[".repeat(200_000), "]".repeat(200_000));
    let object =
        json!({"request": {"uid": "u", "kind": {"kind": "Pod"}, "userInfo": {"username": CONTROLLER}}}).to_string();
    let inside = object.replace("\"kind\":{\"kind\"", &format!("\"object\":{nested},\"kind\":{{\"kind\""));
    for body in [nested, inside] {
        assert_eq!(answer_to(body).await["response"]["allowed"], false);
    }
}

#[tokio::test]
async fn the_audit_annotation_has_the_outcome_for_a_pod_that_wants_a_sidecar() {
    for (annotations, wanted) in [
        (json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"}), json!({"sidecar": "injected"})),
        (json!({"dapr.io/enabled": "true", "dapr.io/app-id": "A"}), json!({"sidecar": "denied: app_id"})),
        (json!({"dapr.io/enabled": "yes"}), json!({"sidecar": "almost_asked"})),
        (json!({}), Value::Null),
    ] {
        assert_eq!(answer_to(review(&annotations, CONTROLLER)).await["response"]["auditAnnotations"], wanted);
    }
}

#[tokio::test]
async fn a_pod_that_already_has_a_sidecar_has_no_audit_annotation() {
    let enabled = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"});
    let mut again: Value = serde_json::from_str(&review(&enabled, CONTROLLER)).unwrap();
    again["request"]["object"]["spec"]["containers"] = json!([{"name": "app"}, {"name": "daprd"}]);
    assert_eq!(answer_to(again.to_string()).await["response"]["auditAnnotations"], Value::Null);
}

#[tokio::test]
async fn each_outcome_is_counted() {
    let (config, anchors) = settings();
    let (webhook, registry) = webhook(&config, anchors, ClusterState::default());
    let enabled = |id: &str| json!({"dapr.io/enabled": "true", "dapr.io/app-id": id});
    for body in [
        review(&enabled("web"), CONTROLLER),
        review(&enabled("web"), "jane"),
        review(&enabled("B_AD"), CONTROLLER),
        review(&json!({}), "jane"),
        "nonsense".to_owned(),
        String::new(),
    ] {
        ask(&webhook, "/mutate", "application/json", body).await;
    }
    let text = runtime::metrics::exposition(&registry).unwrap();
    for line in [
        "dapr_injector_sidecar_injection_requests_total 6",
        "dapr_sidecar_injection_requests_total 6",
        "dapr_injector_sidecar_injection_succeeded_total{app_id=\"web\"} 1",
        "dapr_injector_sidecar_injection_failed_total{app_id=\"web\",reason=\"pod_patch\"} 1",
        "dapr_injector_sidecar_injection_failed_total{app_id=\"\",reason=\"patch\"} 2",
        "dapr_injector_findings_total{problem=\"unlisted\",effect=\"bare\"} 1",
        "dapr_injector_reviews_total{outcome=\"injected\",reason=\"\"} 1",
        "dapr_injector_reviews_total{outcome=\"unlisted\",reason=\"\"} 1",
        "dapr_injector_reviews_total{outcome=\"not_asked\",reason=\"\"} 1",
        "dapr_injector_reviews_total{outcome=\"denied\",reason=\"app_id\"} 1",
        "dapr_injector_reviews_total{outcome=\"denied\",reason=\"undecodable\"} 1",
        "dapr_injector_review_duration_seconds_count 6",
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }
    let failures = text.lines().filter(|line| line.starts_with("dapr_injector_sidecar_injection_failed_total"));
    assert_eq!(failures.count(), 2, "{text}");
}

//! The validating webhook: warnings and refusals for a workload whose pods will have trouble.

use injector::core::ClusterState;
use serde_json::{Value, json};
use testkit::ca::TestCa;

use crate::support::{API_SERVER, anchors, ask, chart_env, config, post, webhook};

fn review(object: &Value, old: &Value) -> String {
    let request = json!({
        "uid": "u-1", "kind": {"kind": object["kind"]}, "namespace": "shop", "userInfo": {"username": "jane"},
        "object": object, "oldObject": old,
    });
    json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request}).to_string()
}

/// The response to a review of `object`, formerly `old`, with the flag `--advice`.
async fn response(advice: &str, object: &Value, old: &Value) -> Value {
    let config = config(&chart_env(), &["--advice", advice]).unwrap();
    let (webhook, _) = webhook(&config, anchors(&TestCa::new().root_pem()), ClusterState::default());
    let (status, _, body) = ask(&webhook, "/advise", "application/json", review(object, old)).await;
    assert_eq!(status, 200);
    let mut answer: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(answer["kind"], "AdmissionReview");
    answer["response"].take()
}

async fn warnings(object: &Value) -> Vec<String> {
    let response = response("warn", object, &Value::Null).await;
    assert_eq!((&response["uid"], &response["allowed"]), (&json!("u-1"), &json!(true)), "{response}");
    assert_eq!(response["patch"], Value::Null);
    let warnings = response["warnings"].as_array().into_iter().flatten();
    warnings.map(|warning| warning.as_str().unwrap().to_owned()).collect()
}

fn template(annotations: &Value) -> Value {
    json!({"metadata": {"annotations": annotations}, "spec": {"containers": [{"name": "app"}]}})
}

fn workload(kind: &str, annotations: &Value) -> Value {
    let spec = match kind {
        "CronJob" => json!({"jobTemplate": {"spec": {"template": template(annotations)}}}),
        _ => json!({"template": template(annotations)}),
    };
    json!({"kind": kind, "metadata": {"name": "web"}, "spec": spec})
}

const NEW: Value = Value::Null;

#[tokio::test]
async fn every_kind_of_workload_gets_warnings_about_its_pod_template() {
    let annotations = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "web", "dapr.io/app-port": "eighty"});
    for kind in ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"] {
        let told = warnings(&workload(kind, &annotations)).await;
        assert_eq!(told, ["dapr.io/app-port: \"eighty\" is not an integer: it is ignored"], "{kind}");
    }
    for kind in ["Job", "CronJob"] {
        let told = warnings(&workload(kind, &annotations)).await;
        assert!(told.len() == 2 && told[0].starts_with("dapr.io/enable-native-sidecar: a Job waits"), "{told:?}");
    }
}

#[tokio::test]
async fn a_template_whose_pods_would_be_refused_gets_a_warning_of_one_line() {
    let told = warnings(&workload("Deployment", &json!({"dapr.io/enabled": "true"}))).await;
    let wanted = "pod template: value for the dapr.io/app-id annotation is empty: the API server refuses the pod";
    assert_eq!(told, [wanted]);
    let long = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "A".repeat(60)});
    let told = warnings(&workload("Deployment", &long)).await;
    assert!(told[0].contains("no more than 63 characters a lowercase") && !told[0].contains('\n'), "{told:?}");
}

#[tokio::test]
async fn a_name_in_the_template_is_no_app_id_because_its_pods_get_other_names() {
    let mut named = workload("Deployment", &json!({"dapr.io/enabled": "true"}));
    named["spec"]["template"]["metadata"]["name"] = json!("web");
    let told = warnings(&named).await;
    assert!(told.len() == 1 && told[0].contains("dapr.io/app-id annotation is empty"), "{told:?}");
    named["kind"] = json!("StatefulSet");
    assert_eq!(warnings(&named).await, Vec::<String>::new());
}

#[tokio::test]
async fn annotations_on_the_workload_instead_of_its_template_get_a_warning() {
    let mut misplaced = workload("Deployment", &json!({}));
    misplaced["metadata"]["annotations"] = json!({"dapr.io/app-id": "web", "dapr.io/enabled": "true", "other": ""});
    let told = warnings(&misplaced).await;
    assert!(told[0].starts_with("dapr.io/enabled: is set on the Deployment, not on its pods"), "{told:?}");
    assert_eq!(told.len(), 2, "{told:?}");
}

#[tokio::test]
async fn a_misspelt_annotation_that_would_enable_dapr_gets_a_warning() {
    let annotations = json!({"dapr.io/app-id": "web", "dapr.io/enable": "true"});
    let told = warnings(&workload("Deployment", &annotations)).await;
    let wanted = "dapr.io/enable: is not an annotation of Dapr (did you mean dapr.io/enabled?): no sidecar is injected";
    assert_eq!(told, [wanted]);
    for without in [json!({"dapr.io/enable": "false"}), json!({"dapr.io/enabled": "false", "dapr.io/enable": "true"})] {
        assert_eq!(warnings(&workload("Deployment", &without)).await, Vec::<String>::new(), "{without}");
    }
}

#[tokio::test]
async fn valid_unchanged_and_owned_workloads_get_no_warning() {
    let bad = json!({"dapr.io/enabled": "yes"});
    let mut owned = workload("ReplicaSet", &bad);
    owned["metadata"]["ownerReferences"] = json!([{"kind": "Deployment"}]);
    let mut scaled = workload("Deployment", &bad);
    scaled["spec"]["replicas"] = json!(5);
    let right = json!({"dapr.io/enabled": "true", "dapr.io/app-id": "web"});
    for (object, old) in [
        (workload("Deployment", &right), NEW),
        (workload("Deployment", &json!({})), NEW),
        (json!({"kind": "Deployment", "spec": "nonsense"}), NEW),
        (owned, NEW),
        (scaled, workload("Deployment", &bad)),
    ] {
        assert_eq!(response("deny", &object, &old).await, json!({"uid": "u-1", "allowed": true}), "{object}");
    }
    let changed = response("warn", &workload("Deployment", &bad), &workload("Deployment", &right)).await;
    assert_eq!(changed["warnings"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn deny_refuses_only_workloads_whose_pods_would_miss_their_sidecar() {
    for (annotations, is_fatal) in [
        (json!({"dapr.io/enabled": "yes"}), true),
        (json!({"dapr.io/enabled": "true"}), true),
        (json!({"dapr.io/enabled": "true", "dapr.io/app-id": "web", "dapr.io/app-port": "eighty"}), false),
    ] {
        let object = workload("Deployment", &annotations);
        let denied = response("deny", &object, &Value::Null).await;
        assert_eq!(denied["allowed"], !is_fatal, "{denied}");
        assert_eq!(denied["status"]["message"].is_string(), is_fatal, "{denied}");
        assert_eq!(response("warn", &object, &Value::Null).await["allowed"], true);
    }
}

#[tokio::test]
async fn an_update_that_annotates_the_workload_instead_of_its_template_gets_a_warning() {
    let before = workload("Deployment", &json!({}));
    let mut after = before.clone();
    after["metadata"]["annotations"] = json!({"dapr.io/enabled": "true"});
    let told = response("warn", &after, &before).await["warnings"][0].take();
    assert!(told.as_str().unwrap().starts_with("dapr.io/enabled: is set on the Deployment"), "{told}");
}

/// The API server does not repeat a request whose connection ends.
#[tokio::test]
async fn each_answer_is_counted_and_is_the_last_on_its_connection() {
    let config = config(&chart_env(), &["--advice", "deny"]).unwrap();
    let (webhook, registry) = webhook(&config, anchors(&TestCa::new().root_pem()), ClusterState::default());
    for (annotations, result) in [
        (json!({"dapr.io/enabled": "true", "dapr.io/app-id": "web"}), "silent"),
        (json!({"dapr.io/enabled": "true", "dapr.io/app-id": "web", "dapr.io/app-port": "eighty"}), "warned"),
        (json!({"dapr.io/enabled": "yes"}), "denied"),
    ] {
        let body = review(&workload("Deployment", &annotations), &Value::Null);
        let answer = post(&webhook, "/advise", API_SERVER, body).await;
        assert_eq!(answer.headers()["connection"], "close");
        let text = runtime::metrics::exposition(&registry).unwrap();
        assert!(text.contains(&format!("dapr_injector_advice_total{{result=\"{result}\"}} 1\n")), "{text}");
    }
}

#[tokio::test]
async fn a_workload_that_wants_no_sidecar_is_not_refused_for_it() {
    let mut without = workload("Deployment", &json!({}));
    without["metadata"]["annotations"] = json!({"dapr.io/enabled": "false"});
    assert_eq!(response("deny", &without, &Value::Null).await["allowed"], true);
}

#[tokio::test]
async fn a_workload_larger_than_any_that_runs_is_accepted_without_advice() {
    let bad = workload("Deployment", &json!({"dapr.io/enabled": "yes"}));
    assert_eq!(response("deny", &bad, &Value::Null).await["allowed"], false);
    for filler in [json!(vec![0; 10_000]), json!("x".repeat(512 << 10))] {
        let mut large = bad.clone();
        large["spec"]["filler"] = filler;
        assert_eq!(response("deny", &large, &Value::Null).await, json!({"uid": "u-1", "allowed": true}));
    }
}

#[tokio::test]
async fn a_malformed_review_is_allowed() {
    let config = config(&chart_env(), &["--advice", "deny"]).unwrap();
    let (_tx, no_anchors) = tokio::sync::watch::channel(None);
    let (webhook, _) = webhook(&config, no_anchors, ClusterState::default());
    for body in ["nonsense", "{}", r#"{"request": {"object": 5}}"#] {
        let (status, _, body) = ask(&webhook, "/advise", "application/json", body).await;
        let answer: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!((status, &answer["response"]["allowed"]), (200, &json!(true)));
    }
}

#[tokio::test]
async fn a_resource_of_dapr_gets_warnings_when_it_changes_and_is_never_refused() {
    let component = |type_name: &str| {
        let spec = json!({"type": type_name, "version": "v1", "metadata": [], "ignoreErrors": true});
        json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "carts"}, "spec": spec})
    };
    let (wrong, right) = (component("state.in-memroy"), component("state.in-memory"));
    let wanted = "DAPR1003 spec.type: there is no component type \"state.in-memroy\"; write \"state.in-memory\" \
                  (otherwise sidecars start without the component)";
    for old in [&NEW, &right] {
        let response = response("deny", &wrong, old).await;
        assert_eq!((&response["allowed"], &response["warnings"]), (&json!(true), &json!([wanted])));
    }
    assert_eq!(response("warn", &wrong, &wrong).await["warnings"], Value::Null);
    assert_eq!(warnings(&right).await, Vec::<String>::new());
}

#[tokio::test]
async fn a_workload_without_the_token_that_its_sidecar_needs_gets_a_warning() {
    let mut deployment =
        workload("Deployment", &json!({"dapr.io/enabled": "true", "dapr.io/app-id": "web", "a": null}));
    deployment["spec"]["template"]["spec"]["automountServiceAccountToken"] = false.into();
    let told = warnings(&deployment).await;
    assert!(told.len() == 1 && told[0].contains("dapr.io/disable-builtin-k8s-secret-store"), "{told:?}");
}

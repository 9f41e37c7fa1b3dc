//! Pods that admission policies and the API server must accept.

use serde_json::{Value, json};

use crate::support::{answered, chart_env, config, dapr_pod, names, patched};

fn injected(flags: &[&str], annotations: &Value) -> Value {
    let spec =
        json!({"containers": [{"name": "app"}, {"name": "store"}], "volumes": [{"name": "own", "emptyDir": {}}]});
    let pod = dapr_pod(annotations, &spec);
    patched(&pod, &answered(&config(&chart_env(), flags).unwrap(), &pod, &[]))
}

#[test]
fn on_request_the_added_empty_dirs_have_a_limit_and_those_of_the_pod_stay() {
    let sockets = json!({"dapr.io/unix-domain-socket-path": "/sockets", "dapr.io/pluggable-components": "store"});
    let limits = |flags: &[&str]| -> Value {
        let volumes = injected(flags, &sockets)["spec"]["volumes"].take();
        volumes.as_array().unwrap().iter().filter_map(|it| Some(it.get("emptyDir")?["sizeLimit"].clone())).collect()
    };
    assert_eq!(limits(&[]), json!([null, null, null]));
    assert_eq!(limits(&["--empty-dir-size-limit=1Gi"]), json!([null, "1Gi", "1Gi"]));
    let refusal = config(&chart_env(), &["--empty-dir-size-limit=1GB"]).map(drop).unwrap_err().to_string();
    assert!(refusal.starts_with("--empty-dir-size-limit") && refusal.contains("1GB"), "{refusal}");
}

#[test]
fn a_token_that_a_later_webhook_turns_off_is_reported_if_the_sidecar_needs_it() {
    for (is_disabled, has_token, findings) in [("false", false, 1), ("true", false, 0), ("false", true, 0)] {
        let mut pod = injected(&[], &json!({"dapr.io/disable-builtin-k8s-secret-store": is_disabled}));
        pod["spec"]["automountServiceAccountToken"] = has_token.into();
        let again = answered(&config(&chart_env(), &[]).unwrap(), &pod, &[]);
        assert_eq!(again.findings.len(), findings, "{is_disabled} {has_token}");
    }
}

#[test]
fn a_variable_without_its_secret_or_its_key_is_left_out() {
    let pod = injected(&[], &json!({"dapr.io/env-from-secret": "=a:b,A=,B=db:password,C=:key,D=db: "}));
    let env = &pod["spec"]["containers"][2]["env"];
    assert_eq!(names(env).into_iter().filter(|name| name.len() < 2).collect::<Vec<_>>(), ["B"]);
    assert!(env.as_array().unwrap().contains(&json!({"name": "DAPR_ENV_KEYS", "value": "B"})), "{env}");
}

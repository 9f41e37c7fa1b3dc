//! `GOMEMLIMIT` from the sidecar's memory limit.

use serde_json::{Value, json};

use crate::support::{answered, chart_env, config, dapr_pod, patched};

const ON: &str = "--go-mem-limit";
const DEFAULT_LIMIT: &str = r#"--sidecar-resources={"limits":{"memory":"1G"}}"#;

/// The sidecar's variables of that name.
fn limits(flags: &[&str], annotations: &Value) -> Vec<Value> {
    let pod = dapr_pod(annotations, &json!({"containers": [{"name": "app"}]}));
    let pod = patched(&pod, &answered(&config(&chart_env(), flags).unwrap(), &pod, &[]));
    let env = pod["spec"]["containers"][1]["env"].as_array().unwrap();
    env.iter().filter(|variable| variable["name"] == "GOMEMLIMIT").map(|variable| variable["value"].clone()).collect()
}

#[test]
fn it_is_nine_tenths_of_the_limit_that_the_sidecar_gets() {
    let limited = |limit: &str| json!({"dapr.io/sidecar-memory-limit": limit});
    assert_eq!(limits(&[ON, DEFAULT_LIMIT], &limited("256Mi")), ["241591910"]);
    assert_eq!(limits(&[ON], &limited("1e15")), ["900000000000000"]);
    assert_eq!(limits(&[ON, DEFAULT_LIMIT], &json!({})), ["900000000"]);
    for annotations in [json!({}), limited("0"), limited("100m"), limited("16Ei"), limited("much")] {
        assert_eq!(limits(&[ON], &annotations), [""; 0], "{annotations}");
    }
    assert_eq!(limits(&[DEFAULT_LIMIT], &limited("256Mi")), [""; 0], "it is off by default");
}

#[test]
fn the_value_of_the_pod_stays() {
    assert_eq!(limits(&[ON, DEFAULT_LIMIT], &json!({"dapr.io/env": "A=1,GOMEMLIMIT=off"})), ["off"]);
    assert_eq!(limits(&[ON, DEFAULT_LIMIT], &json!({"dapr.io/env-from-secret": "GOMEMLIMIT=go:limit"})), [Value::Null]);
}

//! Sysctls for short TCP keepalives.

use serde_json::{Value, json};

use crate::support::{answered, chart_env, config, dapr_pod, patched};

/// The security context of a pod with this spec after its injection.
fn security(flags: &[&str], mut spec: Value) -> Value {
    spec["containers"] = json!([{"name": "app"}]);
    let pod = dapr_pod(&json!({}), &spec);
    patched(&pod, &answered(&config(&chart_env(), flags).unwrap(), &pod, &[]))["spec"]["securityContext"].clone()
}

#[test]
fn the_sysctls_are_added_to_what_the_pod_has() {
    let [time, interval, probes] = [("time", "10"), ("intvl", "3"), ("probes", "3")]
        .map(|(name, value)| json!({"name": format!("net.ipv4.tcp_keepalive_{name}"), "value": value}));
    let other = json!({"name": "net.ipv4.tcp_syncookies", "value": "1"});
    for (before, after) in [
        (Value::Null, json!({"sysctls": [time, interval, probes]})),
        (json!({"fsGroup": 1}), json!({"fsGroup": 1, "sysctls": [time, interval, probes]})),
        (json!({"sysctls": [other]}), json!({"sysctls": [other, time, interval, probes]})),
    ] {
        assert_eq!(security(&["--tcp-keepalive"], json!({"securityContext": before})), after);
        assert_eq!(security(&[], json!({"securityContext": before})), before);
    }
}

#[test]
fn a_pod_that_has_its_own_keepalives_or_may_have_no_sysctls_gets_none() {
    for spec in [
        json!({"securityContext": {"sysctls": [{"name": "net/ipv4/tcp_keepalive_time", "value": "600"}]}}),
        json!({"hostNetwork": true}),
        json!({"os": {"name": "windows"}}),
    ] {
        assert_eq!(security(&["--tcp-keepalive"], spec.clone()), spec["securityContext"], "{spec}");
    }
}

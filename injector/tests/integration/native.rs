//! Native sidecars: daprd as an init container with `restartPolicy: Always`.

use injector::args::Config;
use injector::core::finding::PodFinding;
use serde_json::{Value, json};

use crate::support::{answered, chart_env, config, dapr_pod, names, patched};

fn installation(native: &str, flags: &[&str]) -> Config {
    let mut env = chart_env();
    env.insert("NATIVE_SIDECAR_ENABLED".to_owned(), native.to_owned());
    config(&env, flags).unwrap()
}

fn of_job(mut pod: Value) -> Value {
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "nightly", "uid": "u", "controller": true});
    pod["metadata"]["ownerReferences"] = json!([owner]);
    pod
}

fn injected(config: &Config, pod: &Value) -> Value {
    patched(pod, &answered(config, pod, &[]))["spec"].clone()
}

fn sidecar(spec: &Value) -> &Value {
    let lists = [&spec["containers"], &spec["initContainers"]];
    let mut all = lists.into_iter().filter_map(Value::as_array).flatten();
    all.find(|container| container["name"] == "daprd").unwrap()
}

#[test]
fn the_app_starts_after_the_sidecar_which_does_not_wait_for_the_app() {
    let spec = injected(&installation("true", &[]), &dapr_pod(&json!({}), &json!({"containers": [{"name": "app"}]})));
    let probe = &sidecar(&spec)["startupProbe"];
    assert_eq!(probe["httpGet"], json!({"path": "/v1.0/healthz/outbound", "port": 3501}));
    assert_eq!((&probe["periodSeconds"], &probe["failureThreshold"]), (&json!(1), &json!(600)));
}

#[test]
fn a_native_sidecar_has_the_arguments_of_any_other() {
    let annotations = json!({"dapr.io/graceful-shutdown-seconds": "7", "dapr.io/block-shutdown-duration": "5s"});
    let pod = dapr_pod(&annotations, &json!({"containers": [{"name": "app"}]}));
    let [native, classic] = ["true", "false"].map(|native| injected(&installation(native, &[]), &pod));
    assert_eq!(sidecar(&native)["args"], sidecar(&classic)["args"]);
    assert_eq!(native["containers"].as_array().unwrap()[..], classic["containers"].as_array().unwrap()[..1]);
}

#[test]
fn a_startup_probe_that_would_block_the_pod_is_omitted() {
    let native = installation("true", &[]);
    let spec = json!({"containers": [{"name": "app"}, {"name": "own"}]});
    for (config, annotations) in [
        (&installation("false", &[]), json!({})),
        (&native, json!({"dapr.io/enable-debug": "true"})),
        (&native, json!({"dapr.io/pluggable-components": "own"})),
        (&native, json!({"dapr.io/sidecar-startup-probe-threshold": "0"})),
    ] {
        let spec = injected(config, &dapr_pod(&annotations, &spec));
        assert_eq!(sidecar(&spec)["startupProbe"], Value::Null, "{annotations}");
    }
}

#[test]
fn the_sidecar_can_be_the_first_init_container_to_serve_the_others() {
    let spec = json!({
        "initContainers": [{"name": "own", "restartPolicy": "Always"}, {"name": "migrate"}],
        "containers": [{"name": "app"}],
    });
    let annotations = json!({"dapr.io/pluggable-components": "own", "dapr.io/unix-domain-socket-path": "/socks"});
    let pod = dapr_pod(&annotations, &spec);
    let last = injected(&installation("true", &[]), &pod);
    assert_eq!(names(&last["initContainers"]), ["own", "migrate", "daprd"]);
    assert_eq!(last["initContainers"][1], spec["initContainers"][1]);

    let first = injected(&installation("true", &["--native-sidecar-first"]), &pod);
    assert_eq!(names(&first["initContainers"]), ["own", "daprd", "migrate"]);
    assert_eq!(first["initContainers"][2]["env"], first["containers"][0]["env"]);
    assert_eq!(
        first["initContainers"][2]["volumeMounts"],
        json!([{"name": "dapr-unix-domain-socket", "mountPath": "/socks"}])
    );
    assert_eq!(names(&first["initContainers"][0]["env"])[0], "DAPR_COMPONENT_SOCKETS_FOLDER");
}

#[test]
fn the_installation_can_limit_native_sidecars_to_jobs() {
    let jobs = installation("jobs", &[]);
    let plain = dapr_pod(&json!({}), &json!({"containers": [{"name": "app"}]}));
    assert_eq!(names(&injected(&jobs, &plain)["containers"]), ["app", "daprd"]);
    assert_eq!(names(&injected(&jobs, &of_job(plain))["initContainers"]), ["daprd"]);
    let classic =
        dapr_pod(&json!({"dapr.io/enable-native-sidecar": "false"}), &json!({"containers": [{"name": "app"}]}));
    assert_eq!(names(&injected(&jobs, &of_job(classic))["containers"]), ["app", "daprd"], "the pod's annotation wins");
}

#[test]
fn a_job_that_its_sidecar_keeps_running_gets_a_warning() {
    let told = |native: &str, pod: &Value| -> Vec<String> {
        let findings = answered(&installation(native, &[]), pod, &[]).findings;
        findings.iter().map(PodFinding::to_string).collect()
    };
    let plain = dapr_pod(&json!({}), &json!({"containers": [{"name": "app"}]}));
    let job = of_job(plain.clone());
    let texts = told("false", &job);
    assert!(texts.len() == 1 && texts[0].starts_with("dapr.io/enable-native-sidecar: "), "{texts:?}");
    assert!(texts[0].contains("/v1.0/shutdown"), "{texts:?}");
    for (native, pod) in [("false", &plain), ("true", &job), ("jobs", &job)] {
        assert_eq!(told(native, pod), Vec::<String>::new(), "{native}");
    }
}

//! Compares the injector's answers with those of upstream's injector, which `tests/golden/recorder` recorded.
//! Each case must get upstream's answer, warnings apart. `differences.json` lists the exceptions, each with its reason
//! and the expected answer; a listed case that no longer differs fails. `warnings.txt` holds the warnings, which
//! upstream does not send.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use injector::core::ClusterState;
use injector::core::annotations::{ALL, INJECT_COMPONENTS, STARTUP_THRESHOLD};
use injector::core::components::ComponentResource;
use injector::core::context::Mtls;
use injector::core::glob::Glob;
use literals::quantity;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::{anchors, ask, config, owners, take_patch, webhook};

#[derive(Deserialize)]
#[expect(clippy::struct_field_names, reason = "the names of the file")]
struct Cases {
    env: BTreeMap<String, String>,
    anchors: String,
    cases: Vec<Case>,
    quantities: Vec<String>,
    globs: Vec<(String, String)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Case {
    name: String,
    #[serde(default)]
    env: BTreeMap<String, String>,
    scheduler: Option<bool>,
    mtls: Option<bool>,
    #[serde(default)]
    components: Vec<Component>,
    user: Option<Value>,
    pod: Option<Value>,
    body: Option<String>,
    content_type: Option<String>,
    path: Option<String>,
}

#[derive(Deserialize)]
struct Component {
    name: String,
    container: Option<String>,
    scopes: Vec<String>,
}

#[derive(Deserialize)]
struct Upstream {
    cases: BTreeMap<String, Value>,
    quantities: BTreeMap<String, String>,
    globs: Vec<String>,
}

#[derive(Deserialize, Serialize)]
struct Difference {
    reason: String,
    ours: Value,
}

fn golden<T: serde::de::DeserializeOwned>(file: &str) -> T {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(file);
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// The answer in the recorder's format, and the warnings.
async fn answer(all: &Cases, case: &Case) -> (Value, Vec<String>) {
    let mut env = all.env.clone();
    env.extend(case.env.clone());
    env.retain(|_, value| value != "<unset>");
    let scheduler = format!("--scheduler-enabled={}", case.scheduler.unwrap_or(true));
    let config = config(&env, &[&scheduler]).unwrap();
    let (webhook, _) = webhook(&config, anchors(&all.anchors), cluster_state(case));
    let body = case.body.clone().unwrap_or_else(|| review(case).to_string());
    let path = case.path.as_deref().unwrap_or("/mutate");
    let content_type = case.content_type.as_deref().unwrap_or("application/json");
    let (status, content_type, body) = ask(&webhook, path, content_type, body).await;
    let mut record = json!({"status": status, "contentType": content_type});
    let Ok(mut review) = serde_json::from_slice::<Value>(&body) else {
        record["text"] = String::from_utf8(body).unwrap().into();
        return (record, Vec::new());
    };
    if let Some(patch) = take_patch(&mut review) {
        record["patch"] = patch;
    }
    let response = review["response"].as_object_mut().unwrap();
    response.shift_remove("auditAnnotations");
    let warnings = response.shift_remove("warnings");
    record["review"] = review;
    (record, warnings.map(|found| serde_json::from_value(found).unwrap()).unwrap_or_default())
}

fn review(case: &Case) -> Value {
    let controller = json!({"username": "system:serviceaccount:kube-system:replicaset-controller"});
    let mut pod = json!(case.pod);
    // The answers were recorded before upstream asked for an owner of these pods.
    if pod["metadata"]["annotations"][INJECT_COMPONENTS.key].is_string() {
        pod["metadata"]["ownerReferences"] = owners();
    }
    json!({
        "apiVersion": "admission.k8s.io/v1",
        "kind": "AdmissionReview",
        "request": {
            "uid": "7f0e3a52-0000-4000-8000-000000000001",
            "kind": {"group": "", "version": "v1", "kind": "Pod"},
            "namespace": "shop",
            "operation": "CREATE",
            "userInfo": case.user.clone().unwrap_or(controller),
            "object": pod,
        },
    })
}

fn cluster_state(case: &Case) -> ClusterState {
    let component = |component: &Component| ComponentResource {
        name: component.name.clone(),
        container: component.container.clone(),
        scopes: component.scopes.clone(),
    };
    let components = case.components.iter().map(component).collect();
    let mtls = case.mtls.map(|enabled| if enabled { Mtls::On } else { Mtls::Off });
    ClusterState { mtls, components: BTreeMap::from([("shop".to_owned(), components)]), ..ClusterState::default() }
}

#[tokio::test]
async fn every_answer_is_upstreams_except_the_listed_differences() {
    let all: Cases = golden("cases.json");
    let upstream: Upstream = golden("upstream.json");
    let mut differences: BTreeMap<String, Difference> = golden("differences.json");
    let names: BTreeSet<&String> = all.cases.iter().map(|case| &case.name).collect();
    assert_eq!(names, upstream.cases.keys().collect(), "record the cases again");
    let unknown: Vec<_> = differences.keys().filter(|name| !names.contains(name)).collect();
    assert!(unknown.is_empty(), "differences of no case: {unknown:?}");
    let (mut wrong, mut warnings) = (String::new(), String::new());
    for case in &all.cases {
        let (ours, warned) = answer(&all, case).await;
        for warning in warned {
            writeln!(warnings, "{}\n    {warning}", case.name).unwrap();
        }
        let theirs = &upstream.cases[&case.name];
        match differences.get_mut(&case.name) {
            None if ours != *theirs => {
                writeln!(wrong, "{}\n  upstream: {theirs}\n  ours:     {ours}", case.name).unwrap();
            }
            Some(_) if ours == *theirs => writeln!(wrong, "{}: no longer a difference", case.name).unwrap(),
            Some(difference) if ours == difference.ours => {}
            Some(difference) if std::env::var_os("UPDATE_GOLDEN").is_some() => difference.ours = ours,
            Some(difference) => {
                writeln!(wrong, "{}\n  listed: {}\n  ours:   {ours}", case.name, difference.ours).unwrap();
            }
            None => {}
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    let text = serde_json::to_string_pretty(&differences).unwrap() + "\n";
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/golden/differences.json", &text);
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/golden/warnings.txt", &warnings);
}

#[test]
fn each_annotation_of_upstream_has_a_case() {
    let all: Cases = golden("cases.json");
    let pods: Vec<&Value> = all.cases.iter().filter_map(|case| case.pod.as_ref()).collect();
    let only_ours = [&STARTUP_THRESHOLD];
    for annotation in ALL.iter().filter(|annotation| !only_ours.contains(annotation)) {
        let has_it = |pod: &&Value| pod["metadata"]["annotations"][annotation.key].is_string();
        assert!(
            pods.iter().any(has_it),
            "record a case with {} in cases.json, or add it to `only_ours`",
            annotation.key
        );
    }
}

#[test]
fn what_is_a_quantity_is_one_for_upstream() {
    let all: Cases = golden("cases.json");
    let upstream: Upstream = golden("upstream.json");
    for text in &all.quantities {
        assert_eq!(quantity::parse(text).is_err(), upstream.quantities[text] == "error", "{text:?}");
    }
}

#[test]
fn patterns_match_as_upstreams_do() {
    let all: Cases = golden("cases.json");
    let upstream: Upstream = golden("upstream.json");
    for ((pattern, text), theirs) in all.globs.iter().zip(&upstream.globs) {
        let ours = Glob::parse(pattern).map_or("error".to_owned(), |glob| glob.matches(text).to_string());
        assert_eq!(ours, *theirs, "{pattern:?} {text:?}");
    }
}

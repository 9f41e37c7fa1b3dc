//! Only a pod whose controller exists gets the containers of Components and the default of `dapr.io/env`, so that a
//! forged review cannot read them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use injector::core::ClusterState;
use injector::core::components::ComponentResource;
use injector::core::defaults::NamespaceDefaults;
use injector::owners::Owners;
use injector::webhook::Webhook;
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Fault};
use testkit::ca::TestCa;
use testkit::log::LogLines;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::support::{API_SERVER, anchors, chart_env, config, dapr_pod, names, post, take_patch, webhook};

const ASKS: &str = "dapr.io/inject-pluggable-components";
const ENV: &str = "dapr.io/env";
const PASSWORD: &str = "hunter2";
const HOSTILE: [u8; 4] = [10, 0, 7, 7];
/// API version, kind and resource name of each kind of controller.
const KINDS: [(&str, &str, &str); 5] = [
    ("apps/v1", "ReplicaSet", "replicasets"),
    ("apps/v1", "StatefulSet", "statefulsets"),
    ("apps/v1", "DaemonSet", "daemonsets"),
    ("batch/v1", "Job", "jobs"),
    ("v1", "ReplicationController", "replicationcontrollers"),
];

/// An injector in a cluster whose namespace `bank` has a controller `web` of each kind, a valid Component and an invalid
/// one. `vault` has the same Components, and asks for them by default. `large` has too many.
#[derive(Clone)]
struct Rig {
    webhook: Arc<Webhook>,
    server: ApiServer,
}

fn cluster_state() -> ClusterState {
    let component = |name: &str, container: Value| ComponentResource {
        name: name.to_owned(),
        container: Some(container.to_string()),
        scopes: Vec::new(),
    };
    let declared = vec![
        component("ledger", json!({"image": "ledger", "env": [{"name": "PASSWORD", "value": PASSWORD}]})),
        component("broken", json!({"env": PASSWORD})),
    ];
    let large = vec![component("large", json!({"image": "x".repeat(2 << 20)}))];
    let components = [("bank", declared.clone()), ("vault", declared), ("large", large), ("empty", Vec::new())];
    let defaults = json!({"metadata": {"annotations": {ASKS: "true", "dapr.io/log-level": "debug"}}});
    ClusterState {
        components: components.map(|(namespace, all)| (namespace.to_owned(), all)).into(),
        namespaces: Some(BTreeMap::from([("vault".to_owned(), NamespaceDefaults::of(&defaults).unwrap())])),
        ..ClusterState::default()
    }
}

impl Rig {
    fn new() -> Self {
        Self::with(&[], cluster_state())
    }

    /// One injector for each source of a default of `dapr.io/env`: the Namespace `bank`, and the installation.
    fn with_default_env(value: &str) -> [Self; 2] {
        let defaults = NamespaceDefaults::of(&json!({"metadata": {"annotations": {ENV: value}}})).unwrap();
        let state = ClusterState { namespaces: Some([("bank".to_owned(), defaults)].into()), ..cluster_state() };
        let flag = format!("--annotation-defaults={}", json!({ENV: format!("PROXY={PASSWORD}")}));
        [Self::with(&[], state), Self::with(&[&flag], cluster_state())]
    }

    fn with(flags: &[&str], state: ClusterState) -> Self {
        let server = ApiServer::new();
        for (api_version, _, plural) in KINDS {
            server.serve(&format!("/{}/{api_version}", if api_version == "v1" { "api" } else { "apis" }), plural);
            server.put(plural, "bank", "web", &json!({"metadata": {"uid": "u-1"}}));
        }
        server.put("replicasets", "vault", "web", &json!({"metadata": {"uid": "u-2"}}));
        let config = config(&chart_env(), flags).unwrap();
        let (mut webhook, _) = webhook(&config, anchors(&TestCa::new().root_pem()), state);
        Arc::get_mut(&mut webhook).unwrap().owners = Owners::new(server.client(), 1024);
        Self { webhook, server }
    }

    /// The field `response` of the answer, with its patch decoded.
    async fn post(&self, path: &str, address: [u8; 4], request: &Value) -> Value {
        let answer = post(&self.webhook, path, address, json!({"request": request}).to_string()).await;
        let mut review: Value =
            serde_json::from_slice(&to_bytes(answer.into_body(), usize::MAX).await.unwrap()).unwrap();
        review["response"]["patch"] = take_patch(&mut review).into();
        review["response"].take()
    }

    async fn ask(&self, request: &Value) -> Value {
        self.post("/mutate?timeout=5s", API_SERVER, request).await
    }

    /// The pod that the API server would create.
    async fn admitted(&self, request: &Value) -> Value {
        let mut response = self.ask(request).await;
        assert_eq!(response["allowed"], true, "{response}");
        let patch: json_patch::Patch = serde_json::from_value(response["patch"].take()).unwrap();
        let mut pod = request["object"].clone();
        json_patch::patch(&mut pod, &patch).unwrap();
        pod
    }

    /// Clients that each send a forged review as soon as they have their answer, but at most two a second.
    fn flood(&self, clients: usize, origin: impl Fn(usize) -> ([u8; 4], String)) -> JoinSet<()> {
        let mut flood = JoinSet::new();
        for (address, namespace) in (0..clients).map(origin) {
            let (rig, forged) = (self.clone(), request(&namespace, &owner(&json!({"uid": "guessed"}))));
            flood.spawn(async move {
                loop {
                    tokio::join!(rig.post("/mutate?timeout=5s", address, &forged), sleep(Duration::from_millis(500)));
                }
            });
        }
        flood
    }
}

/// The reference to the ReplicaSet `bank/web`, with other values for some fields.
fn owner(other: &Value) -> Value {
    let mut owner =
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "u-1", "controller": true});
    owner.as_object_mut().unwrap().extend(other.as_object().unwrap().clone());
    json!([owner])
}

/// The review of a pod that asks for the containers of Components.
fn request(namespace: &str, owners: &Value) -> Value {
    let mut pod = dapr_pod(&json!({ASKS: "true"}), &json!({"containers": [{"name": "app"}]}));
    pod["metadata"]["ownerReferences"] = owners.clone();
    json!({"kind": {"kind": "Pod"}, "namespace": namespace, "userInfo": {"groups": ["system:masters"]}, "object": pod})
}

fn real() -> Value {
    request("bank", &owner(&json!({})))
}

fn not_asking(mut request: Value) -> Value {
    request["object"]["metadata"]["annotations"].as_object_mut().unwrap().remove(ASKS);
    request
}

fn preview(mut request: Value) -> Value {
    request["object"]["metadata"]["annotations"]["sidecar-injector.dapr.io/preview"] = json!("true");
    (request["dryRun"], request["userInfo"]) = (json!(true), json!({"username": "jane"}));
    request
}

/// The review of a Deployment with the pod of `request` as its template.
fn of_deployment(mut request: Value) -> Value {
    let template = request["object"].take();
    request["object"] = json!({"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": template}});
    request
}

/// Reviews whose senders may not read the namespace.
fn forged() -> Vec<Value> {
    let wrong = [
        json!({"uid": "guessed"}),
        json!({"uid": ""}),
        json!({"name": "made-up"}),
        json!({"name": "../../../vault/replicasets/web", "uid": "u-2"}),
        json!({"uid": "u-2"}),
        json!({"controller": false}),
        json!({"kind": "Deployment"}),
        json!({"apiVersion": "example.com/v1"}),
    ];
    let owners = wrong.iter().map(owner).chain([Value::Null]);
    let elsewhere = ["", "empty", "large", "unknown"].map(|namespace| request(namespace, &owner(&json!({}))));
    owners.map(|owners| request("bank", &owners)).chain(elsewhere).collect()
}

#[tokio::test(start_paused = true)]
async fn the_pod_of_each_kind_of_controller_gets_the_containers_after_one_lookup() {
    let rig = Rig::new();
    for (api_version, kind, plural) in KINDS {
        let pod = rig.admitted(&request("bank", &owner(&json!({"apiVersion": api_version, "kind": kind})))).await;
        assert_eq!(names(&pod["spec"]["containers"]), ["app", "ledger", "daprd"], "{kind}");
        let last = rig.server.asked().pop().expect("a lookup").path;
        assert!(last.ends_with(&format!("/namespaces/bank/{plural}/web")), "{last}");
    }
    assert_eq!(rig.server.asked().len(), KINDS.len());
}

#[tokio::test(start_paused = true)]
async fn all_reviews_without_a_verified_controller_get_the_same_refusal() {
    let rig = Rig::new();
    let refusal = rig.ask(&request("bank", &Value::Null)).await;
    assert_eq!((&refusal["allowed"], &refusal["patch"]), (&json!(false), &Value::Null));
    assert!(refusal["status"]["message"].as_str().unwrap().contains(ASKS), "{refusal}");
    for forged in forged() {
        assert_eq!(rig.ask(&forged).await, refusal, "{forged}");
    }
    for fault in [Fault::Status(403), Fault::Status(500), Fault::HangUp] {
        rig.server.fail(move |_| Some(fault));
        assert_eq!(rig.ask(&real()).await, refusal, "{fault:?}");
    }
    rig.server.heal();
    rig.admitted(&real()).await;
    rig.server.delete("replicasets", "bank", "web");
    assert_eq!(rig.ask(&real()).await, refusal, "the controller was deleted");
}

#[tokio::test(start_paused = true)]
async fn the_log_says_why_a_controller_was_not_verified() {
    let (lines, rig) = (LogLines::of("injector"), Rig::new());
    rig.server.fail(|_| Some(Fault::Refusal(403, "may not get replicasets")));
    rig.ask(&real()).await;
    let lines = lines.all();
    assert!(lines.iter().any(|line| line.contains("may not get replicasets") && line.contains("web")), "{lines:?}");
}

/// `kubectl dapr restart` compares image and arguments, and takes a refusal for a blocked workload.
#[tokio::test(start_paused = true)]
async fn a_preview_without_a_verified_controller_has_the_same_sidecar_but_no_containers_of_components() {
    let rig = Rig::new();
    let real = rig.admitted(&preview(real())).await;
    assert_eq!(names(&real["spec"]["containers"]), ["app", "ledger", "daprd"]);
    for forged in forged().into_iter().map(preview) {
        let response = rig.ask(&forged).await;
        assert!(!response.to_string().contains(PASSWORD), "{response}");
        let warnings = response["warnings"].as_array().unwrap();
        assert!(warnings.len() == 1 && warnings[0].as_str().unwrap().starts_with(ASKS), "{warnings:?}");
        let pod = rig.admitted(&forged).await;
        assert_eq!(names(&pod["spec"]["containers"]), ["app", "daprd"]);
        for field in ["image", "command", "args"] {
            assert_eq!(pod["spec"]["containers"][1][field], real["spec"]["containers"][2][field]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_default_that_asks_for_components_does_not_keep_a_bare_pod_from_its_sidecar() {
    let rig = Rig::new();
    let bare = rig.admitted(&not_asking(request("vault", &Value::Null))).await;
    assert_eq!(names(&bare["spec"]["containers"]), ["app", "daprd"]);
    assert!(bare["spec"]["containers"][1]["args"].to_string().contains(r#""--log-level","debug""#), "{bare}");
    let owned = rig.admitted(&not_asking(request("vault", &owner(&json!({"uid": "u-2"}))))).await;
    assert_eq!(names(&owned["spec"]["containers"]), ["app", "ledger", "daprd"]);
    let forged = rig.ask(&not_asking(request("vault", &owner(&json!({"uid": "guessed"}))))).await;
    assert_eq!(forged["allowed"], false, "{forged}");
}

#[tokio::test(start_paused = true)]
async fn other_pods_need_no_lookup() {
    let rig = Rig::new();
    let mut unlisted = real();
    unlisted["userInfo"] = json!({"username": "jane"});
    let mut injected = real();
    injected["object"]["spec"]["containers"] = json!([{"name": "daprd"}]);
    for request in [not_asking(real()), not_asking(request("bank", &Value::Null)), unlisted, injected] {
        assert_eq!(rig.ask(&request).await["allowed"], true, "{request}");
    }
    assert_eq!(rig.server.asked().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn advice_is_the_same_whatever_components_a_namespace_has() {
    for namespace in ["bank", "vault", "large", "empty", "unknown"] {
        let request = of_deployment(request(namespace, &Value::Null));
        let response = Rig::new().post("/advise", HOSTILE, &request).await;
        assert_eq!(response, json!({"uid": "", "allowed": true, "patch": null}), "{namespace}");
    }
}

#[tokio::test(start_paused = true)]
async fn default_variables_reach_only_the_pods_of_a_verified_controller() {
    for rig in Rig::with_default_env(&format!("PROXY={PASSWORD}")) {
        let owned = rig.admitted(&not_asking(real())).await;
        let daprd = &owned["spec"]["containers"][1];
        assert!(daprd["env"].as_array().unwrap().contains(&json!({"name": "PROXY", "value": PASSWORD})), "{daprd}");
        let forged = forged().into_iter().filter(|request| request["namespace"] == "bank");
        for other in forged.flat_map(|it| [preview(it.clone()), it]).chain([preview(real())]).map(not_asking) {
            let response = rig.ask(&other).await;
            assert!(!response.to_string().contains(PASSWORD), "{other}: {response}");
            let warnings = response["warnings"].as_array().unwrap();
            assert!(warnings.len() == 1 && warnings[0].as_str().unwrap().starts_with(ENV), "{warnings:?}");
            // `kubectl dapr restart` compares these fields.
            let pod = rig.admitted(&other).await;
            for field in ["image", "command", "args"] {
                assert_eq!(pod["spec"]["containers"][1][field], daprd[field]);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_refused_rather_than_started_without_its_default_variables_while_the_api_server_fails() {
    for rig in Rig::with_default_env(&format!("PROXY={PASSWORD}")) {
        for fault in [Fault::Status(403), Fault::Status(500), Fault::HangUp, Fault::Silence] {
            rig.server.fail(move |_| Some(fault));
            let response = rig.ask(&not_asking(real())).await;
            assert_eq!((&response["allowed"], &response["patch"]), (&json!(false), &Value::Null), "{fault:?}");
            assert!(response["status"]["message"].as_str().unwrap().contains(ENV), "{response}");
            rig.admitted(&preview(not_asking(real()))).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_with_variables_of_its_own_needs_no_controller() {
    for rig in Rig::with_default_env(&format!("PROXY={PASSWORD}")) {
        for mut request in [real(), request("bank", &Value::Null)].map(not_asking) {
            request["object"]["metadata"]["annotations"][ENV] = json!("OWN=mine");
            let response = rig.ask(&request).await;
            assert!(response["warnings"].is_null() && response["patch"].to_string().contains("mine"), "{response}");
            assert!(!response.to_string().contains(PASSWORD), "{response}");
        }
        assert_eq!(rig.server.asked().len(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn no_warning_repeats_default_variables() {
    for (start, end, is_valid) in [("PROXY=", "", true), ("PROXY:", "", false), ("http://a:", "@b?c=d", false)] {
        let [rig, _] = Rig::with_default_env(&format!("{start}{PASSWORD}{end}"));
        let bare = not_asking(request("bank", &Value::Null));
        let advice = rig.post("/advise", HOSTILE, &of_deployment(bare.clone())).await;
        assert_eq!(advice["warnings"].is_null(), is_valid, "{advice}");
        for response in [advice, rig.ask(&bare).await] {
            assert!(!response.to_string().contains(PASSWORD), "{response}");
        }
    }
}

/// After its time limit, the API server would create the pod without a sidecar.
#[tokio::test(start_paused = true)]
async fn a_slow_lookup_ends_in_a_refusal_before_the_api_server_gives_up() {
    let rig = Rig::new();
    rig.server.fail(|_| Some(Fault::Silence));
    for seconds in [1, 5, 30] {
        let begun = Instant::now();
        let response = rig.post(&format!("/mutate?timeout={seconds}s"), API_SERVER, &real()).await;
        assert_eq!(response["allowed"], false, "{response}");
        assert!(begun.elapsed() < Duration::from_millis(800) * seconds, "{:?}", begun.elapsed());
    }
    rig.server.fail(|_| Some(Fault::Late(Duration::from_secs(3))));
    rig.admitted(&real()).await;
}

#[tokio::test(start_paused = true)]
async fn two_hundred_pods_of_one_controller_are_admitted_at_once() {
    let rig = Rig::new();
    rig.server.fail(|_| Some(Fault::Late(Duration::from_millis(200))));
    let request = real();
    futures::future::join_all((0..200).map(|_| rig.admitted(&request))).await;
    assert_eq!(rig.server.asked().len(), 200);
}

/// Dry runs let a user of one namespace send forged owners from the address of the API server.
#[tokio::test(start_paused = true)]
async fn forged_reviews_cause_few_lookups_and_do_not_use_up_those_of_real_pods() {
    let origins: [fn(usize) -> _; 4] = [
        |_| (HOSTILE, "bank".to_owned()),
        |client| (HOSTILE, format!("made-up-{client}")),
        |client| ([10, 0, 7, u8::try_from(client % 30).unwrap()], "bank".to_owned()),
        |_| (API_SERVER, "tenant".to_owned()),
    ];
    for origin in origins {
        let (rig, begun) = (Rig::new(), Instant::now());
        let _flood = rig.flood(300, origin);
        sleep(Duration::from_millis(550)).await;
        for _ in 0..3 {
            let asked = Instant::now();
            assert_eq!(names(&rig.admitted(&real()).await["spec"]["containers"]), ["app", "ledger", "daprd"]);
            assert!(asked.elapsed() < Duration::from_millis(500), "{:?}: {:?}", origin(1), asked.elapsed());
        }
        let lookups = rig.server.asked().len() as u128;
        assert!(lookups > 50 && lookups * 1000 / begun.elapsed().as_millis() < 200, "{lookups}");
    }
}

/// The server cannot close a connection whose review waits, and refuses the API server if it has only such ones.
#[tokio::test(start_paused = true)]
async fn waiting_reviews_hold_few_connections_and_bytes() {
    for (filler, clients, max) in [(0, 400, 16 + 256), (500 << 10, 30, 16 + 8)] {
        let rig = Rig::new();
        rig.server.fail(|_| Some(Fault::Silence));
        let mut request = real();
        request["object"]["filler"] = json!("x".repeat(filler));
        let waits = async || {
            let begun = Instant::now();
            assert_eq!(rig.ask(&request).await["allowed"], false);
            !begun.elapsed().is_zero()
        };
        let waited = futures::future::join_all((0..clients).map(|_| waits())).await;
        assert_eq!(waited.into_iter().filter(|waited| *waited).count(), max);
    }
}

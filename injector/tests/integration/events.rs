//! Events that tell a controller why its pods have no sidecar. Only controllers that exist get one.

use std::sync::Arc;
use std::time::Duration;

use injector::core::ClusterState;
use injector::events::Notices;
use injector::webhook::Webhook;
use runtime::CancellationToken;
use runtime::events::Events;
use runtime::metrics::{Registry, exposition};
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Fault, Verb};
use testkit::ca::TestCa;
use testkit::log::LogLines;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::support::{API_SERVER, anchors, chart_env, config, post, webhook};

const CONTROLLER: &str = "system:serviceaccount:kube-system:replicaset-controller";
const DEADLINE: Duration = Duration::from_secs(10);
/// The path of the only controller that exists.
const WEB: &str = "/apis/apps/v1/namespaces/shop/replicasets/web";
const HOSTILE: [u8; 4] = [10, 0, 7, 7];

fn request(annotations: &Value, owner: &Value) -> Value {
    json!({
        "uid": "u-1", "kind": {"kind": "Pod"}, "namespace": "shop", "userInfo": {"username": CONTROLLER},
        "object": {
            "metadata": {"annotations": annotations, "ownerReferences": [{"kind": "Node", "name": "n"}, owner]},
            "spec": {"containers": [{"name": "app"}]},
        },
    })
}

fn replica_set(name: &str) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name, "uid": "u-2", "controller": true})
}

/// The review of a pod that gets no sidecar.
fn skipped(owner: &Value) -> Value {
    request(&json!({"dapr.io/enabled": "yes"}), owner)
}

/// An injector in a cluster with one ReplicaSet. It may not read Jobs.
struct Rig {
    webhook: Arc<Webhook>,
    registry: Registry,
    server: ApiServer,
    /// Number of Events that the test has taken.
    taken: usize,
    _tasks: JoinSet<()>,
}

impl Rig {
    fn new() -> Self {
        let server = ApiServer::new();
        server.serve("/api/v1", "events");
        server.serve("/apis/apps/v1", "replicasets");
        server.put("replicasets", "shop", "web", &json!({"metadata": {"uid": "u-2"}}));
        server.fail(|asked| asked.path.contains("/jobs/").then_some(Fault::Status(403)));
        let client = server.client();
        let (sent, recorder) = Events::new(Some(client.clone()), "injector");
        let mut registry = Registry::default();
        sent.register(&mut registry, "dapr_injector");
        let (notices, messenger) = Notices::new(client, sent);
        let config = config(&chart_env(), &[]).unwrap();
        let (mut webhook, _) = webhook(&config, anchors(&TestCa::new().root_pem()), ClusterState::default());
        Arc::get_mut(&mut webhook).unwrap().notices = notices;
        let mut tasks = JoinSet::new();
        tasks.spawn(async { recorder.run(CancellationToken::new()).await.unwrap() });
        tasks.spawn(async { messenger.run(CancellationToken::new()).await.unwrap() });
        Self { webhook, registry, server, taken: 0, _tasks: tasks }
    }

    async fn ask(&self, from: [u8; 4], request: &Value) {
        post(&self.webhook, "/mutate", from, json!({"request": request}).to_string()).await;
    }

    async fn event(&mut self) -> Value {
        let next = async || self.server.accepted().into_iter().nth(self.taken);
        let next = testkit::wait_until("an Event", DEADLINE, next).await;
        assert_eq!(next.path, "/api/v1/namespaces/shop/events");
        self.taken += 1;
        next.body
    }

    /// The paths of the controllers that the injector looked up.
    fn read(&self) -> Vec<String> {
        self.server.asked().into_iter().filter(|asked| asked.verb != Verb::Write).map(|asked| asked.path).collect()
    }

    /// Checks that none of `requests` causes an Event: the next one must belong to the request sent after them.
    async fn is_silent_about(&mut self, requests: impl IntoIterator<Item = Value>) {
        for request in requests {
            self.ask(API_SERVER, &request).await;
        }
        self.ask(API_SERVER, &request(&json!({"dapr.io/enabled": "on"}), &replica_set("web"))).await;
        let first = self.event().await;
        assert!(first["message"].as_str().unwrap().contains("\"on\""), "{first}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_controller_gets_one_event_for_each_reason() {
    let mut rig = Rig::new();
    let refused = request(&json!({"dapr.io/enabled": "true", "dapr.io/app-id": "A"}), &replica_set("web"));
    for request in [&skipped(&replica_set("web")), &skipped(&replica_set("web")), &refused, &refused] {
        rig.ask(API_SERVER, request).await;
    }
    let (first, second) = (rig.event().await, rig.event().await);
    assert_eq!(
        (&first["reason"], &second["reason"]),
        (&json!("SidecarInjectionSkipped"), &json!("SidecarInjectionFailed"))
    );
    let about =
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "namespace": "shop", "uid": "u-2"});
    assert_eq!(first["involvedObject"], about);
    assert_eq!(first["message"], "dapr.io/enabled: \"yes\" is not \"true\": no sidecar is injected");
    assert!(second["message"].as_str().unwrap().starts_with("no pod is created: invalid app id"), "{second}");
    rig.is_silent_about([refused]).await;
    assert_eq!(rig.read().len(), 3, "a repeated reason causes no further look-up");
}

#[tokio::test(start_paused = true)]
async fn dry_runs_pods_without_controller_and_injected_pods_cause_no_event() {
    let mut tried = skipped(&replica_set("web"));
    tried["dryRun"] = json!(true);
    let well = request(&json!({"dapr.io/enabled": "true", "dapr.io/app-id": "a"}), &replica_set("web"));
    let silent = [tried, skipped(&json!({})), well, request(&json!({}), &replica_set("web"))];
    Rig::new().is_silent_about(silent).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_needs_the_uid_of_the_controller_to_cause_an_event() {
    let mut rig = Rig::new();
    let with = |key: &str, value: &str| {
        let mut owner = replica_set("web");
        owner[key] = value.into();
        skipped(&owner)
    };
    let mut elsewhere = skipped(&replica_set("web"));
    elsewhere["namespace"] = json!("shop/pods/web/exec?command=x&");
    let unread = [with("kind", "Deployment"), with("name", "../../pods/web"), with("uid", ""), elsewhere];
    rig.is_silent_about(unread.into_iter().chain([with("uid", "u-3"), with("name", "made-up")])).await;
    assert_eq!(rig.read(), [WEB, "/apis/apps/v1/namespaces/shop/replicasets/made-up", WEB]);
}

#[tokio::test(start_paused = true)]
async fn a_missing_right_to_read_controllers_is_logged_once_and_affects_no_others() {
    let lines = LogLines::of("injector::events");
    let mut rig = Rig::new();
    let of_job = |name: &str| {
        skipped(&json!({"apiVersion": "batch/v1", "kind": "Job", "name": name, "uid": "u-3", "controller": true}))
    };
    rig.is_silent_about([of_job("a"), of_job("b")]).await;
    let lines = lines.all();
    assert!(lines.len() == 1 && lines[0].contains("permission to read controllers is missing"), "{lines:?}");
    let text = exposition(&rig.registry).unwrap();
    assert!(text.contains("dapr_injector_kubernetes_events_unsent_total{cause=\"forbidden\"} 2\n"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_forged_namespaces_do_not_suppress_the_event_of_a_real_one() {
    let mut rig = Rig::new();
    let mut made_up = skipped(&replica_set("web"));
    for number in 0..10_000 {
        made_up["namespace"] = json!(format!("made-up-{number}"));
        rig.ask(HOSTILE, &made_up).await;
    }
    let begun = Instant::now();
    rig.ask(API_SERVER, &skipped(&replica_set("web"))).await;
    assert_eq!(rig.event().await["involvedObject"]["name"], "web");
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
}

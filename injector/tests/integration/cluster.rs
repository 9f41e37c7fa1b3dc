//! The watched state of the cluster: the system Configuration, Components and Namespaces.

use std::sync::Arc;
use std::time::Duration;

use injector::ages::Ages;
use injector::cluster::{Cluster, cluster};
use injector::core::ClusterState;
use injector::core::context::Mtls;
use injector::webhook::Webhook;
use runtime::CancellationToken;
use runtime::metrics::{Registry, exposition};
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Asked, Fault, Verb};
use testkit::ca::TestCa;
use testkit::wait_until;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::support::{self, anchors, ask, chart_env, config, owners};

const DEADLINE: Duration = Duration::from_secs(10);

struct Rig {
    server: ApiServer,
    cluster: Cluster,
    ages: Ages,
    _watches: JoinSet<()>,
}

impl Rig {
    fn on(server: ApiServer) -> Self {
        let ages = Ages::default();
        let (cluster, watches) =
            cluster(server.client(), "dapr-system".to_owned(), vec!["fuse".to_owned()], ages.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(async { watches.run(CancellationToken::new()).await.unwrap() });
        Self { server, cluster, ages, _watches: tasks }
    }

    /// Seconds since the system Configuration was last known to be current.
    fn age(&self) -> f64 {
        self.age_of("Configuration").unwrap()
    }

    fn age_of(&self, kind: &str) -> Option<f64> {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self.ages.clone()));
        let text = exposition(&registry).unwrap();
        let start = format!("dapr_injector_cache_age_seconds{{kind=\"{kind}\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&start)).map(|age| age.parse().unwrap())
    }

    async fn knows(&self, mtls: Mtls) {
        let found = async || (self.cluster.state().mtls == Some(mtls)).then_some(());
        wait_until("mTLS is known", DEADLINE, found).await;
    }
}

fn server() -> ApiServer {
    let server = ApiServer::new();
    server.serve("/apis/dapr.io/v1alpha1", "components");
    server.serve("/apis/dapr.io/v1alpha1", "configurations");
    server.serve("/api/v1", "namespaces");
    server
}

fn mtls(server: &ApiServer, enabled: bool) {
    server.put("configurations", "dapr-system", "daprsystem", &json!({"spec": {"mtls": {"enabled": enabled}}}));
}

fn component(server: &ApiServer, name: &str, image: &str) {
    let container = json!({"image": image}).to_string();
    let metadata = json!({"annotations": {"dapr.io/component-container": container}});
    server.put("components", "shop", name, &json!({"metadata": metadata}));
}

fn images(cluster: &Cluster) -> Vec<Value> {
    let json = |text: &Option<String>| serde_json::from_str::<Value>(text.as_deref().unwrap()).unwrap();
    cluster.state().components["shop"].iter().map(|found| json(&found.container)["image"].clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_last_known_system_configuration_survives_failures_of_the_api_server() {
    let server = server();
    server.put("configurations", "dapr-system", "another", &json!({}));
    mtls(&server, false);
    let rig = Rig::on(server);
    rig.knows(Mtls::Off).await;
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert!(rig.age() < 120.0, "a quiet watch keeps the age low: {}", rig.age());
    rig.server.fail(|_| Some(Fault::Status(500)));
    rig.server.end_watches();
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert_eq!(rig.cluster.state().mtls, Some(Mtls::Off));
    assert!(rig.age() >= 600.0, "{}", rig.age());
    rig.server.heal();
    rig.server.delete("configurations", "dapr-system", "daprsystem");
    rig.knows(Mtls::On).await;
}

#[tokio::test(start_paused = true)]
async fn mtls_is_on_unless_the_system_configuration_says_no() {
    let server = server();
    mtls(&server, false);
    let rig = Rig::on(server);
    for silent in [json!({}), json!({"spec": {}}), json!({"spec": {"mtls": {}}})] {
        rig.knows(Mtls::Off).await;
        rig.server.put("configurations", "dapr-system", "daprsystem", &silent);
        rig.knows(Mtls::On).await;
        mtls(&rig.server, false);
    }
}

#[tokio::test(start_paused = true)]
async fn the_system_configuration_needs_only_the_right_to_get_it() {
    let server = server();
    mtls(&server, false);
    server.fail(|asked| matches!(asked.verb, Verb::List | Verb::Watch).then_some(Fault::Status(403)));
    let rig = Rig::on(server);
    rig.knows(Mtls::Off).await;
    mtls(&rig.server, true);
    rig.knows(Mtls::On).await;
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert!(rig.age() <= 30.0, "{}", rig.age());
}

#[tokio::test(start_paused = true)]
async fn only_a_404_that_names_the_system_configuration_means_that_it_was_deleted() {
    let may_only_get = |asked: &Asked| matches!(asked.verb, Verb::List | Verb::Watch).then_some(Fault::Status(403));
    let server = server();
    mtls(&server, false);
    server.fail(may_only_get);
    let rig = Rig::on(server);
    rig.knows(Mtls::Off).await;
    rig.server.fail(move |asked| may_only_get(asked).or(Some(Fault::Proxy(404, "404 page not found"))));
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert_eq!(rig.cluster.state().mtls, Some(Mtls::Off));
    rig.server.fail(may_only_get);
    rig.server.delete("configurations", "dapr-system", "daprsystem");
    rig.knows(Mtls::On).await;
}

#[tokio::test(start_paused = true)]
async fn components_are_known_before_the_first_pod_and_updated() {
    let server = server();
    component(&server, "b", "1");
    server.put("components", "shop", "without-container", &json!({}));
    let rig = Rig::on(server);
    rig.cluster.ready().await;
    assert_eq!(images(&rig.cluster), ["1"]);
    component(&rig.server, "a", "2");
    component(&rig.server, "b", "3");
    wait_until("both changes are seen", DEADLINE, async || (images(&rig.cluster) == ["2", "3"]).then_some(())).await;
    rig.server.delete("components", "shop", "a");
    wait_until("the deletion is seen", DEADLINE, async || (images(&rig.cluster) == ["3"]).then_some(())).await;
}

fn annotate_namespace(server: &ApiServer, annotations: &Value) {
    server.put("namespaces", "", "shop", &json!({"metadata": {"annotations": annotations}}));
}

#[tokio::test(start_paused = true)]
async fn annotations_of_namespaces_are_known_before_the_first_pod_and_updated() {
    let server = server();
    annotate_namespace(&server, &json!({"dapr.io/log-level": "warn"}));
    server.put("namespaces", "", "silent", &json!({"metadata": {"annotations": {"owner": "a"}}}));
    let rig = Rig::on(server);
    rig.cluster.ready().await;
    let said = || rig.cluster.state().namespaces.clone().unwrap();
    let first = said();
    assert_eq!(first.keys().collect::<Vec<_>>(), ["shop"]);
    annotate_namespace(&rig.server, &json!({"dapr.io/log-level": "error"}));
    wait_until("the change is seen", DEADLINE, async || (said() != first && !said().is_empty()).then_some(())).await;
    annotate_namespace(&rig.server, &json!({}));
    wait_until("the removal is seen", DEADLINE, async || said().is_empty().then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn the_right_to_list_namespaces_is_not_needed() {
    let server = server();
    server.fail(|asked| asked.path.ends_with("/namespaces").then_some(Fault::Status(403)));
    let rig = Rig::on(server);
    tokio::time::timeout(DEADLINE, rig.cluster.ready()).await.unwrap();
}

fn webhook(cluster: Cluster) -> Arc<Webhook> {
    let config = config(&chart_env(), &[]).unwrap();
    let (mut webhook, _) = support::webhook(&config, anchors(&TestCa::new().root_pem()), ClusterState::default());
    Arc::get_mut(&mut webhook).unwrap().cluster = cluster;
    webhook
}

async fn answer(webhook: &Arc<Webhook>, annotations: Value) -> Value {
    answer_in(webhook, "shop", annotations).await
}

async fn answer_in(webhook: &Arc<Webhook>, namespace: &str, annotations: Value) -> Value {
    let review = json!({"request": {
        "kind": {"kind": "Pod"}, "namespace": namespace, "userInfo": {"groups": ["system:masters"]},
        "object": {"metadata": {"name": "app", "annotations": annotations, "ownerReferences": owners()}},
    }});
    let (_, _, body) = ask(webhook, "/mutate", "application/json", review.to_string()).await;
    serde_json::from_slice(&body).unwrap()
}

#[tokio::test(start_paused = true)]
async fn reviewing_a_pod_does_not_read_its_components_from_the_api_server() {
    let rig = Rig::on(server());
    rig.cluster.ready().await;
    let webhook = webhook(rig.cluster.clone());
    let wants = json!({"dapr.io/enabled": "true", "dapr.io/inject-pluggable-components": "true"});
    assert_eq!(answer(&webhook, wants.clone()).await["response"]["allowed"], true);
    let watching = async || (rig.server.count(Verb::Watch, "s") == 3).then_some(());
    wait_until("all three are watched", DEADLINE, watching).await;
    let before = rig.server.asked().len();
    for _ in 0..100 {
        answer(&webhook, wants.clone()).await;
    }
    assert_eq!(rig.server.asked().len(), before);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_needs_components_is_denied_at_once_if_they_are_unknown() {
    let server = server();
    server.fail(|asked| asked.path.ends_with("components").then_some(Fault::Silence));
    let rig = Rig::on(server);
    let webhook = webhook(rig.cluster.clone());
    let begun = Instant::now();
    let wants = json!({"dapr.io/enabled": "true", "dapr.io/inject-pluggable-components": "true"});
    let denied = answer(&webhook, wants).await;
    let message = denied["response"]["status"]["message"].as_str().unwrap();
    assert!(message.starts_with("error when fetching components: "), "{message}");
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(answer(&webhook, json!({"dapr.io/enabled": "true"})).await["response"]["allowed"], true);
}

/// With `global.rbac.namespaced`, the chart grants access to some namespaces only.
#[tokio::test(start_paused = true)]
async fn the_right_to_list_components_in_some_namespaces_is_enough_for_their_pods() {
    let server = server();
    server.fail(|asked| (asked.path == "/apis/dapr.io/v1alpha1/components").then_some(Fault::Status(403)));
    let annotations = json!({"dapr.io/component-container": r#"{"image": "1"}"#});
    for namespace in ["dapr-system", "fuse"] {
        server.put("components", namespace, "ledger", &json!({"metadata": {"annotations": annotations}}));
    }
    let rig = Rig::on(server);
    for namespace in ["dapr-system", "fuse"] {
        let listed = async || rig.cluster.state().components_of(namespace).map(<[_]>::len);
        assert_eq!(wait_until("they are listed", DEADLINE, listed).await, 1);
    }
    assert_eq!(rig.cluster.state().components_of("shop"), None);
}

/// `DaprInjectorCannotWatch` fires above 300 s.
#[tokio::test(start_paused = true)]
async fn with_rights_in_some_namespaces_only_the_watches_of_these_have_an_age() {
    let server = server();
    let cluster_wide = ["/apis/dapr.io/v1alpha1/components", "/api/v1/namespaces"];
    server.fail(move |asked| cluster_wide.contains(&asked.path.as_str()).then_some(Fault::Status(403)));
    let rig = Rig::on(server);
    tokio::time::sleep(Duration::from_hours(1)).await;
    assert!(rig.age_of("Component").unwrap() < 300.0);
    assert_eq!(rig.age_of("Namespace"), None);
    rig.server.fail(|_| Some(Fault::Status(403)));
    rig.server.end_watches();
    tokio::time::sleep(Duration::from_hours(1)).await;
    assert!(rig.age_of("Component").unwrap() > 300.0);
}

/// Every pod can reach the webhook's port.
#[tokio::test(start_paused = true)]
async fn forged_reviews_do_not_evict_the_components_of_a_real_namespace() {
    let server = server();
    component(&server, "ledger", "1");
    let rig = Rig::on(server);
    rig.cluster.ready().await;
    let webhook = webhook(rig.cluster.clone());
    let wants = json!({"dapr.io/enabled": "true", "dapr.io/inject-pluggable-components": "true"});
    for made_up in 0..=200 {
        answer_in(&webhook, &format!("made-up-{made_up}"), wants.clone()).await;
        let real = answer(&webhook, wants.clone()).await;
        assert_eq!(real["response"]["allowed"], true, "{real}");
        // An evicted entry cannot be read again.
        rig.server.fail(|_| Some(Fault::Status(500)));
    }
}

//! The operator's watches and its search for Secrets against an API server that fails, on a paused clock.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use identity::{AppId, Namespace};
use operator::core::api_kind::ApiKind;
use operator::core::distribution::index::{Caller, Phase};
use operator::core::encoding::object::AppIdentity;
use operator::metrics::Metrics;
use operator::resource_store::ResourceStore;
use operator::secrets::Secrets;
use operator::watches::Watches;
use prometheus_client::registry::Registry;
use runtime::CancellationToken;
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Asked, Fault, Verb};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

struct Rig {
    server: ApiServer,
    store: Arc<ResourceStore>,
    registry: Registry,
    tasks: JoinSet<()>,
}

fn server() -> ApiServer {
    let server = ApiServer::new();
    for kind in ApiKind::ALL {
        server.serve(&format!("/apis/{}", kind.api_version()), kind.plural());
    }
    server.serve("/api/v1", "pods");
    server.serve("/api/v1", "secrets");
    server
}

impl Rig {
    fn on(server: ApiServer) -> Self {
        Self::watching(server, &[None])
    }

    /// Watches each of these namespaces separately; `None` for the whole cluster.
    fn watching(server: ApiServer, namespaces: &[Option<&str>]) -> Self {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let (store, _reports) = ResourceStore::new(metrics.clone());
        let mut tasks = JoinSet::new();
        for namespace in namespaces {
            let namespace = namespace.map(|name| Namespace::parse(name).unwrap());
            let watches = Watches::new(server.client(), namespace, Arc::clone(&store), metrics.clone());
            for kind in ApiKind::ALL {
                let watching = watches.clone().watch_kind(kind, CancellationToken::new());
                tasks.spawn(async move { watching.await.unwrap() });
            }
            let watching = watches.watch_pods(CancellationToken::new());
            tasks.spawn(async move { watching.await.unwrap() });
        }
        let own = Namespace::parse("dapr-system").unwrap();
        let secrets = Secrets::new(server.client(), own, Arc::clone(&store), metrics).run(CancellationToken::new());
        tasks.spawn(async move { secrets.await.unwrap() });
        Self { server, store, registry, tasks }
    }

    fn component(&self, namespace: &str, name: &str, secret: &str) {
        self.component_with_key(namespace, name, (secret, "k"));
    }

    fn component_with_key(&self, namespace: &str, name: &str, (secret, key): (&str, &str)) {
        let reference = json!({"name": "p", "secretKeyRef": {"name": secret, "key": key}});
        let spec = json!({"type": "state.redis", "version": "v1", "metadata": [reference]});
        self.server.put("components", namespace, name, &json!({"spec": spec}));
    }

    fn secret(&self, namespace: &str, name: &str, base64: &str) {
        let body = json!({"apiVersion": "v1", "kind": "Secret", "data": {"k": base64}});
        self.server.put("secrets", namespace, name, &body);
    }

    /// The values that a starting sidecar of `namespace` gets, by Component. Waits as long as the operator delays its
    /// answer.
    async fn values(&self, namespace: &str) -> Vec<Value> {
        let app = AppIdentity { namespace: Namespace::parse(namespace).unwrap(), app_id: AppId::parse("app").unwrap() };
        let caller = Caller::new(app, None);
        let versions = self.store.list(ApiKind::Component, &caller, 0, Phase::Start).await.unwrap();
        let value =
            |json: &[u8]| serde_json::from_slice::<Value>(json).unwrap()["spec"]["metadata"][0]["value"].clone();
        versions.iter().map(|version| value(&version.json)).collect()
    }

    fn objects(&self, kind: ApiKind) -> usize {
        self.store.visit(|_, index, _| index.objects(kind)).into_iter().sum()
    }

    fn fetches(&self, namespace: &str) -> usize {
        let place = format!("/namespaces/{namespace}/secrets/");
        let is_fetch = |request: &&Asked| request.verb == Verb::Get && request.path.contains(&place);
        self.server.asked().iter().filter(is_fetch).count()
    }

    fn metric(&self, line: &str) -> bool {
        runtime::metrics::exposition(&self.registry).unwrap().lines().any(|found| found == line)
    }
}

async fn seconds(count: u64) {
    tokio::time::sleep(Duration::from_secs(count)).await;
}

#[tokio::test(start_paused = true)]
async fn neither_a_missing_crd_nor_pods_that_may_not_be_watched_keep_it_from_starting() {
    let server = server();
    server.remove("mcpservers");
    server
        .fail(|request| (request.verb == Verb::Watch && request.path.ends_with("/pods")).then_some(Fault::Status(403)));
    let rig = Rig::on(server);
    assert!(timeout(Duration::from_secs(2), rig.store.wait_for_cache_sync()).await.expect("it is ready"));
    rig.server.serve("/apis/dapr.io/v1alpha1", "mcpservers");
    rig.server.put("mcpservers", "fuse", "m", &json!({"spec": {"endpoint": {}}}));
    seconds(31).await;
    assert_eq!(rig.objects(ApiKind::McpServer), 1);
    seconds(1800).await;
    assert!(rig.server.count(Verb::List, "/pods") >= 29, "pods are polled");
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_may_not_be_listed_keeps_no_other_from_being_served() {
    let server = server();
    server.fail(|request| request.path.contains("/namespaces/gone/").then_some(Fault::Status(403)));
    let rig = Rig::watching(server, &[Some("fuse"), Some("gone")]);
    rig.secret("fuse", "s", "b25l");
    rig.component("fuse", "c", "s");
    rig.component("elsewhere", "c", "s");
    timeout(Duration::from_secs(2), rig.store.wait_for_cache_sync()).await.expect("it is ready");
    seconds(1).await;
    assert_eq!(rig.values("fuse").await, [json!("b25l")]);
    assert_eq!(rig.objects(ApiKind::Component), 1, "of the watched namespaces");
    rig.server.delete("components", "fuse", "c");
    seconds(1).await;
    rig.store.sweep();
    let before = Instant::now();
    assert!(rig.values("fuse").await.is_empty());
    assert!(before.elapsed() < Duration::from_secs(1), "an empty namespace is known to be empty");
}

#[test]
fn a_sweep_during_the_first_list_of_an_empty_namespace_does_not_forget_the_list() {
    const NAMESPACES: usize = 200;
    let (store, _reports) = ResourceStore::new(Metrics::default());
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                store.sweep();
            }
        });
        for number in 0..NAMESPACES {
            let namespace = Namespace::parse(&format!("n{number}")).unwrap();
            store.reset_in(&namespace, ApiKind::Component, Vec::new());
        }
        is_over.store(true, Ordering::Relaxed);
    });
    let listed = store.visit(|_, index, _| index.is_synced(ApiKind::Component));
    assert_eq!(listed, [true; NAMESPACES]);
}

#[tokio::test(start_paused = true)]
async fn objects_stay_after_a_passing_404_and_go_with_their_resource() {
    let rig = Rig::on(server());
    rig.server.put("resiliencies", "fuse", "r", &json!({"spec": {}}));
    seconds(20).await;
    rig.server.fail(|request| (request.verb != Verb::Discover).then_some(Fault::Status(404)));
    rig.server.end_watches();
    seconds(1200).await;
    assert_eq!(rig.objects(ApiKind::Resiliency), 1);
    rig.server.heal();
    seconds(75).await;
    rig.server.remove("resiliencies");
    seconds(120).await;
    assert_eq!(rig.objects(ApiKind::Resiliency), 0);
}

#[tokio::test(start_paused = true)]
async fn secrets_that_cannot_be_fetched_delay_no_others() {
    let rig = Rig::on(server());
    for index in 0..16 {
        rig.component("bad", &format!("typo{index}"), &format!("my secret {index}"));
        rig.component("bad", &format!("silent{index}"), &format!("silent{index}"));
        rig.component("bad", &format!("broken{index}"), &format!("broken{index}"));
    }
    rig.server.fail(|request| match (request.verb, &request.path) {
        (Verb::Get, path) if path.contains("silent") => Some(Fault::Silence),
        (Verb::Get, path) if path.contains("broken") => Some(Fault::Status(500)),
        _ => None,
    });
    seconds(1).await;
    rig.secret("good", "s", "Z29vZA==");
    rig.component("good", "c", "s");
    let before = Instant::now();
    seconds(1).await;
    assert_eq!(rig.values("good").await, [json!("Z29vZA==")]);
    assert!(before.elapsed() < Duration::from_secs(2), "its list waits for nothing");
    assert_eq!(rig.values("bad").await.len(), 48, "and the list of the others comes in time, too");
    assert!(before.elapsed() <= Duration::from_secs(12));
    assert!(rig.metric("dapr_operator_secrets_missing 32"), "names that no Secret can have do not count");
    rig.secret("bad", "new", "bmV3");
    rig.component("bad", "aaa", "new");
    seconds(1).await;
    assert_eq!(rig.values("bad").await[0], "bmV3", "nor do they delay others of their namespace");
    assert!(rig.server.asked().iter().all(|request| !request.path.contains("my")), "no URL has a typo");

    for (_, namespace, name) in rig.server.keys("components") {
        rig.server.delete("components", &namespace, &name);
    }
    seconds(1).await;
    let fetches = rig.server.asked().len();
    seconds(200).await;
    let later = rig.server.asked().split_off(fetches);
    assert!(later.iter().all(|request| !request.path.contains("secrets")), "they are forgotten: {later:?}");
    assert!(rig.metric("dapr_operator_secrets_missing 0"));
}

/// All namespaces share the task that fetches Secrets.
#[tokio::test(start_paused = true)]
async fn thousands_of_late_secrets_of_one_resource_take_little_time() {
    const SECRETS: usize = 5_000;
    let rig = Rig::on(server());
    rig.server.fail(|request| (request.verb == Verb::Get).then_some(Fault::Silence));
    let pair = |number: usize| json!({"name": "p", "secretKeyRef": {"name": format!("s{number:04}"), "key": "k"}});
    let metadata: Vec<Value> = (0..SECRETS).map(pair).collect();
    let spec = json!({"type": "state.redis", "version": "v1", "metadata": metadata});
    let begun = testkit::clock::ThreadTime::now();
    rig.server.put("components", "greedy", "c", &json!({"spec": spec}));
    seconds(11).await;
    assert!(rig.metric(&format!("dapr_operator_secrets_missing {SECRETS}")));
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn neither_the_authoritys_key_nor_helms_releases_are_read_for_a_resource() {
    let rig = Rig::on(server());
    for (namespace, name) in [("dapr-system", "dapr-trust-bundle"), ("shop", "sh.helm.release.v1.shop.v1")] {
        rig.secret(namespace, name, "a2V5");
        rig.component(namespace, "greedy", name);
        seconds(61).await;
        assert_ne!(rig.values(namespace).await, [json!("a2V5")], "{name}");
        assert_eq!(rig.fetches(namespace), 0, "{name}");
    }
    // In another namespace a Secret with this name belongs to a user.
    rig.secret("shop", "dapr-trust-bundle", "b3du");
    rig.component("shop", "allowed", "dapr-trust-bundle");
    seconds(1).await;
    assert_eq!(rig.values("shop").await[0], "b3du");
}

#[tokio::test(start_paused = true)]
async fn a_secret_is_fetched_when_it_appears_and_when_it_changes_and_no_other_is() {
    let server = server();
    for index in 0..1_000 {
        server.put("secrets", "fuse", &format!("unrelated{index}"), &json!({}));
    }
    let rig = Rig::on(server);
    rig.component("fuse", "c", "s");
    seconds(1).await;
    assert!(rig.metric("dapr_operator_secrets_missing 1"));
    rig.secret("fuse", "s", "b25l");
    seconds(1).await;
    assert_eq!(rig.values("fuse").await, [json!("b25l")]);
    rig.secret("fuse", "s", "dHdv");
    seconds(1).await;
    assert_eq!(rig.values("fuse").await, [json!("dHdv")]);
    for _ in 0..20 {
        seconds(60).await;
        rig.server.put("secrets", "fuse", "unrelated1", &json!({}));
        rig.server.end_watches();
    }
    rig.server.compact();
    rig.server.end_watches();
    seconds(60).await;
    assert_eq!(rig.fetches("fuse"), 3, "one for each of its versions, and one in vain");
}

#[tokio::test(start_paused = true)]
async fn a_404_that_does_not_name_the_secret_does_not_make_it_missing() {
    let rig = Rig::on(server());
    rig.secret("fuse", "s", "b25l");
    rig.server.fail(|request| (request.verb == Verb::Get).then_some(Fault::Proxy(404, "<html>no such page</html>")));
    rig.component("fuse", "c", "s");
    seconds(1).await;
    rig.server.heal();
    seconds(5).await;
    assert_eq!(rig.values("fuse").await, [json!("b25l")]);
}

#[tokio::test(start_paused = true)]
async fn where_secrets_can_be_neither_listed_nor_watched_those_in_use_are_polled_until_they_can() {
    let rig = Rig::on(server());
    let is_of_all = |path: &str| path.ends_with("/secrets");
    rig.server.fail(move |request| is_of_all(&request.path).then_some(Fault::Status(403)));
    rig.secret("fuse", "s", "b25l");
    rig.component("fuse", "c", "s");
    seconds(1).await;
    rig.secret("fuse", "s", "dHdv");
    seconds(61).await;
    assert_eq!(rig.values("fuse").await, [json!("dHdv")]);
    seconds(600).await;
    let fetches = rig.fetches("fuse");
    assert!((10..=14).contains(&fetches), "{fetches} fetches in eleven minutes");
    rig.server.heal();
    rig.server.end_watches();
    seconds(120).await;
    let fetches = rig.fetches("fuse");
    seconds(600).await;
    assert_eq!(rig.fetches("fuse"), fetches, "they are watched now");
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_the_api_server_begins_no_polling() {
    let rig = Rig::on(server());
    rig.secret("fuse", "s", "b25l");
    rig.component("fuse", "c", "s");
    seconds(20).await;
    rig.server.fail(|_| Some(Fault::HangUp));
    rig.server.end_watches();
    seconds(60).await;
    rig.server.heal();
    seconds(75).await;
    let fetches = rig.fetches("fuse");
    seconds(600).await;
    assert_eq!((fetches, rig.fetches("fuse")), (1, 1));
    assert!(!rig.tasks.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_new_reference_to_a_secret_in_use_is_resolved_at_once() {
    let rig = Rig::on(server());
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "data": {"k": "b25l", "l": "dHdv"}});
    rig.server.put("secrets", "fuse", "s", &secret);
    rig.component("fuse", "a", "s");
    seconds(1).await;
    assert_eq!(rig.values("fuse").await, [json!("b25l")]);
    let before = Instant::now();
    rig.component_with_key("fuse", "b", ("s", "l"));
    seconds(1).await;
    assert_eq!(rig.values("fuse").await, [json!("b25l"), json!("dHdv")], "another key");

    // The next list has another Component instead of those that referred to the Secret.
    rig.server.stop();
    rig.server.delete("components", "fuse", "a");
    rig.server.delete("components", "fuse", "b");
    rig.component("fuse", "c", "s");
    rig.server.compact();
    rig.server.heal();
    seconds(1).await;
    assert_eq!(rig.values("fuse").await, [json!("b25l")], "the last reference went as another one came");
    assert!(before.elapsed() < Duration::from_secs(4), "{:?}", before.elapsed());
}

#[tokio::test(start_paused = true)]
async fn only_pods_that_may_run_a_sidecar_are_listed() {
    let rig = Rig::on(server());
    seconds(1).await;
    let requests = rig.server.asked();
    let of_pods: Vec<_> = requests.iter().filter(|request| request.path.ends_with("/pods")).collect();
    assert_eq!(of_pods.iter().map(|request| request.verb).collect::<Vec<_>>(), [Verb::List, Verb::Watch]);
    let selector = "fieldSelector=status.phase%21%3DSucceeded%2Cstatus.phase%21%3DFailed";
    assert!(of_pods.iter().all(|request| request.query.contains(selector)), "{of_pods:?}");
}

/// To list old Subscriptions, the API server needs the operator's webhook, which it can reach only when the operator is
/// ready.
#[tokio::test(start_paused = true)]
async fn subscriptions_that_cannot_be_listed_delay_readiness_and_do_not_prevent_it() {
    let server = server();
    server.fail(|request| request.path.ends_with("/subscriptions").then_some(Fault::Status(500)));
    let rig = Rig::on(server);
    let limit = Duration::from_secs(20);
    assert!(!timeout(limit, rig.store.wait_for_cache_sync()).await.expect("it is ready"));
    rig.server.heal();
    seconds(60).await;
    assert!(rig.store.wait_for_cache_sync().await);
}

#[tokio::test(start_paused = true)]
async fn metrics_show_how_late_changes_lists_and_watches_are() {
    let rig = Rig::on(server());
    seconds(1).await;
    let app = AppIdentity { namespace: Namespace::parse("fuse").unwrap(), app_id: AppId::parse("app").unwrap() };
    let stream = rig.store.subscribe(ApiKind::Resiliency, Caller::new(app, None), 1);
    rig.server.put("resiliencies", "fuse", "r", &json!({"spec": {}}));
    seconds(2).await;
    assert_eq!(poll_fn(|cx| stream.poll_next(cx)).await.version.name(), "r");
    assert!(rig.metric(r#"dapr_operator_event_delivery_seconds_bucket{le="1.0",kind="Resiliency"} 0"#));
    assert!(rig.metric(r#"dapr_operator_event_delivery_seconds_bucket{le="5.0",kind="Resiliency"} 1"#));

    rig.server.fail(|request| (request.verb == Verb::Get).then_some(Fault::Silence));
    rig.component("fuse", "c", "silent");
    seconds(1).await;
    let mut list = pin!(rig.values("fuse"));
    assert!(timeout(Duration::from_millis(500), &mut list).await.is_err(), "it waits for the Secret");
    assert!(rig.metric(r#"dapr_operator_held_calls{kind="Component"} 1"#));
    assert_eq!(list.await.len(), 1);
    assert!(rig.metric(r#"dapr_operator_held_calls{kind="Component"} 0"#));
    assert!(rig.metric(r#"dapr_operator_list_seconds_bucket{le="1.0",kind="Component"} 0"#));
    assert!(rig.metric(r#"dapr_operator_list_seconds_bucket{le="5.0",kind="Component"} 1"#));

    rig.server.cut_watches_off();
    seconds(100).await;
    let metrics = runtime::metrics::exposition(&rig.registry).unwrap();
    let stale = r#"dapr_operator_watch_stale_seconds{kind="Resiliency"} "#;
    let stale: f64 = metrics.lines().find_map(|line| line.strip_prefix(stale)).unwrap().parse().unwrap();
    assert!(stale >= 100.0, "{stale} s");
}

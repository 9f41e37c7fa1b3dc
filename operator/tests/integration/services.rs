//! Services of workloads against an API server in this process.

use std::time::Duration;

use operator::core::service::{Mtls, WorkloadKind};
use operator::reconcile::services::Reconciler;
use serde_json::{Value, json};
use testkit::api_server::{Fault, Verb};
use testkit::log::LogLines;
use tokio::time::sleep;

use crate::cluster::{Cluster, CreatedEvent, Running};

const KINDS: [WorkloadKind; 3] = [WorkloadKind::Deployment, WorkloadKind::StatefulSet, WorkloadKind::Rollout];

fn reconcile_kinds(cluster: &Cluster, kinds: &[WorkloadKind]) -> Running {
    let kinds = kinds.to_vec();
    cluster.run(move |client, metrics, events, stop| {
        Reconciler { client, kinds, namespace: None, mtls: Mtls::On, metrics, events }.run(stop)
    })
}

fn reconcile(cluster: &Cluster) -> Running {
    reconcile_kinds(cluster, &KINDS)
}

fn workload(name: &str, app_id: &str, replicas: u32) -> Value {
    json!({
        "metadata": { "name": name, "namespace": "shop" },
        "spec": {
            "replicas": replicas,
            "selector": { "matchLabels": { "app": name } },
            "template": { "metadata": {
                "labels": { "app": name },
                "annotations": { "dapr.io/enabled": "true", "dapr.io/app-id": app_id },
            } },
        },
    })
}

fn annotate(cluster: &Cluster, name: &str, key: &str, value: &str) {
    cluster.edit("deployments", "shop", name, |deployment| {
        deployment["spec"]["template"]["metadata"]["annotations"][key] = json!(value);
    });
}

fn service(cluster: &Cluster, name: &str) -> Option<Value> {
    cluster.get("services", "shop", name)
}

fn owner(cluster: &Cluster, name: &str) -> Option<(String, String)> {
    let service = service(cluster, name)?;
    let owners = service["metadata"]["ownerReferences"].as_array().unwrap();
    assert_eq!(owners.len(), 1, "exactly one owner reference");
    let text = |field: &str| owners[0][field].as_str().unwrap().to_owned();
    Some((text("kind"), text("name")))
}

fn owned_by(kind: &str, name: &str) -> (String, String) {
    (kind.to_owned(), name.to_owned())
}

#[tokio::test(start_paused = true)]
async fn deployments_statefulsets_and_rollouts_get_services_alike() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("d", "first", 1));
    let running = reconcile(&cluster);
    cluster.until("a Service of one that was there", |c| service(c, "first-dapr").is_some()).await;
    cluster.put("statefulsets", workload("s", "second", 1));
    cluster.put("rollouts", workload("r", "third", 1));
    for (name, kind, of) in [("first", "Deployment", "d"), ("second", "StatefulSet", "s"), ("third", "Rollout", "r")] {
        let name = format!("{name}-dapr");
        cluster.until("its Service", |c| service(c, &name).is_some()).await;
        assert_eq!(owner(&cluster, &name), Some(owned_by(kind, of)));
    }
    assert!(running.metrics().contains("dapr_operator_service_created_total{app_id=\"third\"} 1"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn rollouts_are_listed_only_with_the_flag() {
    let cluster = Cluster::new();
    cluster.put("rollouts", workload("r", "third", 1));
    cluster.put("deployments", workload("d", "first", 1));
    let running = reconcile_kinds(&cluster, &KINDS[..2]);
    cluster.until("the Deployment's Service", |c| service(c, "first-dapr").is_some()).await;
    sleep(Duration::from_mins(10)).await;
    assert!(service(&cluster, "third-dapr").is_none());
    assert!(cluster.requests("GET", "/rollouts").is_empty());
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_created_service_has_exactly_one_owner_reference_and_still_after_an_update() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    assert_eq!(owner(&cluster, "cart-dapr"), Some(owned_by("Deployment", "cart")));
    annotate(&cluster, "cart", "dapr.io/metrics-port", "9999");
    let port = |c: &Cluster| service(c, "cart-dapr").unwrap()["spec"]["ports"][3]["port"].clone();
    cluster.until("the update", |c| port(c) == 9999).await;
    assert_eq!(owner(&cluster, "cart-dapr"), Some(owned_by("Deployment", "cart")));
    let families = service(&cluster, "cart-dapr").unwrap()["spec"]["ipFamilies"].clone();
    assert_eq!(families, json!(["IPv4"]), "what the API server chose stays");
    assert!(running.metrics().contains("dapr_operator_service_updated_total{app_id=\"cart\"} 1"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_when_nothing_changed() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    sleep(Duration::from_mins(5)).await;
    let reads = cluster.requests("GET", "/cart-dapr").len();
    for replicas in 1..20 {
        cluster.edit("deployments", "shop", "cart", |deployment| deployment["status"]["replicas"] = json!(replicas));
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(cluster.requests("GET", "/cart-dapr").len(), reads, "a status causes no request");
    running.end().await;
    let running = reconcile(&cluster);
    sleep(Duration::from_mins(5)).await;
    assert_eq!(cluster.writes(), ["POST /api/v1/namespaces/shop/services"], "also after a change of leader");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn empty_or_illegal_app_ids_produce_an_error_and_no_service() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("bad", "Bad_Id", 1));
    cluster.put("deployments", workload("none", "", 1));
    let running = reconcile(&cluster);
    cluster.until("an Event for each", |c| c.events().len() == 2).await;
    sleep(Duration::from_mins(5)).await;
    let events = cluster.events();
    assert!(events.iter().all(|event| event.reason == "DaprServiceRefused"), "{events:?}");
    assert!(events.iter().any(|event| event.object == "bad" && event.message.contains("Bad_Id")), "{events:?}");
    assert_eq!(events.len(), 2, "once each: {events:?}");
    assert_eq!(cluster.writes(), Vec::<String>::new());
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_workload_that_is_refused_again_and_again_does_not_fill_the_log() {
    let logged = LogLines::of("operator::reconcile");
    let cluster = Cluster::new();
    cluster.put("deployments", workload("bad", "Bad", 1));
    let running = reconcile(&cluster);
    cluster.until("the Event", |c| c.events().len() == 1).await;
    for number in 0..30 {
        annotate(&cluster, "bad", "dapr.io/app-id", &format!("Bad{number}"));
    }
    cluster.put("deployments", workload("good", "good", 1));
    cluster.until("all changes were seen", |c| service(c, "good-dapr").is_some()).await;
    assert_eq!(logged.count(), 10);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_selector_of_expressions_finds_the_pods() {
    let cluster = Cluster::new();
    let mut catalog = workload("catalog", "catalog", 1);
    catalog["spec"]["selector"] =
        json!({ "matchExpressions": [{ "key": "workload", "operator": "In", "values": ["catalog"] }] });
    cluster.put("deployments", catalog);
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "catalog-dapr").is_some()).await;
    assert_eq!(service(&cluster, "catalog-dapr").unwrap()["spec"]["selector"], json!({ "workload": "catalog" }));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn of_two_workloads_with_one_app_id_one_owns_the_service_and_the_other_is_reported_once() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 0));
    cluster.put("statefulsets", workload("cart-primary", "cart", 2));
    let running = reconcile(&cluster);
    let is_primary = |c: &Cluster| owner(c, "cart-dapr") == Some(owned_by("StatefulSet", "cart-primary"));
    cluster.until("the one with replicas owns it", is_primary).await;
    cluster.until("the Event for the other", |c| c.events().len() == 1).await;
    let writes = cluster.writes().len();
    assert!(writes <= 2);
    for n in 0..10 {
        annotate(&cluster, "cart", "other", &n.to_string());
        sleep(Duration::from_secs(30)).await;
    }
    assert_eq!(cluster.writes().len(), writes);
    let events = cluster.events();
    assert_eq!(events.len(), 1, "{events:?}");
    let CreatedEvent { reason, object, message } = &events[0];
    assert_eq!((reason.as_str(), object.as_str()), ("DaprServiceHasAnotherOwner", "cart"));
    assert!(message.contains("StatefulSet cart-primary") && message.contains("Deployment cart "), "{message}");

    cluster.edit("deployments", "shop", "cart", |deployment| deployment["spec"]["replicas"] = json!(5));
    sleep(Duration::from_mins(1)).await;
    assert!(is_primary(&cluster), "the owner stays while it lives");
    cluster.delete("statefulsets", "shop", "cart-primary");
    cluster.until("the heir owns it", |c| owner(c, "cart-dapr") == Some(owned_by("Deployment", "cart"))).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn labels_and_annotations_of_others_stay_and_ours_go_when_not_wanted() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    annotate(&cluster, "cart", "dapr.io/sidecar-svc-annotations", "a=1,b=2");
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    cluster.edit("services", "shop", "cart-dapr", |service| {
        service["metadata"]["labels"]["argocd.argoproj.io/instance"] = json!("shop");
        service["metadata"]["annotations"]["cloud.google.com/neg-status"] = json!("{}");
    });
    annotate(&cluster, "cart", "dapr.io/sidecar-svc-annotations", "b=2");
    let annotations = |c: &Cluster| service(c, "cart-dapr").unwrap()["metadata"]["annotations"].clone();
    cluster.until("ours is gone", |c| annotations(c).get("a").is_none()).await;
    assert_eq!(annotations(&cluster)["b"], "2");
    assert_eq!(annotations(&cluster)["cloud.google.com/neg-status"], "{}");
    let labels = service(&cluster, "cart-dapr").unwrap()["metadata"]["labels"].clone();
    assert_eq!(labels, json!({ "dapr.io/enabled": "true", "argocd.argoproj.io/instance": "shop" }));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn another_controller_that_changes_a_service_back_costs_few_writes_and_is_reported_once() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    // Another controller reverts each write at once, for an hour.
    let begun = tokio::time::Instant::now();
    while begun.elapsed() < Duration::from_hours(1) {
        if service(&cluster, "cart-dapr").unwrap()["spec"]["selector"]["app"] == "cart" {
            cluster
                .edit("services", "shop", "cart-dapr", |service| service["spec"]["selector"] = json!({ "app": "x" }));
        }
        sleep(Duration::from_millis(100)).await;
    }
    let writes = cluster.writes().len();
    assert!((5..25).contains(&writes), "{writes} writes");
    let contended = cluster.events().into_iter().filter(|event| event.reason == "DaprServiceContended").count();
    assert_eq!(contended, 1);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn services_that_their_workload_gave_up_are_removed_and_counted() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    cluster.put("deployments", workload("shop", "shop", 1));
    let running = reconcile(&cluster);
    cluster.until("both Services", |c| c.keys("services").len() == 2).await;
    annotate(&cluster, "cart", "dapr.io/app-id", "basket");
    annotate(&cluster, "shop", "dapr.io/enabled", "false");
    cluster.until("the new Service", |c| service(c, "basket-dapr").is_some()).await;
    let left = |c: &Cluster| service(c, "cart-dapr").is_none() && service(c, "shop-dapr").is_none();
    assert!(!left(&cluster), "not at once");
    cluster.until("the old ones are gone", left).await;
    let deletions = cluster.requests("DELETE", "/cart-dapr");
    let preconditions = &deletions[0]["preconditions"];
    assert!(preconditions["uid"].is_string() && preconditions["resourceVersion"].is_string(), "{preconditions}");
    assert!(running.metrics().contains("dapr_operator_service_deleted_total{app_id=\"cart\"} 1"));
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn orphans_from_before_are_found_and_services_of_others_are_left() {
    let cluster = Cluster::new();
    let orphan = |name: &str| {
        json!({
            "metadata": {
                "name": name, "namespace": "shop", "labels": { "dapr.io/enabled": "true" },
                "annotations": { "dapr.io/app-id": name.trim_end_matches("-dapr") },
                "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "Deployment", "name": "gone", "uid": "g",
                    "controller": true, "blockOwnerDeletion": true }],
            },
            "spec": {},
        })
    };
    cluster.put("services", orphan("gone-dapr"));
    let mut not_ours = [orphan("a-dapr"), orphan("b-dapr"), orphan("c-dapr"), orphan("d")];
    not_ours[0]["metadata"]["labels"] = json!({});
    not_ours[1]["metadata"]["ownerReferences"] = json!([]);
    not_ours[2]["metadata"]["ownerReferences"][0]["kind"] = json!("CronJob");
    for service in not_ours {
        cluster.put("services", service);
    }
    let running = reconcile(&cluster);
    cluster.until("the orphan is gone", |c| service(c, "gone-dapr").is_none()).await;
    sleep(Duration::from_mins(10)).await;
    assert_eq!(cluster.keys("services").len(), 4);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_workload_that_comes_back_in_time_keeps_its_service() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    annotate(&cluster, "cart", "dapr.io/enabled", "false");
    sleep(Duration::from_secs(10)).await;
    annotate(&cluster, "cart", "dapr.io/enabled", "true");
    sleep(Duration::from_mins(10)).await;
    assert_eq!(cluster.writes().len(), 1, "{:?}", cluster.writes());
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_service_stays_while_its_owners_kind_cannot_be_listed() {
    let cluster = Cluster::new();
    cluster.put("rollouts", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    running.end().await;
    cluster.remove("rollouts");
    let running = reconcile(&cluster);
    sleep(Duration::from_hours(1)).await;
    assert!(service(&cluster, "cart-dapr").is_some(), "a 404 of the kind takes nothing away");
    let before = cluster.requests("GET", "/rollouts").len();
    cluster.fail(|asked| asked.path.contains("/rollouts").then_some(Fault::Status(503)));
    sleep(Duration::from_hours(1)).await;
    assert!(service(&cluster, "cart-dapr").is_some());
    let requests = cluster.requests("GET", "/rollouts").len() - before;
    assert!(requests < 200, "the pauses grow: {requests}");
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_write_that_fails_is_repeated_with_growing_pauses_and_reported_once() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    cluster.fail(|asked| (asked.method == "POST" && asked.path.ends_with("/services")).then_some(Fault::Status(500)));
    let running = reconcile(&cluster);
    sleep(Duration::from_mins(10)).await;
    let tries = cluster.requests("POST", "/services").len();
    assert!((10..30).contains(&tries), "{tries} tries");
    let events = cluster.events();
    assert_eq!(events.len(), 1, "{events:?}");
    assert_eq!((events[0].reason.as_str(), events[0].object.as_str()), ("DaprServiceFailed", "cart"));
    cluster.heal();
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn an_api_server_that_does_not_answer_holds_nothing_for_ever() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    cluster.fail(|_| Some(Fault::Silence));
    let running = reconcile(&cluster);
    sleep(Duration::from_mins(5)).await;
    cluster.heal();
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_change_while_a_service_is_reconciled_waits_and_is_not_lost() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    sleep(Duration::from_mins(5)).await;
    let (reads, slow) = (|| cluster.count(Verb::Get, "/cart-dapr"), Duration::from_secs(4));
    let before = reads();
    cluster.fail(move |asked| (asked.verb == Verb::Get).then_some(Fault::Late(slow)));
    cluster.edit("services", "shop", "cart-dapr", |service| service["metadata"]["labels"]["a"] = json!("b"));
    cluster.until("the Service is being read", |_| reads() > before).await;
    annotate(&cluster, "cart", "dapr.io/grpc-port", "7");
    sleep(slow / 2).await;
    assert_eq!(reads(), before + 1, "never twice at the same time");
    sleep(2 * slow).await;
    assert_eq!(service(&cluster, "cart-dapr").unwrap()["spec"]["ports"][1]["port"], 7);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_conflict_is_routine() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    let server = cluster.clone();
    let is_among_first_two = move || server.requests("PUT", "").len() <= 2;
    cluster.fail(move |asked| (asked.method == "PUT" && is_among_first_two()).then_some(Fault::Status(409)));
    annotate(&cluster, "cart", "dapr.io/grpc-port", "7");
    cluster.until("the update", |c| service(c, "cart-dapr").unwrap()["spec"]["ports"][1]["port"] == 7).await;
    assert_eq!(cluster.events(), []);
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_service_stays_until_the_last_pod_with_its_app_id_is_gone() {
    let cluster = Cluster::new();
    cluster.put("deployments", workload("cart", "cart", 1));
    for app_id in ["cart", "basket"] {
        let mut pod = workload("cart", app_id, 1)["spec"]["template"].take();
        pod["metadata"]["name"] = json!(app_id);
        pod["metadata"]["namespace"] = json!("shop");
        cluster.put("pods", pod);
    }
    let running = reconcile(&cluster);
    cluster.until("the Service", |c| service(c, "cart-dapr").is_some()).await;
    annotate(&cluster, "cart", "dapr.io/app-id", "basket");
    sleep(Duration::from_secs(615)).await;
    assert!(service(&cluster, "cart-dapr").is_some());
    cluster.delete("pods", "shop", "cart");
    cluster.until("it is gone", |c| service(c, "cart-dapr").is_none()).await;
    running.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_service_with_an_address_is_the_users_own() {
    let cluster = Cluster::new();
    let metadata = json!({ "name": "kiosk-dapr", "namespace": "shop" });
    cluster.put("services", json!({ "metadata": metadata, "spec": { "clusterIP": "10.96.0.7" } }));
    cluster.put("deployments", workload("kiosk", "kiosk", 1));
    let running = reconcile(&cluster);
    sleep(Duration::from_mins(5)).await;
    assert!(cluster.count(Verb::Get, "/kiosk-dapr") > 0);
    assert_eq!((cluster.writes().len(), cluster.events().len()), (0, 0));
    running.end().await;
}

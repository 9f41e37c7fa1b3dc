use std::time::Duration;

use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Fault};
use tokio::time::sleep;
use upgrade_hooks::{PLACEMENT, REVISION, SCHEDULER};

use super::*;

#[tokio::test(start_paused = true)]
async fn an_abandoned_return_of_placement_is_undone_without_placement() {
    let (server, namespace, slice) = (ApiServer::new(), "dapr-system", "dapr-placement-server-upgrade");
    server.serve("/api/v1", "services");
    server.serve("/apis/apps/v1", "deployments");
    server.serve("/apis/discovery.k8s.io/v1", "endpointslices");
    server.put("deployments", namespace, "dapr-sentry", &json!({ "status": { "observedGeneration": 1 } }));
    let selector = json!({ "app": SCHEDULER });
    server.put("services", namespace, PLACEMENT, &json!({ "spec": { "selector": selector } }));
    server.put("services", namespace, "dapr-placement-server-api", &json!({ "spec": { "clusterIP": "10.0.0.1" } }));
    // This API server applies only to objects that exist.
    server.put("endpointslices", namespace, slice, &json!({}));
    let service = || server.get("services", namespace, PLACEMENT).unwrap();
    let selected = || service()["spec"]["selector"].clone();
    let mark_and_slice = || {
        let slice = server.get("endpointslices", namespace, slice);
        (service()["metadata"]["annotations"]["dapr.io/diverted"].is_string(), slice.is_some())
    };

    server.serve("/apis/apps/v1", "statefulsets");
    server.serve("/api/v1", "pods");
    server.put(
        "pods",
        namespace,
        SCHEDULER,
        &json!({ "metadata": { "labels": { "dapr.io/serves-placement": "true" } } }),
    );
    Box::pin(Command::parse_from(["upgrade", "prepare"]).run_step(&server.client())).await.unwrap();
    assert_ne!(selected(), selector);
    assert_eq!(mark_and_slice(), (true, true));
    let command = Command::parse_from(["upgrade", "finish", "--placement=keep"]);
    Box::pin(command.run_step(&server.client())).await.unwrap();
    assert_eq!(selected(), selector);
    assert_eq!(mark_and_slice(), (false, false));
}

const NAMESPACE: &str = "dapr-system";
const ONLY_SCHEDULER: &[&str] = &["--scheduler", "--placement=keep"];
const SETS: [&str; 2] = [SCHEDULER, PLACEMENT];

/// A release whose templates have a name, which is also their revision. Pods of the template `broken` never start.
/// Only one of its sets has pods, because this API server ignores label selectors.
struct Cluster(ApiServer, &'static str);

impl Cluster {
    /// After the first hook, and Helm's change.
    async fn upgraded(with_pods: &'static str, to: &str, flags: &[&str]) -> Self {
        let server = ApiServer::new();
        for (root, plural) in [
            ("/api/v1", "services"),
            ("/api/v1", "pods"),
            ("/apis/apps/v1", "deployments"),
            ("/apis/apps/v1", "statefulsets"),
            ("/apis/discovery.k8s.io/v1", "endpointslices"),
        ] {
            server.serve(root, plural);
        }
        server.put("deployments", NAMESPACE, "dapr-sentry", &json!({ "status": { "observedGeneration": 1 } }));
        for service in [PLACEMENT, "dapr-placement-server-api"] {
            server.put("services", NAMESPACE, service, &json!({ "spec": { "clusterIP": "10.0.0.1", "selector": {} } }));
        }
        for set in SETS {
            let spec = json!({ "replicas": 3, "updateStrategy": { "type": "RollingUpdate" } });
            server.put("statefulsets", NAMESPACE, set, &json!({ "spec": spec }));
        }
        let cluster = Self(server, with_pods);
        cluster.apply("old");
        cluster.control();
        cluster.control();
        cluster.hook("prepare", flags).await.unwrap();
        cluster.apply(to);
        cluster
    }

    async fn hook(&self, step: &str, flags: &[&str]) -> Result<()> {
        Box::pin(Command::parse_from([&["upgrade", step], flags].concat()).run_step(&self.0.client())).await
    }

    fn apply(&self, template: &str) {
        for set in SETS {
            self.0.edit("statefulsets", NAMESPACE, set, |set| {
                set["status"] = json!({ "observedGeneration": 99, "updateRevision": template });
            });
        }
    }

    fn set(&self, name: &str) -> Value {
        self.0.get("statefulsets", NAMESPACE, name).unwrap_or_default()
    }

    fn is_held(&self, set: &str) -> bool {
        self.set(set)["spec"]["updateStrategy"]["type"] == "OnDelete"
    }

    /// The UIDs of the pods of a template.
    fn pods(&self, set: &str, template: &str) -> Vec<Value> {
        let pods = (0..3).filter_map(|number| self.0.get("pods", NAMESPACE, &format!("{set}-{number}")));
        pods.filter(|pod| pod["metadata"]["labels"][REVISION] == template)
            .map(|pod| pod["metadata"]["uid"].clone())
            .collect()
    }

    /// Creates the missing pods, and starts those that it has created before.
    fn control(&self) {
        self.0.put("endpointslices", NAMESPACE, "dapr-placement-server-upgrade", &json!({}));
        let set = self.1;
        for number in 0..3 {
            let (name, template) = (format!("{set}-{number}"), self.set(set)["status"]["updateRevision"].clone());
            match self.0.get("pods", NAMESPACE, &name) {
                None if !template.is_null() => {
                    self.0.put(
                        "pods",
                        NAMESPACE,
                        &name,
                        &json!({ "metadata": { "labels": { "app": set, REVISION: template } } }),
                    );
                }
                Some(pod) if pod["status"].is_null() && pod["metadata"]["labels"][REVISION] != "broken" => {
                    let ready = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
                    self.0.edit("pods", NAMESPACE, &name, |pod| pod["status"] = ready);
                }
                Some(_) | None => {}
            }
        }
    }

    /// Runs the second hook, and calls `meanwhile` every other second with the time.
    async fn finish(&self, flags: &[&str], mut meanwhile: impl FnMut(u64)) -> Result<()> {
        let kubernetes = async {
            for second in (0..1000).step_by(2) {
                meanwhile(second);
                self.control();
                sleep(Duration::from_secs(2)).await;
            }
        };
        tokio::select! {
            biased;
            () = kubernetes => panic!("the hook has no time limit"),
            finished = self.hook("finish", flags) => finished,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_rollback_at_any_moment_the_old_pods_stay_and_the_strategy_returns() {
    for (set, flags, last) in [(SCHEDULER, ONLY_SCHEDULER, 6), (PLACEMENT, &[], 34)] {
        for (template, at) in (0..=last).step_by(2).flat_map(|at| [("broken", at), ("new", at)]) {
            let (cluster, mut healthy) = (Cluster::upgraded(set, template, flags).await, Vec::new());
            let roll_back = |second| {
                if second == at {
                    healthy = cluster.pods(set, "old");
                    cluster.apply("old");
                }
            };
            cluster.finish(flags, roll_back).await.unwrap();
            let (pods, case) = (cluster.pods(set, "old"), format!("{set}, {template}, after {at} s"));
            assert!(healthy.iter().all(|pod| pods.contains(pod)), "{case}");
            assert_eq!((pods.len(), cluster.is_held(set)), (3, false), "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_scheduler_that_never_starts_costs_one_pod_until_a_second_upgrade_mends_it() {
    let cluster = Cluster::upgraded(SCHEDULER, "broken", ONLY_SCHEDULER).await;
    let state = |template| (cluster.pods(SCHEDULER, template).len(), cluster.is_held(SCHEDULER));
    cluster.finish(ONLY_SCHEDULER, |_| {}).await.unwrap_err();
    assert_eq!(state("old"), (2, true));
    let mend = |second| match second {
        10 => cluster.apply("new"),
        14 => assert_eq!(state("old"), (2, true), "no new pod was ready yet"),
        _ => {}
    };
    cluster.finish(ONLY_SCHEDULER, mend).await.unwrap();
    assert_eq!(state("new"), (3, false));
}

#[tokio::test(start_paused = true)]
async fn placement_is_removed_only_if_the_scheduler_still_takes_its_place() {
    let flags = ["--placement=remove"];
    for (rollback_at, left) in [(u64::MAX, 0), (20, 3)] {
        let cluster = Cluster::upgraded(PLACEMENT, "old", &flags).await;
        let helm = |second| {
            let container = json!({ "name": "c", "args": [format!("--placement-enabled={}", second < rollback_at)] });
            let template = json!({ "spec": { "containers": [container] } });
            cluster.0.edit("statefulsets", NAMESPACE, SCHEDULER, |set| set["spec"]["template"] = template);
        };
        cluster.finish(&flags, helm).await.unwrap();
        assert_eq!(cluster.pods(PLACEMENT, "old").len(), left);
        assert!(cluster.set(PLACEMENT)["metadata"]["annotations"]["helm.sh/resource-policy"].is_null());
    }
}

#[tokio::test(start_paused = true)]
async fn a_scheduler_that_is_down_already_is_the_one_that_goes_first() {
    let cluster = Cluster::upgraded(SCHEDULER, "broken", ONLY_SCHEDULER).await;
    cluster.0.edit("pods", NAMESPACE, &format!("{SCHEDULER}-0"), |pod| pod["status"] = json!({}));
    let healthy = cluster.pods(SCHEDULER, "old").split_off(1);
    cluster.finish(ONLY_SCHEDULER, |_| {}).await.unwrap_err();
    assert_eq!(cluster.pods(SCHEDULER, "old"), healthy);
}

#[tokio::test(start_paused = true)]
async fn the_hook_outlasts_an_outage_of_the_api_server() {
    let cluster = Cluster::upgraded(PLACEMENT, "new", &[]).await;
    let outage = |second| match second {
        10 => cluster.0.fail(|_| Some(Fault::HangUp)),
        100 => cluster.0.fail(|_| Some(Fault::Status(503))),
        190 => cluster.0.heal(),
        _ => {}
    };
    cluster.finish(&[], outage).await.unwrap();
    assert_eq!((cluster.pods(PLACEMENT, "new").len(), cluster.is_held(PLACEMENT)), (3, false));
}

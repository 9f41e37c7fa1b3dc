//! The hooks of an upgrade are disturbed after each of their writes, with the real API server and its controllers.
//!
//! The StatefulSets are stand-ins whose templates have a name. Their pods get no node, so the test plays the kubelet:
//! a pod needs a moment to start and to end, and one of the template `broken` never starts.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::http::{Method, Request};
use cluster::access::Access;
use cluster::manifests::apply;
use cluster::wait_for;
use e2e::trial::with_namespace;
use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ListParams, Patch, PatchParams};
use kube::client::Body;
use kube::{Api, Client, ResourceExt as _};
use programs::progress::say;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use upgrade_hooks::{Change, PLACEMENT, Plan, REVISION, Release, SCHEDULER, Step};

e2e::tests! {
    OWN_NAMESPACE.about(&[Operator]) => [healthy_pods_stay_whatever_happens_after_any_write_of_the_hooks],
}

const SETS: [&str; 2] = [PLACEMENT, SCHEDULER];
const PLAN: Plan = Plan { placement: Change::Replace, scheduler: true, crds: None };
const TIMEOUT: Duration = Duration::from_mins(2);
const FINALIZER: &str = "example.com/ending";

#[derive(Clone, Copy, Debug)]
struct Disturbance {
    /// The template that Helm applies.
    template: &'static str,
    /// The hook is killed, and `kubectl dapr upgrade finish` runs later.
    kills: bool,
}

struct Bed<'a> {
    access: &'a Access,
    namespace: &'a str,
    pods: Api<Pod>,
    sets: Api<StatefulSet>,
}

fn is_of(pod: &Pod, template: &str) -> bool {
    pod.labels().get("template").is_some_and(|label| label == template)
}

fn is_ready(pod: &Pod) -> bool {
    pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Running"))
}

impl Bed<'_> {
    async fn create(&self) -> Result<()> {
        let workload = |name: &str, replicas: u8| {
            let pod = json!({ "schedulerName": "none", "containers": [{ "name": "c", "image": "none" }] });
            let template = json!({ "metadata": { "labels": { "app": name }, "finalizers": [FINALIZER] }, "spec": pod });
            json!({ "replicas": replicas, "selector": { "matchLabels": { "app": name } }, "template": template })
        };
        let set = |name| {
            let mut spec = workload(name, 3);
            spec["podManagementPolicy"] = "Parallel".into();
            ("apps/v1", "StatefulSet", name, spec)
        };
        let service = |name, address: Value| {
            (
                "v1",
                "Service",
                name,
                json!({ "clusterIP": address, "selector": { "app": PLACEMENT }, "ports": [{ "name": "api", "port": 50005 }] }),
            )
        };
        for (version, kind, name, spec) in [
            set(PLACEMENT),
            set(SCHEDULER),
            service(PLACEMENT, "None".into()),
            service("dapr-placement-server-api", Value::Null),
            ("apps/v1", "Deployment", "dapr-sentry", workload("dapr-sentry", 0)),
        ] {
            let metadata = json!({ "name": name, "namespace": self.namespace });
            apply(self.access, json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec }))
                .await?;
        }
        Ok(())
    }

    async fn play_kubelet(&self) -> Result<()> {
        let ready = Patch::Merge(
            json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] } }),
        );
        let (ended, how) = (Patch::Merge(json!({ "metadata": { "finalizers": null } })), PatchParams::default());
        loop {
            for pod in self.pods.list(&ListParams::default()).await? {
                if pod.metadata.deletion_timestamp.is_some() {
                    self.pods.patch(&pod.name_any(), &how, &ended).await?;
                } else if !is_ready(&pod) && !is_of(&pod, "broken") {
                    self.pods.patch_status(&pod.name_any(), &how, &ready).await?;
                }
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    async fn change(&self, spec: Value) -> Result<()> {
        for set in SETS {
            self.sets.patch(set, &PatchParams::default(), &Patch::Merge(json!({ "spec": spec }))).await?;
        }
        Ok(())
    }

    async fn helm(&self, template: &str) -> Result<()> {
        self.change(json!({ "template": { "metadata": { "labels": { "template": template } } } })).await
    }

    /// The UIDs of the ready pods of a template.
    async fn healthy(&self, template: &str) -> Result<BTreeSet<String>> {
        let pods = self.pods.list(&ListParams::default()).await?.into_iter();
        let healthy =
            pods.filter(|pod| is_of(pod, template) && is_ready(pod) && pod.metadata.deletion_timestamp.is_none());
        Ok(healthy.filter_map(|pod| pod.uid()).collect())
    }

    async fn all_are(&self, template: &str) -> Result<BTreeSet<String>> {
        wait_for(&format!("all pods are {template}"), TIMEOUT, async || {
            Ok(Some(self.healthy(template).await?).filter(|pods| pods.len() == 6))
        })
        .await
    }

    fn release(&self, client: &Client) -> Release {
        let mut release = Release::new(client, self.namespace);
        release.dns_expiry = Duration::from_millis(3_500);
        release
    }

    /// A client that tells of the answer to its `nth` write before it passes that on.
    fn telling_client(&self, nth: usize, reached: Arc<Notify>) -> Client {
        let (client, writes) = (self.access.client(), Arc::new(AtomicUsize::new(1)));
        let send = move |request: Request<Body>| {
            let is_it = request.method() != Method::GET && writes.fetch_add(1, Ordering::Relaxed) == nth;
            let (client, reached) = (client.clone(), Arc::clone(&reached));
            async move {
                let answer = client.send(request).await;
                if is_it {
                    reached.notify_one();
                    tokio::task::yield_now().await;
                }
                answer
            }
        };
        Client::new(tower::service_fn(send), self.namespace)
    }

    /// Returns false if the hooks have fewer writes.
    async fn upgrade(&self, to: &str, nth: usize, Disturbance { template, kills }: Disturbance) -> Result<bool> {
        self.helm("old").await?;
        self.all_are("old").await?;
        let reached = Arc::new(Notify::new());
        let release = self.release(&self.telling_client(nth, Arc::clone(&reached)));
        let mut hooks = Box::pin(async {
            release.run(Step::Prepare, &PLAN, pending()).await?;
            // Helm does not go on with an upgrade that it has given up during the first hook.
            if nth > SETS.len() {
                self.helm(to).await?;
            }
            release.run(Step::Finish, &PLAN, pending()).await
        });
        tokio::select! {
            biased;
            () = reached.notified() => {}
            ended = &mut hooks => return ended.map(|()| false),
        }
        let healthy = self.healthy(template).await?;
        self.helm(template).await?;
        if kills {
            let by_hand = self.release(&self.access.client());
            by_hand.run(Step::Finish, &by_hand.plan(Step::Finish).await?, pending()).await?;
        } else {
            hooks.await?;
        }
        ensure!(self.all_are(template).await?.is_superset(&healthy), "a healthy pod was deleted");
        self.nothing_is_left().await.map(|()| true)
    }

    async fn nothing_is_left(&self) -> Result<()> {
        let (client, all) = (self.access.client(), ListParams::default());
        let services = Api::<Service>::namespaced(client.clone(), self.namespace).list(&all).await?.into_iter();
        let mut found: Vec<_> = services.map(|it| json!([it.metadata.annotations, it.spec])).collect();
        found.extend(self.sets.list(&all).await?.into_iter().map(|it| json!([it.metadata.annotations, it.spec])));
        found.extend(
            Api::<EndpointSlice>::namespaced(client, self.namespace)
                .list(&all)
                .await?
                .iter()
                .map(|it| json!(it.name_any())),
        );
        let found = json!(found).to_string();
        let left = ["OnDelete", REVISION, "dapr.io/", "publishNotReady", "-upgrade"]
            .into_iter()
            .find(|mark| found.contains(mark));
        ensure!(left.is_none(), "{left:?} is left in {found}");
        Ok(())
    }

    /// A timeout leaves the sets held, or Kubernetes would go on with the template that does not start.
    async fn times_out(&self) -> Result<()> {
        self.helm("old").await?;
        self.all_are("old").await?;
        let release = self.release(&self.access.client());
        release.run(Step::Prepare, &PLAN, pending()).await?;
        self.helm("broken").await?;
        ensure!(release.run(Step::Finish, &PLAN, sleep(Duration::from_secs(8))).await.is_err(), "it has succeeded");
        ensure!(self.healthy("old").await?.len() == 5, "not exactly one pod was replaced");
        ensure!(
            self.sets
                .list(&ListParams::default())
                .await?
                .iter()
                .all(|set| json!(set.spec).to_string().contains("OnDelete"))
        );
        Ok(())
    }

    async fn search(&self, disturbance: Disturbance) -> Result<()> {
        let upgrade = async |to, nth| {
            let upgrade = async { timeout(TIMEOUT, Box::pin(self.upgrade(to, nth, disturbance))).await? };
            upgrade.await.with_context(|| format!("{disturbance:?} after write {nth} of an upgrade to {to}"))
        };
        // The third write replaces the first scheduler.
        upgrade("broken", 3).await?;
        let mut writes = 0;
        while upgrade("new", writes + 1).await? {
            writes += 1;
        }
        say(format!("{disturbance:?} after each of {writes} writes"));
        ensure!(writes >= 16, "the hooks have only {writes} writes");
        self.times_out().await
    }

    /// The finalizers would keep the namespace.
    async fn remove_pods(&self) -> Result<()> {
        self.change(json!({ "replicas": 0 })).await?;
        wait_for("the pods are gone", TIMEOUT, async || {
            Ok(self.pods.list(&ListParams::default()).await?.items.is_empty().then_some(()))
        })
        .await
    }
}

async fn healthy_pods_stay_whatever_happens_after_any_write_of_the_hooks() -> Result<()> {
    let searches = [
        ("hooks-rollback", "old", false),
        ("hooks-second-upgrade", "newer", false),
        ("hooks-killed", "new", true),
        ("hooks-killed-rollback", "old", true),
    ];
    let searches = searches.map(|(namespace, template, kills)| {
        with_namespace(namespace, async move |trial| {
            let (pods, sets) = (Api::namespaced(trial.access.client(), namespace), Api::namespaced(trial.access.client(), namespace));
            let bed = Bed { access: &trial.access, namespace, pods, sets };
            bed.create().await?;
            tokio::select! {
                biased;
                failed = bed.play_kubelet() => failed,
                found = async { bed.search(Disturbance { template, kills }).await.and(bed.remove_pods().await) } => found,
            }
        })
    });
    join_all(searches).await.into_iter().collect()
}

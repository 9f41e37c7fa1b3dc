//! Evicts the pods whose sidecar lacks the current root, before the old one ends. [`crate::core::old_roots`] decides which.
//!
//! One pod of the cluster at a time: the next eviction waits until the last pod is replaced by a ready one. Nothing is
//! stored, so a new leader waits for that only before it evicts another pod of the same controller.

pub mod cluster;

use std::collections::BTreeSet;
use std::time::Duration;

use identity::Namespace;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;
use runtime::CancellationToken;
use runtime::events::{Events, Report, Severity};
use tokio::time::{Instant, sleep};

use self::cluster::{CALL_LIMIT, Cluster, Obstacle};
use crate::core::old_roots::{Roots, WorkloadPod, is_whole, old_ones, pause};
use crate::eviction::{Attempt, try_to_evict};
use crate::metrics::root_evictions::{EvictionMetrics, Stop};

/// How often the ConfigMap is read.
const ROUND: Duration = Duration::from_secs(15);
/// Longest time between two lists of all pods.
const LIST_EVERY: Duration = Duration::from_hours(1);
/// Pause after a pass that has left pods, and between two looks at a replacement that is overdue.
const RETRY: Duration = Duration::from_mins(1);
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The time that a replacement gets before it is reported.
const PATIENCE: Duration = Duration::from_mins(5);

#[derive(Clone)]
pub struct OldRoots {
    pub cluster: Cluster,
    /// The namespaces with the pods; `None` for the whole cluster.
    pub scopes: Vec<Option<Namespace>>,
    /// How long before its end a pod is evicted.
    pub before: Duration,
    pub events: Events,
    pub metrics: EvictionMetrics,
}

impl OldRoots {
    pub async fn run(self, stop: CancellationToken) {
        let mut last = None;
        let rounds = async {
            loop {
                let obstacle = self.round(&mut last).await.err();
                self.metrics.show(obstacle.as_ref().map(cause));
                if let Some(error) = &obstacle {
                    tracing::warn!(error = %runtime::error_chain(error), "pods that lack the current root are not evicted");
                }
                sleep(if obstacle.is_some() { RETRY } else { ROUND }).await;
            }
        };
        stop.run_until_cancelled(Box::pin(rounds)).await;
        // The next leader tells.
        self.metrics.show(None);
    }

    /// `last`: the roots of the last pass, and when the next one is due if they stay.
    async fn round(&self, last: &mut Option<(Roots, Instant)>) -> Result<(), Obstacle> {
        let roots = self.cluster.roots().await?;
        if last.as_ref().is_none_or(|(known, next)| *known != roots || *next <= Instant::now()) {
            let rest = self.pass(&roots).await?;
            *last = Some((roots, Instant::now() + rest));
        }
        Ok(())
    }

    /// Returns the time until the next pass.
    async fn pass(&self, roots: &Roots) -> Result<Duration, Obstacle> {
        let mut pods = self.old_pods(roots).await?;
        let now = Timestamp::now();
        let first = pods.iter().filter_map(|pod| pod.due_in(self.before, now)).min();
        pods.retain(|pod| pod.due_in(self.before, now) == Some(Duration::ZERO));
        pods.sort_by_key(|pod| (pod.end, pod.is_ready));
        let mut left_alone = BTreeSet::new();
        for (at, pod) in pods.iter().enumerate() {
            if left_alone.contains(&pod.controller.uid) {
                continue;
            }
            if self.cluster.roots().await? != *roots {
                break;
            }
            self.cluster.check_injector(roots).await?;
            self.metrics.show(None);
            if self.replace(pod, roots).await? {
                sleep(pause(pods.len() - at - 1, pod.end.unwrap_or(now), Timestamp::now())).await;
            } else {
                left_alone.insert(&pod.controller.uid);
            }
        }
        Ok(first.unwrap_or(LIST_EVERY).clamp(RETRY, LIST_EVERY))
    }

    /// Skips one of several namespaces if it cannot be listed, because the rights in a namespace are deleted with it.
    async fn old_pods(&self, roots: &Roots) -> Result<Vec<WorkloadPod>, Obstacle> {
        let (mut pods, mut failures) = (Vec::new(), 0);
        for scope in &self.scopes {
            match self.cluster.replicas(scope.as_ref(), roots, |pod| pod.end.is_some()).await {
                Ok(found) => pods.extend(found),
                Err(error) if failures + 1 == self.scopes.len() => return Err(error),
                Err(error) => {
                    failures += 1;
                    tracing::warn!(%error, ?scope, "pods of a namespace are not searched for old roots");
                }
            }
        }
        Ok(pods)
    }

    /// Returns whether the pod is gone.
    async fn replace(&self, pod: &WorkloadPod, roots: &Roots) -> Result<bool, Obstacle> {
        let (siblings, wanted) = self.cluster.siblings(pod, roots).await?;
        let Some(pod) = siblings.iter().find(|sibling| sibling.uid == pod.uid) else { return Ok(false) };
        let mut old = old_ones(&siblings);
        let attempt = if wanted > 0 && is_whole(&siblings, &old, wanted) {
            try_to_evict(&self.cluster.client, &pod.namespace, &pod.name, &pod.uid, CALL_LIMIT).await
        } else {
            Attempt::Refused("its controller lacks a pod, or has a new one that is not ready".into())
        };
        let lack = format!("lacks the current root, and loses its connections on {}", pod.end.unwrap_or_default());
        match attempt {
            Attempt::Evicted => {}
            Attempt::Gone => return Ok(false),
            Attempt::Unanswered => return Err(Obstacle::NoAnswer),
            Attempt::Refused(why) => {
                let note = format!("the pod {} {lack}, but cannot be evicted now: {why}", pod.name);
                self.tell(pod, Severity::Warning, "DaprRootEvictionBlocked", note);
                return Ok(false);
            }
        }
        self.metrics.evicted.inc();
        tracing::info!(namespace = pod.namespace, pod = pod.name, "pod that lacks the current root evicted");
        self.tell(
            pod,
            Severity::Normal,
            "DaprRootEviction",
            format!("the pod {} is evicted, because it {lack}", pod.name),
        );
        old.remove(&pod.uid);
        // An app that was broken before must not stop the evictions of all others.
        if pod.is_ready {
            self.await_replacement(pod, &old).await;
        }
        Ok(true)
    }

    /// Has no time limit: that is how the evictions stop.
    async fn await_replacement(&self, pod: &WorkloadPod, old: &BTreeSet<String>) {
        let overdue_at = Instant::now() + PATIENCE;
        loop {
            sleep(if Instant::now() < overdue_at { LOOK_EVERY } else { RETRY }).await;
            // A rotation may end meanwhile, and a later pod lacks the root that it removes.
            let found = async { self.cluster.siblings(pod, &self.cluster.roots().await?).await };
            match found.await {
                Ok((siblings, wanted)) if is_whole(&siblings, old, wanted) => return self.metrics.show(None),
                // The rights in a namespace are deleted with it.
                Err(Obstacle::Api(kube::Error::Api(status))) if status.code == 403 => return self.metrics.show(None),
                _ if Instant::now() < overdue_at => {}
                Err(error) => self.metrics.show(Some(cause(&error))),
                Ok(_) => {
                    self.metrics.show(Some(Stop::Replacement));
                    let note = format!(
                        "the evicted pod {} has no ready replacement with the current root. Until it has, no other pod of \
                         the cluster is evicted. `kubectl dapr apps` tells why",
                        pod.name
                    );
                    self.tell(pod, Severity::Warning, "DaprRootEvictionsStopped", note);
                }
            }
        }
    }

    /// The Event is on the controller, which outlasts the pod.
    fn tell(&self, pod: &WorkloadPod, severity: Severity, reason: &'static str, note: String) {
        let about = ObjectReference {
            api_version: Some(pod.controller.api_version.clone()),
            kind: Some(pod.controller.kind.clone()),
            namespace: Some(pod.namespace.clone()),
            name: Some(pod.controller.name.clone()),
            uid: Some(pod.controller.uid.clone()),
            ..ObjectReference::default()
        };
        self.events.report(Report { about, severity, reason, note });
    }
}

fn cause(obstacle: &Obstacle) -> Stop {
    match obstacle {
        Obstacle::NoInjector | Obstacle::OldInjector => Stop::Injector,
        Obstacle::NoAnchors | Obstacle::Api(_) | Obstacle::List(_) | Obstacle::NoAnswer => Stop::ApiServer,
    }
}

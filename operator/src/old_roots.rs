//! The leader's task that evicts pods whose sidecar lacks the current root certificate, before the old root expires and
//! the sidecar loses its connections.
//!
//! Each *round* reads sentry's trust bundle. If that has changed or a timer is due, a *pass* lists the pods and asks
//! the [`Gate`] to evict the due ones, one at a time. [`crate::core::eviction::old_roots`] decides which are due.

use std::collections::BTreeSet;
use std::time::Duration;

use identity::{TrustAnchors, covers};
use informer::ReadCache;
use informer::list;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::ApiResource;
use kube::{Api, ResourceExt as _};
use rules::hazard::{Hazard, Purpose};
use runtime::CancellationToken;
use runtime::events::{Events, Report, Severity};
use tokio::time::{Instant, sleep};

use crate::core::eviction::PATIENCE;
use crate::core::eviction::old_roots::{LAST_DAYS, Roots, WorkloadPod, pause};
use crate::core::eviction::watchdog::INJECTED;
use crate::dynamic_resource::reference_to_owner;
use crate::eviction::cluster::{ApiError, call};
use crate::eviction::{Gate, Outcome, Request};
use crate::metrics::root_evictions::{EvictionMetrics, Stop};
use crate::pod_reader::all_pods;

const TRUST_BUNDLE: &str = "dapr-trust-bundle";
/// The annotation of the trust bundle's ConfigMap in which sentry publishes when pods that trust only the old root of a
/// rotation stop working.
const OLD_ROOT_END: &str = "dapr.io/old-root-end";
/// How often the trust bundle's ConfigMap is checked for new roots.
const ROUND: Duration = Duration::from_secs(15);
/// Longest time between two lists of all pods.
const LIST_EVERY: Duration = Duration::from_hours(1);
/// Minimum delay between two passes while the roots are unchanged, and the delay after a failed round.
const RETRY: Duration = Duration::from_mins(1);
/// Added to [`RETRY`] for each pod that a pass tried and failed to evict, because thousands may be exempt from eviction
/// for weeks.
const RETRY_PER_POD: Duration = Duration::from_secs(2);
/// Interval between checks of whether the replacement of an evicted pod is ready.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Why no pod may be evicted now.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("no sidecar injector is ready, so a new pod would get no sidecar")]
    NoInjector,
    #[error("the sidecar injector does not have the current root yet")]
    OldInjector,
    #[error("the ConfigMap {TRUST_BUNDLE} has no trust anchors")]
    NoAnchors,
    #[error(transparent)]
    Api(#[from] ApiError),
}

#[derive(Clone)]
pub struct OldRoots {
    pub gate: Gate,
    /// The key of the trust anchors in the ConfigMap.
    pub anchors_key: String,
    /// How long before its sidecar would lose its connections a pod becomes due for eviction.
    pub before: Duration,
    pub events: Events,
    pub metrics: EvictionMetrics,
}

impl OldRoots {
    pub async fn run(self, stop: CancellationToken) {
        let (cluster, mut last) = (&self.gate.cluster, None);
        let (resource, namespace) = (ApiResource::erase::<ConfigMap>(&()), cluster.namespace.as_str());
        let cache = ReadCache::start(&cluster.client, &[resource], Some(namespace), TRUST_BUNDLE);
        let rounds = async {
            loop {
                let obstacle = self.round(&cache, &mut last).await.err();
                if let Some(error) = &obstacle {
                    self.metrics.show(Some(cause(error)));
                    tracing::warn!(error = %runtime::error_chain(error), "pods that lack the current root are not evicted");
                }
                sleep(if obstacle.is_some() { RETRY } else { ROUND }).await;
            }
        };
        stop.run_until_cancelled(Box::pin(rounds)).await;
        // Resets the gauge, because the next leader reports it from now on.
        self.metrics.show(None);
    }

    /// Reads the current roots, and runs a pass if they have changed or the next pass is due. `last` holds the roots of
    /// the previous pass, and the time of the next one.
    async fn round(&self, cache: &ReadCache<Roots>, last: &mut Option<(Roots, Instant)>) -> Result<(), Obstacle> {
        let roots = cache.get(self.roots()).await?;
        if last.as_ref().is_none_or(|(known, next)| *known != roots || *next <= Instant::now()) {
            let rest = self.pass(&roots).await?;
            *last = Some((roots, Instant::now() + rest));
        }
        self.report_overdue().await;
        Ok(())
    }

    /// Evicts the pods that are due, the most urgent first, and waits up to [`PATIENCE`] for the replacement of each
    /// ready one. Returns the time until the next pass.
    async fn pass(&self, roots: &Roots) -> Result<Duration, Obstacle> {
        let mut pods = self.old_pods(roots).await?;
        let now = Timestamp::now();
        let first = pods.iter().filter_map(|pod| pod.due_in(self.before, now)).min();
        pods.retain(|pod| pod.due_in(self.before, now) == Some(Duration::ZERO));
        pods.sort_by_key(|pod| (pod.end, pod.is_ready));
        let (mut left_alone, mut retry) = (BTreeSet::new(), RETRY);
        for (at, pod) in pods.iter().enumerate() {
            if left_alone.contains(&pod.controller.uid) {
                continue;
            }
            if self.roots().await? != *roots {
                break;
            }
            self.check_injector(roots).await?;
            match self.evict(pod, roots).await? {
                Outcome::Evicted => {
                    self.await_replacement().await;
                    sleep(pause(pods.len() - at - 1, pod.end.unwrap_or(now), Timestamp::now())).await;
                    continue;
                }
                // These outcomes may differ between the pods of a controller, so its other pods are still tried.
                Outcome::Gone | Outcome::Spared(Hazard::OptedOut | Hazard::HeldBack) => {}
                Outcome::Spared(_) | Outcome::Refused(_) => left_alone.extend([&pod.controller.uid]),
            }
            retry += RETRY_PER_POD;
        }
        Ok(first.unwrap_or(LIST_EVERY).max(retry).min(LIST_EVERY))
    }

    async fn roots(&self) -> Result<Roots, Obstacle> {
        let maps = Api::<ConfigMap>::namespaced(self.gate.cluster.client.clone(), self.gate.cluster.namespace.as_str());
        let bundle = call(maps.get_opt(TRUST_BUNDLE)).await?.ok_or(Obstacle::NoAnchors)?;
        let old_end = bundle.annotations().get(OLD_ROOT_END).and_then(|end| end.parse().ok());
        let anchors = bundle.data.and_then(|mut data| data.remove(&self.anchors_key));
        let anchors = anchors.filter(|pem| TrustAnchors::parse(pem.clone()).is_ok());
        Ok(Roots { anchors: anchors.ok_or(Obstacle::NoAnchors)?, old_end })
    }

    /// Fails unless a ready injector has the current roots, so that new pods would get them. The CA bundle of its
    /// webhook shows that, because the injector writes the same anchors there that it gives to sidecars. So this
    /// also fails if the operator may not read the webhook's configuration.
    async fn check_injector(&self, roots: &Roots) -> Result<(), Obstacle> {
        let webhook = self.gate.cluster.injector().await?.ok_or(Obstacle::NoInjector)?;
        let has_roots = webhook.client_config.ca_bundle.is_some_and(|pem| covers(&pem.0, roots.anchors.as_bytes()));
        if has_roots { Ok(()) } else { Err(Obstacle::OldInjector) }
    }

    /// Lists the injected pods that lack a current root. A watched namespace that cannot be listed is skipped, because
    /// the operator's permissions in a namespace are deleted with it. Fails only if nothing can be listed.
    async fn old_pods(&self, roots: &Roots) -> Result<Vec<WorkloadPod>, ApiError> {
        let (cluster, mut pods, mut failures) = (&self.gate.cluster, Vec::new(), 0);
        let read = |json: &str| old(&serde_json::from_str(json).ok()?, roots);
        for scope in &cluster.scopes {
            match list(&cluster.client, &all_pods(scope.as_ref()).with_labels(INJECTED), |pod| read(pod.json().get()))
                .await
            {
                Ok(found) => pods.extend(found),
                Err(error) if failures + 1 == cluster.scopes.len() => return Err(error.into()),
                Err(error) => {
                    failures += 1;
                    tracing::warn!(%error, ?scope, "cannot list a namespace's pods to check them for old roots");
                }
            }
        }
        Ok(pods)
    }

    async fn evict(&self, pod: &WorkloadPod, roots: &Roots) -> Result<Outcome, ApiError> {
        let WorkloadPod { namespace, name, uid, .. } = pod;
        let (purpose, is_due) = (pod.purpose(Timestamp::now()), &|other: &Pod| old(other, roots).is_some());
        let outcome = self.gate.evict(Request { purpose, namespace, name, uid, is_due }).await?;
        let end = pod.end.unwrap_or_default();
        let lack = format!("lacks the current root, and loses its connections on {end}");
        let blocked =
            |rest: String| (Severity::Warning, "DaprRootEvictionBlocked", format!("the pod {name} {lack}, but {rest}"));
        let (severity, reason, note) = match &outcome {
            Outcome::Gone => return Ok(outcome),
            Outcome::Evicted => {
                self.metrics.evicted.inc();
                tracing::info!(namespace, pod = name, "pod that lacks the current root evicted");
                (Severity::Normal, "DaprRootEviction", format!("the pod {name} is evicted, because it {lack}"))
            }
            Outcome::Spared(hazard) if !hazard.stops(Purpose::EndingRoot) => blocked(format!(
                "is not evicted until {}, so restart it before that: {hazard}",
                end.saturating_sub(LAST_DAYS).unwrap_or(end)
            )),
            Outcome::Spared(hazard) => blocked(format!("is not evicted: {hazard}")),
            Outcome::Refused(why) => blocked(format!("cannot be evicted now: {why}")),
        };
        self.events.report(Report { about: reference_to_owner(namespace, &pod.controller), severity, reason, note });
        Ok(outcome)
    }

    async fn await_replacement(&self) {
        let until = Instant::now() + PATIENCE;
        self.report_overdue().await;
        while Instant::now() < until && self.gate.is_in_progress().await {
            sleep(LOOK_EVERY).await;
        }
        self.report_overdue().await;
    }

    async fn report_overdue(&self) {
        let purposes = [Purpose::OldRoot, Purpose::EndingRoot];
        let has_stopped = self.gate.report_overdue(&purposes, &self.events, "DaprRootEvictionsStopped").await;
        self.metrics.show(has_stopped.then_some(Stop::Replacement));
    }
}

/// Returns the pod if it has a controller, and its sidecar lacks one of the current roots.
fn old(pod: &Pod, roots: &Roots) -> Option<WorkloadPod> {
    WorkloadPod::of(pod, roots).filter(|pod| pod.end.is_some())
}

fn cause(obstacle: &Obstacle) -> Stop {
    match obstacle {
        Obstacle::NoInjector | Obstacle::OldInjector => Stop::Injector,
        Obstacle::NoAnchors | Obstacle::Api(_) => Stop::ApiServer,
    }
}

//! The watchdog: the leader's task that evicts pods which ask for a sidecar and have none, so that they are created
//! again with one.
//!
//! It runs one *pass* at a time. A pass lists all candidates, and then asks the [`Gate`] to evict one after another, at
//! a limited rate. The gate leaves a pod alone if its eviction could do harm.

mod reporter;

use std::collections::HashSet;
use std::time::Duration;

use identity::Namespace;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use literals::pod::{controller_of, is_ready};
use rules::hazard::{Hazard, Purpose};
use runtime::CancellationToken;
use runtime::events::Events;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use self::reporter::Reporter;
use crate::args::WatchdogPeriod;
use crate::core::eviction::PATIENCE;
use crate::core::eviction::watchdog::{self, Candidate, Labelling, Verdict};
use crate::dynamic_resource::dynamic_api;
use crate::eviction::cluster::{ApiError, call};
use crate::eviction::{Gate, Outcome, Request};
use crate::raw_object::RawObject;
use crate::uninjected_pods::EVENT_REASON;

/// Delay before the next pass while no pass has succeeded yet, or while pods wait for the replacement of a recently
/// evicted one.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// With `--watch-interval once`: the delay before another pass, if the last one has left work.
const BLOCKED_AGAIN: Duration = Duration::from_mins(1);
/// Pods in one page of a list. It is small, because each page holds full pods in memory.
const PAGE: u32 = 100;

#[derive(Debug, thiserror::Error)]
enum PassError {
    #[error("no ready sidecar injector with its webhook: an evicted pod would come back without sidecar")]
    NoInjector,
    #[error(transparent)]
    Api(#[from] ApiError),
}

pub struct Watchdog {
    gate: Gate,
    labelling: Labelling,
    /// Minimum time between two evictions.
    pace: Duration,
    last_eviction: Option<Instant>,
    reporter: Reporter,
}

#[derive(Default)]
struct Pass {
    /// Whether work remains: a pod was not evicted for a temporary reason, or a replacement is not ready yet.
    is_blocked: bool,
    /// UIDs of the controllers that lack a ready pod, or whose pods wait for a service of the control plane. Their
    /// ready pods are skipped for the remainder of the pass.
    waiting: HashSet<String>,
}

impl Watchdog {
    pub fn new(gate: Gate, labelling: Labelling, per_minute: i32, events: Events) -> Self {
        let pace = watchdog::pace(per_minute).unwrap_or_default();
        Self { gate, labelling, pace, last_eviction: None, reporter: Reporter::new(events) }
    }

    pub async fn run(mut self, period: WatchdogPeriod, stop: CancellationToken) {
        let every = match period {
            WatchdogPeriod::Off => return stop.cancelled().await,
            WatchdogPeriod::Once => None,
            WatchdogPeriod::Every(period) => Some(period),
        };
        let mut has_succeeded = false;
        let passes = async {
            loop {
                let (begun, passed) = (Instant::now(), self.pass().await);
                has_succeeded |= passed.is_ok();
                if let Err(error) = &passed {
                    tracing::warn!(error = error as &dyn std::error::Error, "watchdog pass failed");
                }
                let waits = passed.as_ref().is_ok_and(|pass| !pass.waiting.is_empty());
                let next = match every {
                    _ if !has_succeeded || (waits && self.has_just_evicted()) => Instant::now() + RETRY_AFTER,
                    Some(period) => begun + period,
                    None if passed.is_ok_and(|pass| !pass.is_blocked) => return stop.cancelled().await,
                    None => Instant::now() + BLOCKED_AGAIN,
                };
                sleep_until(next).await;
            }
        };
        stop.run_until_cancelled(Box::pin(passes)).await;
    }

    fn has_just_evicted(&self) -> bool {
        self.last_eviction.is_some_and(|at| at.elapsed() < PATIENCE)
    }

    async fn pass(&mut self) -> Result<Pass, PassError> {
        self.gate.cluster.injector().await?.ok_or(PassError::NoInjector)?;
        let (mut pass, candidates) = (Pass::default(), self.candidates().await?);
        self.reporter.forget_others(&candidates);
        for candidate in watchdog::interleaved(candidates) {
            self.process(&candidate, &mut pass).await?;
        }
        pass.is_blocked |= self.gate.is_in_progress().await;
        self.gate.report_overdue(&[Purpose::Watchdog], &self.reporter.events, EVENT_REASON).await;
        Ok(pass)
    }

    /// Lists the pods that the watchdog has to evict, label or report. Skips pods that cannot be parsed. If several
    /// namespaces are watched, it also skips one that it may not list, because the operator's permissions in a
    /// namespace are deleted with it.
    async fn candidates(&mut self) -> Result<Vec<Candidate>, ApiError> {
        let mut candidates = Vec::new();
        for scope in self.gate.cluster.scopes.clone() {
            let listed = self.candidates_in(scope.as_ref().map(Namespace::as_str)).await;
            match listed {
                Ok(found) => candidates.extend(found),
                Err(error) if error.is_forbidden() && self.gate.cluster.scopes.len() > 1 => {
                    self.reporter.warn_once(
                        "pods",
                        &error,
                        "pods of a namespace may not be listed: the watchdog skips them",
                    );
                }
                Err(error) => return Err(error),
            }
        }
        Ok(candidates)
    }

    async fn candidates_in(&self, scope: Option<&str>) -> Result<Vec<Candidate>, ApiError> {
        let mut candidates = Vec::new();
        let api: Api<RawObject> = dynamic_api(self.gate.cluster.client.clone(), &ApiResource::erase::<Pod>(&()), scope);
        let mut page = ListParams::default().labels(watchdog::CANDIDATES).limit(PAGE);
        loop {
            let found = call(api.list(&page)).await?;
            for pod in found.items.iter().filter_map(read) {
                if watchdog::judge(&pod, self.labelling) != Verdict::Leave {
                    candidates.push(candidate(&pod));
                }
            }
            match found.metadata.continue_.filter(|next| !next.is_empty()) {
                Some(next) => page = page.continue_token(&next),
                None => return Ok(candidates),
            }
        }
    }

    async fn process(&mut self, candidate: &Candidate, pass: &mut Pass) -> Result<(), PassError> {
        // The rate limit also delays pods that only get a label, because the verdict comes from reading the pod after
        // the wait.
        if let Some(last) = self.last_eviction {
            sleep_until(last + self.pace).await;
        }
        let Candidate { namespace, name, uid, .. } = candidate;
        let Some(pod) = self.gate.cluster.pod(namespace, name, uid).await? else { return Ok(()) };
        match watchdog::judge(&pod, self.labelling) {
            Verdict::Leave => {}
            Verdict::Label => self.label(candidate).await,
            Verdict::Futile { why } => self.reporter.left(&pod, &why),
            Verdict::Evict => self.evict(&pod, pass).await?,
        }
        Ok(())
    }

    async fn label(&self, candidate: &Candidate) {
        let label = json!({ "metadata": { "labels": { watchdog::PATCHED: "true" }, "uid": candidate.uid } });
        let api: Api<Pod> = Api::namespaced(self.gate.cluster.client.clone(), &candidate.namespace);
        let params = PatchParams::default();
        if let Err(error) = call(api.patch_metadata(&candidate.name, &params, &Patch::Merge(&label))).await {
            self.reporter.failed(candidate, &error);
        }
    }

    async fn evict(&mut self, pod: &Pod, pass: &mut Pass) -> Result<(), PassError> {
        let owner = controller_of(&pod.metadata).filter(|owner| !(is_ready(pod) && pass.waiting.contains(&owner.uid)));
        let Some(owner) = owner else { return Ok(()) };
        let candidate @ Candidate { namespace, name, uid, .. } = &candidate(pod);
        let is_due = &|other: &Pod| !watchdog::has_sidecar(other);
        match self.gate.evict(Request { purpose: Purpose::Watchdog, namespace, name, uid, is_due }).await {
            Ok(Outcome::Evicted) => {
                self.last_eviction = Some(Instant::now());
                self.reporter.evicted(pod, owner);
            }
            Ok(Outcome::Gone) => {}
            Ok(Outcome::Spared(Hazard::NoInjector)) => return Err(PassError::NoInjector),
            Ok(Outcome::Spared(hazard)) => {
                if matches!(hazard, Hazard::Incomplete | Hazard::ServiceDown(_)) {
                    pass.is_blocked = true;
                    pass.waiting.insert(owner.uid.clone());
                }
                self.reporter.left(pod, &hazard.to_string());
            }
            Ok(Outcome::Refused(why)) => {
                pass.is_blocked = true;
                self.reporter.left(pod, &format!("it cannot be evicted now: {why}"));
            }
            Err(error) => {
                pass.is_blocked = true;
                self.reporter.failed(candidate, &error);
            }
        }
        Ok(())
    }
}

fn read(raw: &RawObject) -> Option<Pod> {
    match serde_json::from_str(raw.json()) {
        Ok(pod) => Some(pod),
        Err(error) => {
            let pod = raw.key().map(|key| key.to_string());
            tracing::warn!(pod, %error, "pod cannot be read, the watchdog skips it");
            None
        }
    }
}

fn candidate(pod: &Pod) -> Candidate {
    Candidate {
        namespace: pod.namespace().unwrap_or_default(),
        name: pod.name_any(),
        uid: pod.metadata.uid.clone().unwrap_or_default(),
        created: pod.metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second()),
    }
}

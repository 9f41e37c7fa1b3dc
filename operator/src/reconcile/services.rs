//! The leader's task that creates, updates and deletes the Service `<app id>-dapr` of each Dapr-enabled workload. A
//! workload *claims* the Service of its app id. A Service that no workload claims any more is an *orphan*.
//!
//! Watches of workloads and Services pass keys to kube-runtime's `Controller`. Reconciling a key reads the Service,
//! compares it, and writes it only if it differs (docs/compatibility/operator.md#services). One lock guards the state
//! and is never held across an await.

mod queue;
mod reporter;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use informer::{Collection, Event, Informer, Key, Object, is_missing};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, PartialObjectMeta, PostParams, Preconditions};
use kube::core::GroupVersionKind;
use kube::runtime::controller::Action as Next;
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use runtime::CancellationToken;
use runtime::events::Events;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::queue::Queue;
use self::reporter::Reporter;
use super::workload::WorkloadObject;
use crate::core::distribution::app_configuration::dapr_pod;
use crate::core::service::owners::{Action, Decision, Effects, Owner, Owners, Reading, ServiceKey, has_given_up};
use crate::core::service::pacing::{Outcome, Pacing};
use crate::core::service::{self, Mtls, Workload, WorkloadKey, WorkloadKind};
use crate::dynamic_resource::dynamic_api;
use crate::metrics::Metrics;
use crate::pod_reader::NOT_ENDED;

/// Timeout of one call to the API server.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a Service must be unclaimed before it is deleted. The delay allows for a change that is applied in two
/// steps. It starts again as long as the Service selects a pod of its app.
const ORPHANED_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("{}", .0.message)]
    Refused(Box<kube::core::Status>),
    #[error(transparent)]
    Failed(Box<kube::Error>),
    #[error("no answer within {CALL_TIMEOUT:?}")]
    NoAnswer,
    #[error("the Service cannot be read")]
    Unreadable(#[from] serde_json::Error),
}

impl From<kube::Error> for CallError {
    fn from(error: kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self::Refused(status),
            other => Self::Failed(Box::new(other)),
        }
    }
}

#[derive(Clone)]
pub struct Reconciler {
    pub client: Client,
    pub kinds: Vec<WorkloadKind>,
    /// The namespace to reconcile; `None` for all namespaces.
    pub namespace: Option<String>,
    pub mtls: Mtls,
    pub metrics: Metrics,
    pub events: Events,
}

struct State {
    owners: Owners,
    /// The backoff state of each Service that was recently written, or whose reconciliation failed.
    pacing: HashMap<ServiceKey, Pacing>,
    /// Services that no known workload claims.
    orphaned: HashMap<ServiceKey, Orphan>,
    /// For each Service that several workloads claim, the conflicts that were already reported, as pairs of the owner
    /// and the workload that lost.
    losers: HashMap<ServiceKey, BTreeSet<(WorkloadKey, WorkloadKey)>>,
}

struct Orphan {
    deletable_at: Instant,
    owner: WorkloadKey,
}

/// The metadata of a watched Service.
struct ServiceMeta {
    key: ServiceKey,
    /// Whether the Service has the operator's label, and a name that ends in `-dapr`.
    is_labelled: bool,
}

impl ServiceMeta {
    fn read(service: &Object<'_>) -> Option<Self> {
        let Key { namespace, name } = service.key.clone();
        let meta: PartialObjectMeta<Service> = serde_json::from_str(service.json().get()).ok()?;
        let mut labels = meta.metadata.labels.iter().flatten();
        let has_label = labels.any(|(key, value)| key == service::LABEL && value == "true");
        let can_be_ours = service::app_id_of(&name).is_some();
        Some(Self { key: ServiceKey { namespace, name }, is_labelled: has_label && can_be_ours })
    }
}

/// The state of a running [`Reconciler`], shared by its watches and its reconciliations.
struct Shared {
    reconciler: Reconciler,
    state: Mutex<State>,
    queue: Queue,
    reporter: Reporter,
}

impl Reconciler {
    pub async fn run(self, stop: CancellationToken) {
        let state = State {
            owners: Owners::new(&self.kinds),
            pacing: HashMap::new(),
            orphaned: HashMap::new(),
            losers: HashMap::new(),
        };
        let reporter = Reporter::new(self.events.clone());
        let (queue, requests) = Queue::new();
        let shared = Arc::new(Shared { reconciler: self, state: Mutex::new(state), queue, reporter });
        let mut watches = JoinSet::new();
        for kind in &shared.reconciler.kinds {
            let (shared, kind) = (Arc::clone(&shared), *kind);
            watches.spawn(async move { shared.watch_workloads(kind).await });
        }
        let services = Arc::clone(&shared);
        watches.spawn(async move { services.watch_services().await });
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            // A watch ends only by a panic.
            Some(Err(ended)) = watches.join_next() => std::panic::resume_unwind(ended.into_panic()),
            () = shared.queue.run(requests, |key| Arc::clone(&shared).reconcile_paced(key)) => {}
        }
    }
}

impl Shared {
    async fn watch_workloads(&self, kind: WorkloadKind) {
        let on_event = |event: Event<Box<WorkloadObject>>| {
            let mut state = self.state.lock();
            let (changed, mut effects) = match event {
                Event::Apply(object) => (Some(object.key(kind)), state.owners.apply(object.read(kind))),
                Event::Delete(Key { namespace, name }) => {
                    let key = WorkloadKey { kind, namespace, name };
                    let effects = state.owners.delete(&key);
                    (Some(key), effects)
                }
                Event::Reset(objects) => {
                    (None, state.owners.reset(kind, objects.iter().map(|object| object.read(kind)).collect()))
                }
                Event::Absent => (None, state.owners.reset(kind, Vec::new())),
            };
            // The deletion of an orphaned Service depends on its former owner, so a change of that workload reconciles
            // it again.
            let is_changed = |owner: &WorkloadKey| changed.as_ref().map_or(owner.kind == kind, |key| key == owner);
            let orphans = state.orphaned.iter().filter(|(_, orphan)| is_changed(&orphan.owner));
            effects.reconcile.extend(orphans.map(|(service, _)| service.clone()));
            drop(state);
            self.apply(effects);
        };
        let informer = self.informer(kind.name(), Collection::new(&resource(kind)));
        let read = |object: &Object<'_>| serde_json::from_str(object.json().get()).ok();
        informer.run(read, on_event, CancellationToken::new()).await;
    }

    /// Watches Services, and queues those that are claimed or have the operator's label. This finds changes by others,
    /// and Services that no workload claims.
    async fn watch_services(&self) {
        let on_event = |event: Event<ServiceMeta>| {
            let mut effects = Effects::default();
            let state = self.state.lock();
            let claimed: BTreeSet<&ServiceKey> = state.owners.services().collect();
            let is_ours = |service: &ServiceMeta| service.is_labelled || claimed.contains(&service.key);
            match event {
                Event::Apply(service) => {
                    effects.reconcile.extend(Some(service).filter(is_ours).map(|service| service.key));
                }
                // A deletion carries no labels, so only claimed Services are queued.
                Event::Delete(Key { namespace, name }) => {
                    effects.reconcile.extend(Some(ServiceKey { namespace, name }).filter(|key| claimed.contains(key)));
                }
                Event::Reset(services) => {
                    effects.reconcile.extend(services.into_iter().filter(is_ours).map(|service| service.key));
                    effects.reconcile.extend(claimed.into_iter().cloned());
                }
                Event::Absent => {}
            }
            drop(state);
            self.apply(effects);
        };
        let services = Collection::new(&ApiResource::erase::<Service>(&())).metadata_only();
        let informer = self.informer("Service", services);
        informer.run(ServiceMeta::read, on_event, CancellationToken::new()).await;
    }

    /// Creates an informer for `collection` in the reconciled namespace. Its metrics have `kind` as their label.
    fn informer(&self, kind: &'static str, collection: Collection) -> Informer {
        let Reconciler { client, namespace, metrics, .. } = &self.reconciler;
        let informer = Informer::new(client.clone(), collection.in_namespace(namespace.as_deref()));
        metrics.informers().add(kind, informer)
    }

    fn apply(&self, effects: Effects) {
        for key in effects.reconcile {
            self.queue.add(key);
        }
        for refused in effects.refused {
            self.reporter.refused(&refused);
        }
    }

    async fn reconcile_paced(self: Arc<Self>, key: ServiceKey) -> Next {
        let pause = self.state.lock().pacing.get(&key).and_then(|pacing| pacing.pause(now()));
        if let Some(pause) = pause {
            return Next::requeue(pause);
        }
        let again = self.reconcile(&key).await;
        again.map_or(Next::await_change(), |at| Next::requeue(at.saturating_duration_since(now())))
    }

    /// Reads the Service, makes the write that it needs, and reports the outcome. Returns when to reconcile it again
    /// even if nothing changes.
    async fn reconcile(&self, key: &ServiceKey) -> Option<Instant> {
        let begun = now();
        let candidates = self.state.lock().owners.candidates(key);
        let (decision, outcome) = match self.read(key).await {
            Ok(present) => {
                let decision = candidates.decide(present.as_ref(), self.reconciler.mtls);
                let outcome = self.apply_action(key, &decision.action, present.as_ref()).await;
                (Some(decision), outcome)
            }
            Err(error) => (None, Err(error)),
        };
        let mut state = self.state.lock();
        let pacing = state.pacing.entry(key.clone()).or_default();
        let (streak, again) = pacing.done(*outcome.as_ref().unwrap_or(&Outcome::Failed), now());
        if again.is_none() {
            state.pacing.remove(key);
        }
        let is_orphaned = decision.as_ref().is_none_or(|decision| matches!(decision.action, Action::Orphaned(_)));
        if !is_orphaned || matches!(outcome, Ok(Outcome::Wrote)) {
            state.orphaned.remove(key);
        }
        let deletable_at = state.orphaned.get(key).map(|orphan| orphan.deletable_at).filter(|at| *at > begun);
        let new_losers = decision.as_ref().map(|decision| state.new_losers(key, decision)).unwrap_or_default();
        drop(state);
        let owner = decision.and_then(|decision| decision.owner);
        if let Some(owner) = &owner {
            for loser in &new_losers {
                self.reporter.lost(key, owner, loser);
            }
        }
        self.reporter.reconciled(key, owner.as_ref(), streak, outcome.as_ref().err());
        again.into_iter().chain(deletable_at).min()
    }

    async fn read(&self, key: &ServiceKey) -> Result<Option<Value>, CallError> {
        let present = call(self.services(key).get_opt(&key.name)).await?;
        Ok(present.map(serde_json::to_value).transpose()?)
    }

    async fn apply_action(
        &self,
        key: &ServiceKey,
        action: &Action,
        present: Option<&Value>,
    ) -> Result<Outcome, CallError> {
        let metrics = &self.reconciler.metrics;
        let app_id = service::app_id_of(&key.name).unwrap_or_default();
        match (action, present) {
            (Action::Keep, _) | (Action::Orphaned(_), None) => return Ok(Outcome::Kept),
            (Action::Create(wanted), _) => {
                let wanted: DynamicObject = serde_json::from_value(wanted.clone())?;
                call(self.services(key).create(&PostParams::default(), &wanted)).await?;
                metrics.service_created(&key.namespace, app_id);
            }
            (Action::Replace(wanted), _) => {
                let wanted: DynamicObject = serde_json::from_value(wanted.clone())?;
                call(self.services(key).replace(&key.name, &PostParams::default(), &wanted)).await?;
                metrics.service_updated(&key.namespace, app_id);
            }
            (Action::Orphaned(owner), Some(present)) => {
                if !self.is_orphaned_for_good(key, owner).await? {
                    return Ok(Outcome::Kept);
                }
                if self.has_pods(key, present).await? {
                    let wait_again = |orphan: &mut Orphan| orphan.deletable_at = now() + ORPHANED_FOR;
                    self.state.lock().orphaned.entry(key.clone()).and_modify(wait_again);
                    return Ok(Outcome::Kept);
                }
                let text = |field: &str| present["metadata"][field].as_str().map(str::to_owned);
                let as_read = Preconditions { uid: text("uid"), resource_version: text("resourceVersion") };
                let params = DeleteParams { preconditions: Some(as_read), ..DeleteParams::default() };
                call(self.services(key).delete(&key.name, &params)).await?;
                self.reporter.deleted(key, owner);
                metrics.service_deleted(&key.namespace, app_id);
            }
        }
        Ok(Outcome::Wrote)
    }

    /// Whether the Service has been unclaimed for [`ORPHANED_FOR`], and a fresh read of its owner confirms that the
    /// owner is gone or no longer wants it.
    async fn is_orphaned_for_good(&self, key: &ServiceKey, owner: &Owner) -> Result<bool, CallError> {
        if !self.state.lock().is_long_orphaned(key, owner, now()) {
            return Ok(false);
        }
        let kind = owner.key.kind;
        let api: Api<WorkloadObject> =
            dynamic_api(self.reconciler.client.clone(), &resource(kind), Some(&key.namespace));
        match call(api.get(&owner.key.name)).await {
            Ok(object) => Ok(match object.read(kind) {
                Reading::Whole(workload) => has_given_up(&workload, key),
                Reading::Unreadable { .. } => false,
            }),
            Err(CallError::Refused(status)) if is_missing(&status, &owner.key.name) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Whether the Service selects a pod that still has its app id, as in a rollout that does not finish.
    async fn has_pods(&self, key: &ServiceKey, present: &Value) -> Result<bool, CallError> {
        let labels = present["spec"]["selector"].as_object().into_iter().flatten();
        let labels: Vec<_> = labels.filter_map(|(label, value)| Some(format!("{label}={}", value.as_str()?))).collect();
        let selected = ListParams::default().labels(&labels.join(",")).fields(NOT_ENDED);
        let api = Api::<PartialObjectMeta<Pod>>::namespaced(self.reconciler.client.clone(), &key.namespace);
        let pods = call(api.list(&selected)).await?;
        let mut apps = pods.iter().filter_map(|pod| dapr_pod(&pod.name_any(), pod.annotations()));
        Ok(apps.any(|pod| Some(pod.app_id()) == service::app_id_of(&key.name)))
    }

    fn services(&self, key: &ServiceKey) -> Api<DynamicObject> {
        let resource = ApiResource::erase::<Service>(&());
        Api::namespaced_with(self.reconciler.client.clone(), &key.namespace, &resource)
    }
}

impl State {
    fn is_long_orphaned(&mut self, key: &ServiceKey, owner: &Owner, now: Instant) -> bool {
        let first = || Orphan { deletable_at: now + ORPHANED_FOR, owner: owner.key.clone() };
        now >= self.orphaned.entry(key.clone()).or_insert_with(first).deletable_at
    }

    /// Returns the workloads that lost the Service to another one and have not been reported yet, and records them as
    /// reported.
    fn new_losers(&mut self, key: &ServiceKey, decision: &Decision) -> Vec<Workload> {
        let reported = self.losers.remove(key).unwrap_or_default();
        let Some(owner) = decision.owner.as_ref().filter(|_| !decision.losers.is_empty()) else {
            return Vec::new();
        };
        let pair = |loser: &Workload| (owner.key.clone(), loser.key.clone());
        self.losers.insert(key.clone(), decision.losers.iter().map(pair).collect());
        decision.losers.iter().filter(|loser| !reported.contains(&pair(loser))).cloned().collect()
    }
}

/// The current time from tokio's clock, which tests can pause.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

async fn call<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, CallError> {
    Ok(timeout(CALL_TIMEOUT, request).await.map_err(|_elapsed| CallError::NoAnswer)??)
}

fn resource(kind: WorkloadKind) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(kind.group(), kind.version(), kind.name()))
}

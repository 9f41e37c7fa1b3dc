//! The in-memory store of all Dapr resources that are served, and of the sidecars' update streams.
//!
//! [`ResourceStore`] has one [`Index`] for each namespace behind its own lock, which is never held across an await.
//! Watches write to the index, which decides which streams get an event. The calls of sidecars read it. A call that
//! cannot be answered yet blocks until its namespace and kind change. That happens while a Secret is being fetched, and
//! before the operator's *first list* of the kind has arrived from the API server.

mod agenda;
pub mod event_stream;
mod manifests;
mod secret_work;
pub mod send_tracker;
pub mod sizes;
mod stream_queue;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use identity::Namespace;
use parking_lot::{Mutex, RwLock};
use runtime::CancellationToken;
use runtime::log_limiter::LogLimiter;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

use self::secret_work::{SecretWork, SecretWorkQueue};
use self::stream_queue::StreamQueue;
use crate::core::Uptime;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_configuration::{Assignment, DaprPod};
use crate::core::distribution::index::{Caller, Client, Effects, Found, Index, Listing, Phase, Stored, Synced};
use crate::core::distribution::ledger::Ledger;
use crate::core::distribution::object_version::ObjectVersion;
use crate::core::distribution::old_versions::{Limits, Memory, Unsent};
use crate::core::distribution::secret_index::SecretState;
use crate::core::distribution::sidecars::StreamId;
use crate::core::encoding::object::{Object, ObjectKey};
use crate::core::reporting::apps::Apps;
use crate::core::reporting::object_problem::ProblemReport;
use crate::core::reporting::review::{Name, Resource, Snapshot};
use crate::metrics::Metrics;

pub use agenda::Agenda;
pub use manifests::Manifests;
pub use stream_queue::Queues;

/// Max time that a call blocks until the index can answer it. A starting sidecar gives up its attempt earlier, after 5
/// s.
const HOLD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request for a Configuration waits for the watch to deliver a pod that names it.
const POD_TIMEOUT: Duration = Duration::from_secs(2);
/// How long readiness waits for the first list of Subscriptions, once everything else is listed. The wait must be
/// limited: the API server may need the operator's own conversion webhook for that list, and reaches it only when the
/// operator is ready.
const SUBSCRIPTIONS_TIMEOUT: Duration = Duration::from_secs(15);
/// Capacity of the channel for reports about problems of objects. Reports that do not fit are dropped and counted.
const REPORTS_WAITING: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error("{kind} resources are not loaded yet")]
    NotLoaded { kind: &'static str },
    /// This process has never resolved the object's references to Secrets, so it does not know which version a running
    /// sidecar has.
    #[error("{kind} {object} refers to a Secret that cannot be read")]
    Unresolved { kind: &'static str, object: ObjectKey },
    #[error("a change of the Component {object} is on trial or held back, so this sidecar gets only events")]
    OnTrial { object: ObjectKey },
}

#[derive(Debug)]
struct State {
    index: Index,
    /// The queues of open streams.
    stream_queues: HashMap<StreamId, Arc<StreamQueue>>,
}

/// The part of the store for one namespace.
#[derive(Debug)]
struct Shard {
    state: Mutex<State>,
    /// One notifier for each kind, in the order of [`ApiKind::ALL`]. It wakes the blocked calls when the index may be
    /// able to answer them.
    answers: [Notify; ApiKind::ALL.len()],
    memory: Memory,
    /// The messages that connections have not sent yet, each with the token that closes its connection.
    unsent: Mutex<Unsent<CancellationToken>>,
}

#[derive(Default)]
struct Shards {
    by_namespace: BTreeMap<Namespace, Arc<Shard>>,
    synced: Synced,
    /// The namespaces that have their own lists and watches, because of `--watch-namespace`. Their shards are never
    /// dropped.
    listed_alone: BTreeSet<Namespace>,
    /// The start of the process, as time since 1970.
    epoch: Duration,
    /// Whether an earlier process of the operator has already maintained the ledgers, which record the last change of
    /// each object.
    are_ledgers_continued: bool,
}

impl Shards {
    fn get_or_add(&mut self, namespace: &Namespace) -> Arc<Shard> {
        let shard = || {
            let index = Index::new(self.synced, Ledger::new(namespace.clone(), self.epoch, self.are_ledgers_continued));
            Arc::new(Shard {
                memory: index.memory().clone(),
                state: Mutex::new(State { index, stream_queues: HashMap::new() }),
                answers: std::array::from_fn(|_| Notify::new()),
                unsent: Mutex::default(),
            })
        };
        Arc::clone(self.by_namespace.entry(namespace.clone()).or_insert_with(shard))
    }
}

pub struct ResourceStore {
    started: Instant,
    shards: RwLock<Shards>,
    synced: watch::Sender<Synced>,
    next_stream: AtomicU64,
    secret_work: SecretWorkQueue,
    reports: mpsc::Sender<ProblemReport>,
    pub metrics: Metrics,
    /// Limits log lines about requests, by namespace of the caller. Callers without identity share the key "".
    pub request_log: LogLimiter<String>,
    pub manifests: Manifests,
    /// The namespaces with a running *trial*, in which a changed Component goes to one canary sidecar before the
    /// others. A task advances these trials as time passes.
    pub trying: Agenda,
    /// The namespaces whose *ledger* has unsaved changes. It records the last change of each object, and the operator's
    /// replicas share it through a ConfigMap.
    pub unsaved: Agenda,
}

impl ResourceStore {
    /// Creates an empty store. Also returns the channel on which it reports problems of objects.
    pub fn new(metrics: Metrics) -> (Arc<Self>, mpsc::Receiver<ProblemReport>) {
        let (reports, reported) = mpsc::channel(REPORTS_WAITING);
        let epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let store = Self {
            started: Instant::now(),
            shards: RwLock::new(Shards { epoch, ..Shards::default() }),
            synced: watch::Sender::new(Synced::default()),
            next_stream: AtomicU64::new(0),
            secret_work: SecretWorkQueue::default(),
            reports,
            metrics,
            request_log: LogLimiter::strict(),
            manifests: Manifests::default(),
            trying: Agenda::default(),
            unsaved: Agenda::default(),
        };
        (Arc::new(store), reported)
    }

    pub fn now(&self) -> Uptime {
        self.started.elapsed()
    }

    fn shard(&self, namespace: &Namespace) -> Arc<Shard> {
        if let Some(shard) = self.shards.read().by_namespace.get(namespace) {
            return Arc::clone(shard);
        }
        self.shards.write().get_or_add(namespace)
    }

    /// Applies an input to the index of a namespace and carries out the effects.
    pub(crate) fn change(&self, namespace: &Namespace, input: impl FnOnce(&mut Index, Uptime) -> Effects) {
        self.change_shard(namespace, &self.shard(namespace), input);
    }

    fn change_shard(&self, namespace: &Namespace, shard: &Shard, input: impl FnOnce(&mut Index, Uptime) -> Effects) {
        let mut state = shard.state.lock();
        let effects = input(&mut state.index, self.now());
        let mut woken = Vec::with_capacity(effects.events.len());
        for (stream, event) in effects.events {
            if let Some(queue) = state.stream_queues.get(&stream) {
                if queue.push(event) {
                    self.metrics.event_merged(queue.kind);
                }
                woken.push(Arc::clone(queue));
            }
        }
        // Done under the lock, so that Secrets are wanted and released in the order in which the index decided it.
        self.secret_work.add(namespace, effects.wanted, effects.released);
        self.schedule(namespace, &mut state.index);
        drop(state);
        for queue in woken {
            queue.wake();
        }
        // The status of resources may have changed too, so schedule a review of the namespace. `wakes` is not empty
        // after a first list, a change of pods or a fetched Secret.
        if !effects.wakes.is_empty() || !effects.reports.is_empty() {
            self.manifests.changed(namespace);
        }
        for kind in effects.wakes {
            shard.answers[kind.index()].notify_waiters();
        }
        for report in effects.reports {
            self.report(report);
        }
    }

    /// Hands the namespace to the tasks that advance its trials and save its ledger, if they have work there.
    fn schedule(&self, namespace: &Namespace, index: &mut Index) {
        if index.is_trying() {
            self.trying.add(namespace);
        }
        if index.ledger().is_unsaved() {
            self.unsaved.add(namespace);
        }
    }

    /// Records that an earlier process of the operator has already maintained the ledgers. Must be called before
    /// anything is stored.
    pub fn continue_ledgers(&self) {
        self.shards.write().are_ledgers_continued = true;
    }

    /// Serializes the namespace's ledger, and marks it as saved.
    pub fn save_ledger(&self, namespace: &Namespace) -> String {
        self.shard(namespace).state.lock().index.ledger().save(self.now())
    }

    pub fn report(&self, report: ProblemReport) {
        if self.reports.try_send(report).is_err() {
            self.metrics.report_dropped();
        }
    }

    pub fn apply(&self, kind: ApiKind, stored: Stored) {
        let namespace = stored.key.namespace.clone();
        self.change(&namespace, |index, now| index.apply(kind, stored, now));
    }

    pub fn delete(&self, kind: ApiKind, key: &ObjectKey) {
        self.change(&key.namespace, |index, now| index.delete(kind, &key.name, now));
    }

    /// Replaces all objects of `kind` by the result of a list.
    pub fn reset(&self, kind: ApiKind, objects: Vec<Stored>) {
        let mut by_namespace: BTreeMap<Namespace, Vec<Stored>> = BTreeMap::new();
        for stored in objects {
            by_namespace.entry(stored.key.namespace.clone()).or_default().push(stored);
        }
        let shards = self.begin_reset(by_namespace.keys(), |synced| synced.kinds[kind.index()] = true);
        for (namespace, shard) in shards {
            let stored = by_namespace.remove(&namespace).unwrap_or_default();
            self.change_shard(&namespace, &shard, |index, now| index.reset(kind, stored, now));
        }
        self.synced.send_modify(|synced| synced.kinds[kind.index()] = true);
    }

    /// Like [`ResourceStore::reset`], for one namespace of `--watch-namespace`, which has its own list.
    ///
    /// For readiness, the kind counts as listed as soon as any one namespace is. Calls from other namespaces wait for
    /// their own lists, so a namespace that cannot be listed does not affect the others.
    pub fn reset_in(&self, namespace: &Namespace, kind: ApiKind, objects: Vec<Stored>) {
        self.keep_shard(namespace);
        self.change(namespace, |index, now| index.reset(kind, objects, now));
        self.synced.send_modify(|synced| synced.kinds[kind.index()] = true);
    }

    /// Adds or updates a pod. `None` removes it, because it is gone or Dapr is not enabled on it.
    pub fn apply_pod(&self, pod: &ObjectKey, dapr_pod: Option<DaprPod>) {
        if dapr_pod.is_none() && !self.shards.read().by_namespace.contains_key(&pod.namespace) {
            return;
        }
        self.change(&pod.namespace, |index, now| index.apply_pod(&pod.name, dapr_pod, now));
    }

    pub fn delete_pod(&self, pod: &ObjectKey) {
        self.apply_pod(pod, None);
    }

    /// Replaces all pods by the result of a list.
    pub fn reset_pods(&self, pods: Vec<(ObjectKey, DaprPod)>) {
        let mut by_namespace: BTreeMap<Namespace, BTreeMap<String, DaprPod>> = BTreeMap::new();
        for (pod, dapr_pod) in pods {
            by_namespace.entry(pod.namespace).or_default().insert(pod.name, dapr_pod);
        }
        let shards = self.begin_reset(by_namespace.keys(), |synced| synced.pods = true);
        for (namespace, shard) in shards {
            let pods = by_namespace.remove(&namespace).unwrap_or_default();
            self.change_shard(&namespace, &shard, |index, now| index.reset_pods(pods, now));
        }
        self.synced.send_modify(|synced| synced.pods = true);
    }

    /// Like [`ResourceStore::reset_pods`], for one namespace of `--watch-namespace`, which has its own list.
    pub fn reset_pods_in(&self, namespace: &Namespace, pods: Vec<(ObjectKey, DaprPod)>) {
        let pods = pods.into_iter().map(|(pod, dapr_pod)| (pod.name, dapr_pod)).collect();
        self.keep_shard(namespace);
        self.change(namespace, |index, now| index.reset_pods(pods, now));
        self.synced.send_modify(|synced| synced.pods = true);
    }

    /// Exempts the namespace's shard from [`ResourceStore::sweep`]. Must be called before the namespace's own list is
    /// stored. Otherwise a sweep could drop an empty shard at once, and a new one would wait for a list that is rarely
    /// repeated.
    fn keep_shard(&self, namespace: &Namespace) {
        self.shards.write().listed_alone.insert(namespace.clone());
    }

    /// Prepares to store a cluster-wide list, and returns the shards to reset: those of the `listed` namespaces, and
    /// all existing ones. Holding them keeps [`ResourceStore::sweep`] from dropping one before its reset.
    ///
    /// `set` marks the list as received in the initial state of shards that are created later.
    fn begin_reset<'a>(
        &self,
        listed: impl Iterator<Item = &'a Namespace>,
        set: impl FnOnce(&mut Synced),
    ) -> Vec<(Namespace, Arc<Shard>)> {
        let mut shards = self.shards.write();
        for namespace in listed {
            shards.get_or_add(namespace);
        }
        set(&mut shards.synced);
        shards.by_namespace.iter().map(|(namespace, shard)| (namespace.clone(), Arc::clone(shard))).collect()
    }

    /// Passes the results of fetching Secrets to the namespace's index. `observed` has the name and the state of each
    /// Secret.
    pub fn observe_secrets(&self, namespace: &Namespace, observed: Vec<(String, SecretState)>) {
        self.change(namespace, |index, now| index.observe_secrets(observed, now));
    }

    /// Waits until Secrets are to be fetched or forgotten.
    pub async fn secret_work(&self) -> SecretWork {
        self.secret_work.take().await
    }

    pub fn refers_to_secret(&self, secret: &ObjectKey) -> bool {
        let shard = self.shards.read().by_namespace.get(&secret.namespace).cloned();
        shard.is_some_and(|shard| shard.state.lock().index.refers_to_secret(&secret.name))
    }

    /// Waits for the first lists of pods and of all kinds, but only a limited time for Subscriptions. Returns whether
    /// the Subscriptions were listed too.
    pub async fn wait_for_cache_sync(&self) -> bool {
        let has_others = |synced: &Synced| {
            synced.pods && ApiKind::ALL.iter().all(|kind| *kind == ApiKind::Subscription || synced.kinds[kind.index()])
        };
        // The waits cannot fail, because `self` owns the sender.
        let mut synced = self.synced.subscribe();
        let _others = synced.wait_for(has_others).await.is_ok();
        let listed = synced.wait_for(|synced| synced.kinds[ApiKind::Subscription.index()]);
        tokio::time::timeout(SUBSCRIPTIONS_TIMEOUT, listed).await.is_ok()
    }

    /// Returns the objects of `kind` that the caller gets. Blocks, for at most 30 s, until the kind's first list has
    /// arrived, and the objects' Secrets are fetched. If it fails with `OnTrial` or `Unresolved`, the objects that can
    /// be served are sent as events instead, except for Configurations, HTTPEndpoints and Resiliencies.
    pub async fn list(
        &self,
        kind: ApiKind,
        caller: &Caller,
        connection: u64,
        phase: Phase,
    ) -> Result<Vec<Arc<ObjectVersion>>, Unavailable> {
        let client = Client { id: &caller.sidecar, connection };
        let ask = |index: &mut Index, now| match index.list(kind, client, phase, now) {
            Listing::Shown(versions) => {
                self.schedule(&caller.namespace, index);
                Some(Ok(versions))
            }
            Listing::OnTrial(object) => Some(Err(Unavailable::OnTrial { object })),
            Listing::Unresolved(object) => Some(Err(Unavailable::Unresolved { kind: kind.name(), object })),
            Listing::Waiting => None,
        };
        self.hold(kind, &caller.namespace, ask).await?.inspect_err(|_| {
            self.change(&caller.namespace, |index, now| index.list_as_events(kind, client, now));
        })
    }

    /// Looks up one object for the caller. Blocks, for at most 30 s, until the kind's first list has arrived, and the
    /// object's Secrets are fetched.
    pub async fn get(&self, kind: ApiKind, caller: &Caller, name: &str) -> Result<Found, Unavailable> {
        let app = &caller.sidecar.app_id;
        let ask = |index: &mut Index, _now| Some(index.get(kind, name, app)).filter(|found| *found != Found::Waiting);
        self.hold(kind, &caller.namespace, ask).await
    }

    /// Whether the caller may read this Configuration. Waits for the first list of pods.
    pub async fn assignment(&self, caller: &Caller, name: &str) -> Result<Assignment, Unavailable> {
        let ask = |index: &mut Index, _now| index.assignment(&caller.sidecar.app_id, name);
        self.hold(ApiKind::Configuration, &caller.namespace, ask).await
    }

    /// Waits briefly for a new pod of the caller's app that names this Configuration. Returns whether one came.
    pub async fn wait_for_assignment(&self, caller: &Caller, name: &str) -> bool {
        let named = |index: &mut Index, _now| {
            index.assignment(&caller.sidecar.app_id, name).filter(|found| *found == Assignment::Named)
        };
        let held = self.hold(ApiKind::Configuration, &caller.namespace, named);
        matches!(tokio::time::timeout(POD_TIMEOUT, held).await, Ok(Ok(_)))
    }

    /// Number of the pods of the caller's app; `None` until the pods are listed.
    pub fn pods_of(&self, caller: &Caller) -> Option<usize> {
        self.shard(&caller.namespace).state.lock().index.pods_of(&caller.sidecar.app_id)
    }

    /// Whether the caller's pod must be fetched from the API server to learn its Configuration, because neither a
    /// request of the caller nor the watch of pods has revealed it.
    pub fn lacks_pod(&self, caller: &Caller) -> bool {
        self.shard(&caller.namespace).state.lock().index.lacks_pod(&caller.sidecar)
    }

    /// The last readable version of an object, whether or not its Secrets are resolved. Blocks until the kind's first
    /// list has arrived.
    pub async fn stored(&self, kind: ApiKind, key: &ObjectKey) -> Result<Option<Arc<Object>>, Unavailable> {
        let ask = |index: &mut Index, _now| index.is_synced(kind).then(|| index.stored(kind, &key.name).cloned());
        self.hold(kind, &key.namespace, ask).await
    }

    /// Records that the caller uses the Configuration `name`. `given` is the version that it was sent at its start, if
    /// any.
    pub fn configured(&self, caller: &Caller, name: &str, given: Option<&Arc<ObjectVersion>>) {
        let shard = self.shard(&caller.namespace);
        shard.state.lock().index.configured(&caller.sidecar, name, given, self.now());
    }

    /// Calls `ask` now, and again whenever the index wakes the calls for `kind`, until it returns an answer. Fails
    /// after [`HOLD_TIMEOUT`].
    async fn hold<T>(
        &self,
        kind: ApiKind,
        namespace: &Namespace,
        ask: impl Fn(&mut Index, Uptime) -> Option<T>,
    ) -> Result<T, Unavailable> {
        let shard = self.shard(namespace);
        let _held = self.metrics.hold(kind);
        let answered = async {
            loop {
                let mut change = std::pin::pin!(shard.answers[kind.index()].notified());
                change.as_mut().enable();
                let answer = ask(&mut shard.state.lock().index, self.now());
                if let Some(answer) = answer {
                    return answer;
                }
                change.await;
            }
        };
        let answered = tokio::time::timeout(HOLD_TIMEOUT, answered).await;
        answered.map_err(|_elapsed| Unavailable::NotLoaded { kind: kind.name() })
    }

    /// Closes the connections of sidecars that have stopped reading, in each namespace where superseded versions of
    /// objects use more memory than `limits` allow.
    pub fn close_unread(&self, limits: Limits) {
        let needs_much = |shard: &&Arc<Shard>| shard.memory.used() > limits.tolerated;
        let shards: Vec<_> = self.shards.read().by_namespace.values().filter(needs_much).cloned().collect();
        for shard in shards {
            let mut state = shard.state.lock();
            if state.index.old_versions() > limits.max {
                state.index.forget_old_versions();
            }
            let old_versions = state.index.old_versions();
            drop(state);
            let Some(time_to_read) = limits.time_to_read(old_versions) else {
                continue;
            };
            let overdue = shard.unsent.lock().overdue(time_to_read, self.now());
            for connection in overdue {
                if !connection.is_cancelled() {
                    connection.cancel();
                    self.metrics.connection_overdue();
                }
            }
        }
    }

    /// Records that a connection ended without an orderly close, so that its recent events may be lost.
    pub fn connection_broke(&self, caller: &Caller, connection: u64) {
        self.change(&caller.namespace, |index, now| index.connection_broke(&caller.sidecar, connection, now));
    }

    /// Frees the memory of deleted objects and long-idle sidecars, and drops the shards of empty namespaces. The
    /// namespaces of `--watch-namespace` keep their shards, because a new index would wait for a list that does not
    /// come.
    pub fn sweep(&self) {
        let now = self.now();
        let shards = self.shards.read().by_namespace.clone();
        for (namespace, shard) in shards {
            let index = &mut shard.state.lock().index;
            index.forget_deleted(now);
            self.schedule(&namespace, index);
        }
        let mut shards = self.shards.write();
        let Shards { by_namespace, listed_alone, .. } = &mut *shards;
        by_namespace.retain(|namespace, shard| {
            // Open streams and waiting calls hold a reference too.
            let is_used = Arc::strong_count(shard) > 1 || {
                let mut state = shard.state.lock();
                state.index.forget_idle_sidecars(now);
                !state.index.is_empty()
            };
            is_used || listed_alone.contains(namespace)
        });
    }

    pub fn read<T>(&self, namespace: &Namespace, read: impl FnOnce(&Index) -> T) -> T {
        read(&self.shard(namespace).state.lock().index)
    }

    /// The namespace's apps, as known from its pods and Services. `None` until the first list of pods has arrived.
    pub fn apps(&self, namespace: &Namespace) -> Option<Apps> {
        Some(Apps {
            pods: self.read(namespace, Index::pods)?,
            with_service: self.manifests.apps_with_service(namespace),
        })
    }

    /// Begins a review, the check of a namespace's resources for their status, and returns its input. Returns `None`
    /// until the pods and all kinds except Subscriptions are listed.
    pub fn snapshot(&self, namespace: &Namespace) -> Option<Snapshot> {
        let manifests = self.manifests.begin_review(namespace);
        let apps = self.apps(namespace)?;
        self.read(namespace, |index| {
            let resource = |(name, manifest): (Name, _)| Resource {
                object: index.stored(name.0, &name.1).cloned(),
                problem: index.problem(name.0, &name.1),
                is_waiting: index.is_waiting(name.0, &name.1),
                name,
                manifest,
            };
            let is_listed = ApiKind::ALL.into_iter().all(|kind| kind == ApiKind::Subscription || index.is_synced(kind));
            let resources = is_listed.then(|| manifests.into_iter().map(resource).collect())?;
            Some(Snapshot { namespace: namespace.clone(), apps, resources })
        })
    }

    /// Calls `visit` for each namespace while holding that namespace's lock, and collects the results.
    pub fn visit<T>(&self, mut visit: impl FnMut(&Namespace, &Index, Queues<'_>) -> T) -> Vec<T> {
        let shards: Vec<_> = {
            let shards = self.shards.read();
            shards.by_namespace.iter().map(|(namespace, shard)| (namespace.clone(), Arc::clone(shard))).collect()
        };
        let visits = shards.into_iter().map(|(namespace, shard)| {
            let state = shard.state.lock();
            visit(&namespace, &state.index, Queues(&state.stream_queues))
        });
        visits.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the sweep dropped such a namespace, the next call of a sidecar would get an empty list.
    #[test]
    fn a_sweep_during_the_first_list_drops_no_namespace_whose_objects_are_still_to_be_stored() {
        let (store, _reports) = ResourceStore::new(Metrics::default());
        let (kind, namespace) = (ApiKind::Component, Namespace::parse("shop").unwrap());
        let _listed = store.begin_reset([&namespace].into_iter(), |synced| synced.kinds[kind.index()] = true);
        store.sweep();
        assert!(!store.shard(&namespace).state.lock().index.is_synced(kind));
    }
}

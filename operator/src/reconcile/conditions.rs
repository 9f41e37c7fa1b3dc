//! The leader's task that reports the problems of Dapr resources, in their status and as Kubernetes Events.
//!
//! Soon after a resource, Secret or app of a namespace has changed, the namespace is *reviewed*: all its resources are
//! checked together. A status is written only if it differs from the stored one. If the CRDs have no status
//! subresource, or the operator may not write it, there are only the Events.

mod rollout;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::{Patch, PatchParams};
use runtime::CancellationToken;
use runtime::events::{Events, Report, Severity};
use runtime::log_limiter::LogLimiter;
use serde_json::json;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use self::rollout::Rollout;
use crate::core::api_kind::ApiKind;
use crate::core::encoding::object::ObjectKey;
use crate::core::reporting::condition::StatusMode;
use crate::core::reporting::problem_events::{News, ProblemEvents};
use crate::core::reporting::review::{Name, review};
use crate::core::reporting::status_queue::{StatusQueue, Write};
use crate::dynamic_resource::{dynamic_api, reference_to, resource_of};
use crate::raw_object::RawObject;
use crate::resource_store::ResourceStore;

/// Delay between the starts of two writes of a status.
const PAUSE: Duration = Duration::from_millis(50);
/// Polling interval while no write is due. It is also the time after which a run of reviews yields to the writes.
const IDLE: Duration = Duration::from_millis(250);
/// Max writes in flight. They run concurrently, because an admission webhook may stall the writes of some resources.
const AT_ONCE: usize = 16;
/// Timeout of one call to the API server.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum time between two requests to API discovery, which tell which kinds have a status subresource.
const DISCOVER_EVERY: Duration = Duration::from_secs(30);
/// The next review of a namespace waits at least this many times the duration of its last one. That limits a
/// namespace's reviews to about 5% of the time.
const REST: u32 = 20;
const MANAGER: &str = "dapr-operator";

pub struct Conditions {
    client: Client,
    store: Arc<ResourceStore>,
    events: Events,
    mode: StatusMode,
    rollout: Rollout,
    /// The number of requests that the informers of Dapr's kinds had made before the last successful discovery.
    /// Discovery is repeated only once that number has changed.
    discovered_after: Option<u64>,
    /// The kinds whose CRD has a status subresource.
    kinds: BTreeSet<ApiKind>,
    queue: StatusQueue,
    reported: ProblemEvents,
    writes: JoinSet<(Namespace, Name, Result<(), WriteError>)>,
    /// Whether the missing permission to write a status was already logged.
    is_forbidden: bool,
    log: LogLimiter<Namespace>,
}

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error("no answer within {CALL_TIMEOUT:?}")]
    Timeout,
    #[error(transparent)]
    Api(#[from] kube::Error),
}

impl Conditions {
    /// Creates the task for one term of leadership. `namespace` is the operator's own.
    pub fn new(
        client: Client,
        namespace: &Namespace,
        store: Arc<ResourceStore>,
        events: Events,
        mode: StatusMode,
    ) -> Self {
        Self {
            rollout: Rollout::new(client.clone(), namespace),
            client,
            store,
            events,
            mode,
            discovered_after: None,
            kinds: BTreeSet::new(),
            queue: StatusQueue::default(),
            reported: ProblemEvents::default(),
            writes: JoinSet::new(),
            is_forbidden: false,
            log: LogLimiter::strict(),
        }
    }

    pub async fn run(mut self, stop: CancellationToken) {
        let work = async {
            self.store.manifests.all_changed();
            loop {
                self.discover().await;
                let until = Instant::now() + DISCOVER_EVERY;
                while Instant::now() < until {
                    self.review_due().await;
                    sleep(if self.write_next().await { PAUSE } else { IDLE }).await;
                }
                self.queue.sweep(self.store.now());
                self.reported.sweep(self.store.now());
            }
        };
        stop.run_until_cancelled(work).await;
    }

    /// Asks API discovery which kinds have a status subresource, and schedules a review of all namespaces if that has
    /// changed. If discovery fails, the previous result stays.
    ///
    /// Discovery cannot be watched, but a change of a CRD ends all watches of its kind. So discovery is asked again
    /// only after one of these watches has been reopened, which also happens every five minutes.
    async fn discover(&mut self) {
        let informers = self.store.metrics.informers();
        let requests = ApiKind::ALL.into_iter().map(|kind| informers.requests(kind.name())).sum();
        if self.discovered_after.replace(requests) == Some(requests) {
            return;
        }
        let before = self.kinds.clone();
        for api_version in BTreeSet::from(ApiKind::ALL.map(ApiKind::api_version)) {
            let Ok(Ok(list)) = timeout(CALL_TIMEOUT, self.client.list_api_group_resources(api_version)).await else {
                self.discovered_after = None;
                continue;
            };
            let with_status: Vec<_> = list.resources.iter().filter_map(|it| it.name.strip_suffix("/status")).collect();
            self.kinds.retain(|kind| kind.api_version() != api_version);
            let of_version = ApiKind::ALL.into_iter().filter(|kind| kind.api_version() == api_version);
            self.kinds.extend(of_version.filter(|kind| with_status.contains(&kind.plural())));
        }
        if self.kinds != before {
            self.store.manifests.all_changed();
        }
    }

    /// Reviews the namespaces that are due. Stops early once that has taken [`IDLE`], so that writes are not starved.
    async fn review_due(&mut self) {
        let begun = Instant::now();
        for namespace in self.store.manifests.due() {
            self.review(&namespace).await;
            if begun.elapsed() >= IDLE {
                return;
            }
        }
    }

    async fn review(&mut self, namespace: &Namespace) {
        let (begun, mode) = (Instant::now(), self.mode);
        let Some(snapshot) = self.store.snapshot(namespace) else { return };
        let verdicts = match spawn_blocking(move || review(snapshot, mode)).await {
            Ok(verdicts) => verdicts,
            Err(error) => return tracing::error!(%error, %namespace, "review of resources panicked"),
        };
        let now = self.store.now();
        let (news, again) = self.reported.news(namespace, &verdicts, now);
        for news in news {
            self.events.report(event(namespace, news));
        }
        self.queue.set(namespace, verdicts.into_iter().filter(|verdict| self.kinds.contains(&verdict.name.0)));
        self.store.manifests.end_review(namespace, begun.elapsed() * REST, again.map(|at| at.saturating_sub(now)));
    }

    /// Collects the finished writes, and starts the next one if it is due and allowed. Returns whether it took a write
    /// from the queue.
    async fn write_next(&mut self) -> bool {
        while let Some(ended) = self.writes.try_join_next() {
            if let Ok((namespace, name, Err(error))) = ended {
                self.failed(&namespace, &name, &error);
            }
        }
        if self.writes.len() >= AT_ONCE || !self.queue.has_due(self.store.now()) || self.rollout.is_in_progress().await
        {
            return false;
        }
        if let Some((namespace, next)) = self.queue.next(self.store.now())
            && self.store.manifests.begin_write(&namespace, &next.name, next.status.digest())
        {
            let client = self.client.clone();
            self.writes.spawn(async move {
                let written = write(client, &namespace, &next).await;
                (namespace, next.name, written)
            });
        }
        true
    }

    fn failed(&mut self, namespace: &Namespace, (kind, name): &Name, error: &WriteError) {
        // Schedules a review, which queues the write again unless the resource is gone.
        self.store.manifests.changed(namespace);
        match error {
            // The message identifies a missing RBAC permission. An admission webhook may answer 403 too, but only for a
            // single resource.
            WriteError::Api(kube::Error::Api(status))
                if status.code == 403 && status.message.contains("cannot patch") =>
            {
                self.queue.forbid(namespace, self.store.now());
                if !std::mem::replace(&mut self.is_forbidden, true) {
                    tracing::info!(%namespace, "permission to write the status of resources is missing, creating only Events");
                }
            }
            // The resource was deleted or created again.
            WriteError::Api(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            _ => {
                if let Some(left_out) = self.log.next(namespace.clone()) {
                    let (kind, name) = (kind.name(), &**name);
                    tracing::warn!(%error, %namespace, kind, name, left_out, "status of a resource cannot be written, retrying");
                }
            }
        }
    }
}

async fn write(client: Client, namespace: &Namespace, write: &Write) -> Result<(), WriteError> {
    let Write { name: (kind, name), manifest, status, .. } = write;
    let status = status.to_json(manifest.status.as_ref(), &format!("{:.0}", Timestamp::now()));
    // The UID in the patch keeps this status from being written to a new resource of the same name.
    let patch = Patch::Merge(json!({ "metadata": { "uid": manifest.uid }, "status": status }));
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let api = dynamic_api::<RawObject>(client, &resource_of(*kind), Some(namespace.as_str()));
    timeout(CALL_TIMEOUT, api.patch_status(name, &params, &patch)).await.map_err(|_elapsed| WriteError::Timeout)??;
    Ok(())
}

fn event(namespace: &Namespace, (verdict, problem): News<'_>) -> Report {
    let (kind, name) = &verdict.name;
    let key = ObjectKey { namespace: namespace.clone(), name: name.to_string() };
    let (severity, reason, note) = match problem {
        Some(problem) => (Severity::Warning, problem.reason, problem.note.clone()),
        None => (Severity::Normal, "Resolved", "The problems that were reported earlier are resolved".to_owned()),
    };
    Report { about: reference_to(*kind, &key, &verdict.manifest.uid), severity, reason, note }
}

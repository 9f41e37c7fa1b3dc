//! Evicts pods without a sidecar so that they are created again with one.
//!
//! One pass at a time: it lists all candidates, then evicts one after another at an even pace. Right before an
//! eviction the pod is read again, and the request names its UID, so a new pod of the same name is never evicted.

mod reporter;

use std::collections::{BTreeMap, HashMap};
use std::future::Future;
use std::time::Duration;

use informer::is_missing;
use k8s_openapi::api::admissionregistration::v1::MutatingWebhookConfiguration;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::{ApiResource, DeleteParams, ListParams, PartialObjectMeta, Patch, PatchParams, Preconditions};
use kube::core::Status;
use kube::{Api, Client, Resource, ResourceExt};
use runtime::CancellationToken;
use runtime::events::Events;
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout};

use self::reporter::Reporter;
use crate::args::WatchdogPeriod;
use crate::core::watchdog::{self, Candidate, FutileEvictions, Labelling, Verdict, WebhookSelectors};
use crate::dynamic_resource::dynamic_api;
use crate::eviction::evict;
use crate::raw_object::RawObject;

/// Pause after a failed pass until one has succeeded.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Pause before the next pass with `--watch-interval once` if a disruption budget blocked an eviction.
const BLOCKED_AGAIN: Duration = Duration::from_mins(1);
/// Page size of a list: whole pods pass through memory.
const PAGE: u32 = 100;
/// Limit of one API call.
const CALL_LIMIT: Duration = Duration::from_secs(10);
/// When the injector is checked again before an eviction.
const INJECTOR_CHECK_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum PassError {
    #[error("no ready sidecar injector: an evicted pod would come back without sidecar")]
    NoInjector,
    #[error("there is no webhook {}: an evicted pod would come back without sidecar", watchdog::WEBHOOK)]
    NoWebhook,
    #[error("the API server could not be asked")]
    Api(#[from] kube::Error),
    #[error("the API server did not answer within {CALL_LIMIT:?}")]
    NoAnswer,
}

enum EvictionResult {
    Evicted,
    /// The pod was deleted or changed meanwhile.
    Changed,
    /// A disruption budget or an admission policy refuses the eviction.
    Blocked(String),
}

pub struct Watchdog {
    client: Client,
    scopes: Vec<Option<String>>,
    labelling: Labelling,
    pace: Option<Duration>,
    next_eviction: Instant,
    evictions: FutileEvictions,
    reporter: Reporter,
}

struct Pass {
    /// `None` if they cannot be read.
    selectors: Option<WebhookSelectors>,
    injector_seen: Instant,
    /// Labels of namespaces; `None` if the namespace cannot be read.
    namespaces: HashMap<String, Option<BTreeMap<String, String>>>,
    /// Whether an eviction was blocked.
    is_blocked: bool,
}

impl Watchdog {
    /// `scopes`: the namespaces with the pods and the injector; `None` for the whole cluster.
    pub fn new(
        client: Client,
        scopes: Vec<Option<String>>,
        labelling: Labelling,
        per_minute: i32,
        events: Events,
    ) -> Self {
        Self {
            client,
            scopes,
            labelling,
            pace: watchdog::pace(per_minute),
            next_eviction: Instant::now(),
            evictions: FutileEvictions::default(),
            reporter: Reporter::new(events),
        }
    }

    pub async fn run(mut self, period: WatchdogPeriod, stop: CancellationToken) {
        let every = match period {
            WatchdogPeriod::Off => return stop.cancelled().await,
            WatchdogPeriod::Once => None,
            WatchdogPeriod::Every(period) => Some(period),
        };
        let mut has_succeeded = false;
        loop {
            let begun = Instant::now();
            let passed = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                passed = self.pass() => passed,
            };
            has_succeeded |= passed.is_ok();
            if let Err(error) = &passed {
                tracing::warn!(error = error as &dyn std::error::Error, "watchdog pass failed");
            }
            let next = match (has_succeeded, every) {
                (false, _) => Instant::now() + RETRY_AFTER,
                (true, Some(period)) => begun + period,
                (true, None) if matches!(passed, Ok(Pass { is_blocked: true, .. })) => Instant::now() + BLOCKED_AGAIN,
                (true, None) => return stop.cancelled().await,
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = sleep_until(next) => {}
            }
        }
    }

    async fn pass(&mut self) -> Result<Pass, PassError> {
        self.check_injector().await?;
        let mut pass = Pass {
            selectors: self.webhook_selectors().await?,
            injector_seen: Instant::now(),
            namespaces: HashMap::new(),
            is_blocked: false,
        };
        let candidates = self.candidates().await?;
        self.evictions.forget(now());
        self.reporter.forget_others(&candidates);
        for candidate in watchdog::in_turn(candidates) {
            self.process(&candidate, &mut pass).await?;
        }
        Ok(pass)
    }

    async fn check_injector(&self) -> Result<(), PassError> {
        let mut failure = PassError::NoInjector;
        for scope in &self.scopes {
            let api = self.raw::<Deployment>(scope.as_deref());
            let listed = call(api.list(&ListParams::default().labels(watchdog::INJECTOR))).await;
            let found = match listed {
                Ok(found) => found,
                // The injector may be in another namespace.
                Err(error) if is_forbidden(&error) => {
                    failure = error;
                    continue;
                }
                Err(error) => return Err(error),
            };
            let readable = found.items.iter().filter_map(|item| serde_json::from_str(item.json()).ok());
            if watchdog::is_injector_ready(&readable.collect::<Vec<Deployment>>()) {
                return Ok(());
            }
        }
        Err(failure)
    }

    /// The selectors of the injector's webhook; `None` if they cannot be read.
    async fn webhook_selectors(&mut self) -> Result<Option<WebhookSelectors>, PassError> {
        let api: Api<MutatingWebhookConfiguration> = Api::all(self.client.clone());
        let webhook = match call(api.get(watchdog::WEBHOOK)).await {
            Ok(found) => found.webhooks.into_iter().flatten().next(),
            Err(PassError::Api(kube::Error::Api(status))) if is_missing(&status, watchdog::WEBHOOK) => {
                return Err(PassError::NoWebhook);
            }
            Err(error) => {
                self.reporter.warn_once(
                    "webhook",
                    &error,
                    "webhook of the injector cannot be read: evicting pods regardless of its selectors",
                );
                return Ok(None);
            }
        };
        let webhook = webhook.ok_or(PassError::NoWebhook)?;
        Ok(Some(WebhookSelectors {
            namespaces: webhook.namespace_selector.unwrap_or_default(),
            objects: webhook.object_selector.unwrap_or_default(),
        }))
    }

    /// Skips pods that cannot be read, and one of several namespaces if it may not be listed: the rights in a
    /// namespace are deleted with it.
    async fn candidates(&mut self) -> Result<Vec<Candidate>, PassError> {
        let mut candidates = Vec::new();
        for scope in self.scopes.clone() {
            let listed = self.candidates_in(scope.as_deref()).await;
            match listed {
                Ok(found) => candidates.extend(found),
                Err(error) if is_forbidden(&error) && self.scopes.len() > 1 => {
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

    async fn candidates_in(&self, scope: Option<&str>) -> Result<Vec<Candidate>, PassError> {
        let mut candidates = Vec::new();
        let api = self.raw::<Pod>(scope);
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
        // Pods that only get a label wait as well, because that is decided later.
        sleep_until(self.next_eviction).await;
        if pass.injector_seen.elapsed() > INJECTOR_CHECK_EVERY {
            self.check_injector().await?;
            pass.injector_seen = Instant::now();
        }
        let api = self.raw::<Pod>(Some(&candidate.namespace));
        let found = call(api.get_opt(&candidate.name)).await?;
        let pod = found.as_ref().and_then(read);
        let Some(pod) = pod.filter(|pod| pod.metadata.uid.as_ref() == Some(&candidate.uid)) else { return Ok(()) };
        match watchdog::judge(&pod, self.labelling) {
            Verdict::Leave => {}
            Verdict::Label => self.label(candidate).await,
            Verdict::Futile { why } => self.reporter.left(&pod, "futile", &why),
            Verdict::Evict => {
                if let Some(owner) = watchdog::controller(&pod) {
                    self.evict_if_useful(&pod, owner, pass).await;
                }
            }
        }
        Ok(())
    }

    async fn label(&self, candidate: &Candidate) {
        let label = json!({ "metadata": { "labels": { watchdog::PATCHED: "true" }, "uid": candidate.uid } });
        let api: Api<Pod> = Api::namespaced(self.client.clone(), &candidate.namespace);
        let params = PatchParams::default();
        if let Err(error) = call(api.patch_metadata(&candidate.name, &params, &Patch::Merge(&label))).await {
            self.reporter.failed(candidate, &error);
        }
    }

    /// Evicts the pod unless its successor would have no sidecar either.
    async fn evict_if_useful(&mut self, pod: &Pod, owner: &OwnerReference, pass: &mut Pass) {
        if !self.is_covered(pod, pass).await {
            return self.reporter.left(pod, "not covered", "the selectors of the injector's webhook leave it out");
        }
        if !self.evictions.may_help(&owner.uid) {
            let why = format!("pods of {} {} come back without one", owner.kind, owner.name);
            return self.reporter.left(pod, "comes back", &why);
        }
        match self.evict(pod).await {
            Ok(EvictionResult::Evicted) => {
                self.next_eviction = Instant::now() + self.pace.unwrap_or_default();
                self.evictions.evicted(&owner.uid, candidate(pod).created, now());
                self.reporter.evicted(pod, owner);
            }
            Ok(EvictionResult::Changed) => {}
            Ok(EvictionResult::Blocked(why)) => {
                pass.is_blocked = true;
                self.reporter.left(pod, "not now", &format!("it cannot be evicted now: {why}"));
            }
            Err(error) => self.reporter.failed(&candidate(pod), &error),
        }
    }

    async fn is_covered(&mut self, pod: &Pod, pass: &mut Pass) -> bool {
        let Some(selectors) = &pass.selectors else { return true };
        if !selectors.depends_on_namespace() {
            return selectors.covers(pod, &BTreeMap::new());
        }
        let name = pod.namespace().unwrap_or_default();
        if !pass.namespaces.contains_key(&name) {
            let api: Api<PartialObjectMeta<Namespace>> = Api::all(self.client.clone());
            let labels = match call(api.get(&name)).await {
                Ok(found) => Some(found.metadata.labels.unwrap_or_default()),
                Err(error) => {
                    self.reporter.warn_once("namespace", &error, "namespace cannot be read: its pods are not evicted");
                    None
                }
            };
            pass.namespaces.insert(name.clone(), labels);
        }
        pass.namespaces.get(&name).and_then(Option::as_ref).is_some_and(|labels| selectors.covers(pod, labels))
    }

    /// Deletes the pod if evictions are not available, as upstream does.
    async fn evict(&mut self, pod: &Pod) -> Result<EvictionResult, PassError> {
        let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
        let status = match call(evict(&self.client, &namespace, &name, pod.metadata.uid.clone())).await {
            Ok(()) => return Ok(EvictionResult::Evicted),
            Err(PassError::Api(kube::Error::Api(status))) => status,
            Err(error) => return Err(error),
        };
        match status.code {
            409 => Ok(EvictionResult::Changed),
            404 if is_missing(&status, &name) => Ok(EvictionResult::Changed),
            404 => self.delete(pod, *status).await,
            403 if status.message.contains("pods/eviction") => self.delete(pod, *status).await,
            403 | 429 => Ok(EvictionResult::Blocked(status.message.clone())),
            _ => Err(kube::Error::Api(status).into()),
        }
    }

    async fn delete(&mut self, pod: &Pod, refused: Status) -> Result<EvictionResult, PassError> {
        let refused = PassError::Api(kube::Error::Api(refused.boxed()));
        self.reporter.warn_once(
            "eviction",
            &refused,
            "evictions are not available: deleting pods instead, regardless of disruption budgets",
        );
        let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
        let api: Api<PartialObjectMeta<Pod>> = Api::namespaced(self.client.clone(), &namespace);
        let as_read =
            Preconditions { uid: pod.metadata.uid.clone(), resource_version: pod.metadata.resource_version.clone() };
        let params = DeleteParams { preconditions: Some(as_read), ..DeleteParams::default() };
        match call(api.delete(&name, &params)).await {
            Ok(_) => Ok(EvictionResult::Evicted),
            Err(PassError::Api(kube::Error::Api(status))) if matches!(status.code, 404 | 409) => {
                Ok(EvictionResult::Changed)
            }
            Err(error) => Err(error),
        }
    }

    fn raw<K: Resource<DynamicType = ()>>(&self, namespace: Option<&str>) -> Api<RawObject> {
        dynamic_api(self.client.clone(), &ApiResource::erase::<K>(&()), namespace)
    }
}

async fn call<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, PassError> {
    Ok(timeout(CALL_LIMIT, request).await.map_err(|_elapsed| PassError::NoAnswer)??)
}

fn now() -> std::time::Instant {
    Instant::now().into_std()
}

fn is_forbidden(error: &PassError) -> bool {
    matches!(error, PassError::Api(kube::Error::Api(status)) if status.code == 403)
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

//! Fetches the Secrets that served objects refer to, and watches them.
//!
//! Only namespaces with such references are watched, so permissions may be granted for single namespaces. The watches
//! deliver only metadata. A Secret's data is fetched when it is first needed, and after each change. Where the operator
//! may not list or watch them, the Secrets are fetched again every minute.
//!
//! [`crate::core::distribution::secret_fetches`] decides what to fetch and when. This task runs the requests and
//! watches.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use informer::{Collection, Informer, Object, State, WatchHealth, is_missing};
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use kube::api::{ApiResource, GetParams};
use kube::core::Request;
use parking_lot::Mutex;
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

use crate::core::distribution::secret_fetches::{
    Action, Answer, Event, Line, SecretFetches, SecretStatus, is_reserved,
};
use crate::core::distribution::secret_index::SecretState;
use crate::core::encoding::object::ObjectKey;
use crate::metrics::Metrics;
use crate::resource_store::ResourceStore;
use crate::watches::object_key;

/// Polling interval for the Secrets of a namespace in which the operator may not list or watch them.
const POLL_EVERY: Duration = Duration::from_mins(1);

/// The changes that the watches have reported and the task has not processed yet. It holds only Secrets that objects
/// refer to, and only the latest change of each.
#[derive(Default)]
struct SecretChanges {
    waiting: Mutex<WaitingChanges>,
    added: Notify,
}

#[derive(Default)]
struct WaitingChanges {
    /// For each namespace that was listed anew, the `resourceVersion` of each Secret by name.
    listed: BTreeMap<Namespace, BTreeMap<String, String>>,
    /// The new `resourceVersion` of each changed Secret, or `None` if it was deleted.
    changed: BTreeMap<ObjectKey, Option<String>>,
}

impl SecretChanges {
    fn add(&self, change: impl FnOnce(&mut WaitingChanges)) {
        change(&mut self.waiting.lock());
        self.added.notify_one();
    }
}

struct Watched {
    task: AbortHandle,
    health: watch::Receiver<WatchHealth>,
}

pub struct Secrets {
    client: Client,
    /// Namespace of the control plane.
    namespace: Namespace,
    store: Arc<ResourceStore>,
    metrics: Metrics,
    log: LogLimiter<Namespace>,
    fetching: SecretFetches,
    /// The requests in flight. Each task returns its request's number and the answer.
    requests: JoinSet<(u64, Answer)>,
    /// The handles for aborting the requests in flight, by number.
    open: HashMap<u64, AbortHandle>,
    informers: JoinSet<()>,
    watched: BTreeMap<Namespace, Watched>,
    changes: Arc<SecretChanges>,
}

impl Secrets {
    /// Creates the task. `namespace` is the control plane's own, whose trust bundle no resource may refer to.
    pub fn new(client: Client, namespace: Namespace, store: Arc<ResourceStore>, metrics: Metrics) -> Self {
        Self {
            client,
            namespace,
            store,
            metrics,
            log: LogLimiter::strict(),
            fetching: SecretFetches::default(),
            requests: JoinSet::new(),
            open: HashMap::new(),
            informers: JoinSet::new(),
            watched: BTreeMap::new(),
            changes: Arc::default(),
        }
    }

    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let (store, changes) = (Arc::clone(&self.store), Arc::clone(&self.changes));
        let mut poll = interval(POLL_EVERY);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let wake_at = self.fetching.wake_at();
            // The select is not `biased`, because a steady flow of answers for one namespace would starve the other
            // branches.
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                Some(ended) = self.requests.join_next() => {
                    if let Some((number, answer)) = not_panicked(ended)? {
                        self.open.remove(&number);
                        self.step(Event::Answered(number, answer));
                    }
                }
                Some(ended) = self.informers.join_next() => {
                    not_panicked(ended)?;
                }
                work = store.secret_work() => {
                    work.released.into_iter().map(Event::Released).for_each(|event| self.step(event));
                    work.wanted.into_iter().map(Event::Wanted).for_each(|event| self.step(event));
                }
                () = changes.added.notified() => self.take_changes(),
                () = sleep_until(wake_at.map_or_else(Instant::now, Instant::from_std)), if wake_at.is_some() => {
                    self.step(Event::Woken);
                }
                _ = poll.tick() => self.poll(),
            }
        }
    }

    fn step(&mut self, event: Event) {
        // The results are passed to the index in batches, because thousands of Secrets may time out in the same step.
        let mut observed: BTreeMap<Namespace, Vec<(String, SecretState)>> = BTreeMap::new();
        for action in self.fetching.step(Instant::now().into_std(), event, rand::random()) {
            match action {
                Action::Fetch { number, secret, limit } => {
                    let is_reserved = is_reserved(&secret, &self.namespace);
                    let answer = fetch(self.client.clone(), secret, limit);
                    let request = self.requests.spawn(async move {
                        let reason = "no resource may refer to the Secrets of the control plane and of Helm";
                        (number, if is_reserved { Answer::Unsendable(reason.to_owned()) } else { answer.await })
                    });
                    self.open.insert(number, request);
                }
                Action::Cancel(number) => {
                    if let Some(request) = self.open.remove(&number) {
                        request.abort();
                    }
                }
                Action::Observe(ObjectKey { namespace, name }, state) => {
                    observed.entry(namespace).or_default().push((name, state));
                }
                Action::Count(ending) => self.metrics.secret_fetched(ending),
                Action::Watch(namespace) => self.watch(namespace),
                Action::Unwatch(namespace) => {
                    if let Some(watched) = self.watched.remove(&namespace) {
                        watched.task.abort();
                    }
                }
                Action::Log(line) => {
                    if let Some(left_out) = self.log.next(line.secret.namespace.clone()) {
                        log(&line, left_out);
                    }
                }
            }
        }
        for (namespace, observed) in observed {
            self.store.observe_secrets(&namespace, observed);
        }
        self.metrics.set_secrets_missing(self.fetching.missing());
    }

    fn take_changes(&mut self) {
        let WaitingChanges { listed, changed } = std::mem::take(&mut *self.changes.waiting.lock());
        for (namespace, versions) in listed {
            self.step(Event::Listed(namespace, versions));
        }
        for (secret, version) in changed {
            self.step(Event::Changed(secret, version));
        }
    }

    /// Fetches the referenced Secrets again in each namespace where watching is forbidden. In the others, the watch
    /// reports every change.
    fn poll(&mut self) {
        let is_forbidden = |health: &WatchHealth| health.state == State::Failing && health.is_forbidden;
        let unwatched = self.watched.iter().filter(|(_, watched)| is_forbidden(&watched.health.borrow()));
        let unwatched: Vec<Namespace> = unwatched.map(|(namespace, _)| namespace.clone()).collect();
        unwatched.into_iter().map(Event::Polled).for_each(|event| self.step(event));
    }

    fn watch(&mut self, namespace: Namespace) {
        let secrets = Collection::new(&ApiResource::erase::<Secret>(&())).metadata_only();
        let informer = Informer::new(self.client.clone(), secrets.in_namespace(Some(namespace.as_str())));
        let informer = self.metrics.informers().add("Secret", informer);
        let health = informer.health();
        let (store, changes) = (Arc::clone(&self.store), Arc::clone(&self.changes));
        let in_use = {
            let store = Arc::clone(&store);
            move |object: &Object<'_>| {
                let secret = object_key(&object.key)?;
                store.refers_to_secret(&secret).then(|| (secret, object.version.clone()))
            }
        };
        let listed = namespace.clone();
        let on_event = move |event| match event {
            informer::Event::Apply((secret, version)) => {
                changes.add(|waiting| drop(waiting.changed.insert(secret, Some(version))));
            }
            informer::Event::Delete(key) => {
                if let Some(secret) = object_key(&key).filter(|secret| store.refers_to_secret(secret)) {
                    changes.add(|waiting| drop(waiting.changed.insert(secret, None)));
                }
            }
            informer::Event::Reset(secrets) => {
                let versions = secrets.into_iter().map(|(secret, version)| (secret.name, version)).collect();
                changes.add(|waiting| drop(waiting.listed.insert(listed.clone(), versions)));
            }
            informer::Event::Absent => {}
        };
        // Aborted when the namespace is no longer watched, or with this task.
        let task = self.informers.spawn(informer.run(in_use, on_event, CancellationToken::new()));
        self.watched.insert(namespace, Watched { task, health });
    }
}

fn not_panicked<T>(ended: Result<T, JoinError>) -> Result<Option<T>, BoxError> {
    match ended {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is_panic() => Err(error.into()),
        Err(_cancelled) => Ok(None),
    }
}

async fn fetch(client: Client, secret: ObjectKey, limit: Duration) -> Answer {
    let secrets = Request::new(format!("/api/v1/namespaces/{}/secrets", secret.namespace));
    let request = match secrets.get(&secret.name, &GetParams::default()) {
        Ok(request) => request,
        Err(error) => return Answer::Unsendable(error.to_string()),
    };
    match timeout(limit, client.request_text(request)).await {
        Ok(Ok(text)) => read(&text),
        Ok(Err(kube::Error::Api(status))) if status.code == 404 && !is_missing(&status, &secret.name) => {
            Answer::Unanswered(status.message.clone())
        }
        Ok(Err(kube::Error::Api(status))) if status.code != 0 => {
            let seconds = status.details.as_ref().map_or(0, |details| details.retry_after_seconds);
            let retry_after = Duration::from_secs(seconds.into());
            Answer::Status { code: status.code, text: status.message.clone(), retry_after }
        }
        Ok(Err(error)) => Answer::Unanswered(error.to_string()),
        Err(_elapsed) => Answer::Unanswered(format!("no answer within {} s", limit.as_secs())),
    }
}

/// Decodes the API server's answer as a Secret. The decoder's error is discarded, because it may quote the Secret's
/// data.
fn read(text: &str) -> Answer {
    let Ok(secret) = serde_json::from_str::<Secret>(text) else {
        return Answer::Unanswered("the answer is no Secret".to_owned());
    };
    Answer::Object {
        namespace: secret.metadata.namespace.unwrap_or_default(),
        name: secret.metadata.name.unwrap_or_default(),
        version: secret.metadata.resource_version.unwrap_or_default(),
        data: secret.data.unwrap_or_default().into_iter().map(|(key, value)| (key, value.0)).collect(),
    }
}

fn log(line: &Line, left_out: u64) {
    let Line { secret, status, reason } = line;
    match status {
        SecretStatus::Missing => {
            tracing::warn!(%secret, left_out, "Secret not found: references to it stay unresolved");
        }
        SecretStatus::Refused => {
            tracing::error!(%secret, reason, left_out, "Secret cannot be read: references to it stay unresolved");
        }
        SecretStatus::Late => tracing::warn!(%secret, reason, left_out, "Secret could not be read in time, retrying"),
        SecretStatus::Found => tracing::info!(%secret, left_out, "Secret can be read again"),
        SecretStatus::Unknown => {}
    }
}

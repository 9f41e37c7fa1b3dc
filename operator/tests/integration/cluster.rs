//! An API server in this process: objects, lists, watches, writes with preconditions, evictions.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use kube::client::Body;
use operator::core::api_kind::ApiKind;
use operator::metrics::Metrics;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use runtime::CancellationToken;
use runtime::events::Events;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Time limit of all waits. Most tests have a paused clock.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// Plural, namespace, name.
type Key = (String, String, String);
type Fault = dyn Fn(&str, &str) -> Option<(u16, Value)> + Send + Sync;

/// A change of an object, as a watch sends it.
struct Change {
    revision: u64,
    kind: &'static str,
    key: Key,
    object: Value,
}

struct Received {
    method: String,
    path: String,
    body: Value,
}

/// An Event that the operator created.
#[derive(Debug, PartialEq, Eq)]
pub struct CreatedEvent {
    pub reason: String,
    /// Name of the object that it is about.
    pub object: String,
    pub message: String,
}

#[derive(Default)]
struct World {
    revision: u64,
    objects: BTreeMap<Key, Value>,
    changes: Vec<Change>,
    requests: Vec<Received>,
    absent: BTreeSet<String>,
    fault: Option<Arc<Fault>>,
    is_silent: bool,
}

#[derive(Clone)]
pub struct Cluster {
    world: Arc<Mutex<World>>,
    changed: watch::Sender<()>,
}

/// A running task of the operator.
pub struct Running {
    pub registry: Registry,
    pub stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Running {
    pub fn metrics(&self) -> String {
        runtime::metrics::exposition(&self.registry).unwrap()
    }

    /// Stops the task and waits for its end.
    pub async fn end(mut self) {
        self.stop.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap();
        }
    }
}

impl Cluster {
    pub fn new() -> Self {
        Self { world: Arc::default(), changed: watch::Sender::new(()) }
    }

    /// Runs `work` against this cluster, with a recorder of Events beside it.
    pub fn run<F>(&self, work: impl FnOnce(kube::Client, Metrics, Events, CancellationToken) -> F) -> Running
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let (stop, mut tasks) = (CancellationToken::new(), JoinSet::new());
        let (events, recorder) = Events::new(Some(self.client()), "operator");
        let stopped = stop.clone();
        tasks.spawn(async move { recorder.run(stopped).await.unwrap() });
        tasks.spawn(work(self.client(), metrics, events, stop.clone()));
        Running { registry, stop, tasks }
    }

    pub fn client(&self) -> kube::Client {
        let cluster = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let cluster = cluster.clone();
            async move {
                let (method, uri) = (request.method().to_string(), request.uri().clone());
                let bytes = request.into_body().collect_bytes().await.unwrap();
                let body = serde_json::from_slice(&bytes).unwrap_or_default();
                let path = uri.path().to_owned();
                let (code, text) = cluster.answer(&method, &path, uri.query().unwrap_or_default(), body).await;
                Ok::<_, io::Error>(Response::builder().status(code).body(Body::from(text.into_bytes())).unwrap())
            }
        });
        kube::Client::new(service, "default")
    }

    /// Creates or replaces an object, as a user would. Status and metadata are taken as given.
    pub fn put(&self, plural: &str, mut object: Value) {
        let mut world = self.world.lock();
        let key = key_of(plural, &object);
        let old = world.objects.get(&key).cloned();
        world.revision += 1;
        let revision = world.revision;
        let meta = object["metadata"].as_object_mut().unwrap();
        meta.insert("resourceVersion".into(), json!(revision.to_string()));
        let uid = old.as_ref().map_or_else(|| json!(format!("uid-{revision}")), |old| old["metadata"]["uid"].clone());
        meta.entry("uid").or_insert(uid);
        let kind = if old.is_some() { "MODIFIED" } else { "ADDED" };
        world.objects.insert(key.clone(), object.clone());
        world.changes.push(Change { revision, kind, key, object });
        drop(world);
        self.changed.send_replace(());
    }

    /// Changes an object. Panics if it does not exist.
    pub fn edit(&self, plural: &str, namespace: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let mut object = self.get(plural, namespace, name).expect("it exists");
        change(&mut object);
        self.put(plural, object);
    }

    pub fn delete(&self, plural: &str, namespace: &str, name: &str) {
        let mut world = self.world.lock();
        let key = (plural.to_owned(), namespace.to_owned(), name.to_owned());
        let Some(mut object) = world.objects.remove(&key) else { return };
        world.revision += 1;
        let revision = world.revision;
        object["metadata"]["resourceVersion"] = json!(revision.to_string());
        world.changes.push(Change { revision, kind: "DELETED", key, object });
        drop(world);
        self.changed.send_replace(());
    }

    pub fn get(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        let key = (plural.to_owned(), namespace.to_owned(), name.to_owned());
        self.world.lock().objects.get(&key).cloned()
    }

    pub fn all(&self, plural: &str) -> Vec<Value> {
        let world = self.world.lock();
        world.objects.iter().filter(|(key, _)| key.0 == plural).map(|(_, object)| object.clone()).collect()
    }

    /// Removes a resource from discovery.
    pub fn without(&self, plural: &str) {
        self.world.lock().absent.insert(plural.to_owned());
    }

    /// `fault` may answer requests instead of the server, by method and path.
    pub fn fail(&self, fault: impl Fn(&str, &str) -> Option<(u16, Value)> + Send + Sync + 'static) {
        self.world.lock().fault = Some(Arc::new(fault));
    }

    /// From now on, requests get no answer.
    pub fn silence(&self) {
        self.world.lock().is_silent = true;
    }

    pub fn heal(&self) {
        let mut world = self.world.lock();
        (world.fault, world.is_silent) = (None, false);
    }

    /// Bodies of all requests with this method and this end of the path.
    pub fn requests(&self, method: &str, path: &str) -> Vec<Value> {
        let world = self.world.lock();
        let requests = world.requests.iter().filter(|request| request.method == method && request.path.ends_with(path));
        requests.map(|request| request.body.clone()).collect()
    }

    /// All writes except those of Events, as `METHOD path`.
    pub fn writes(&self) -> Vec<String> {
        let world = self.world.lock();
        let is_write = |request: &&Received| request.method != "GET" && !request.path.ends_with("/events");
        let writes = world.requests.iter().filter(is_write);
        writes.map(|request| format!("{} {}", request.method, request.path)).collect()
    }

    /// The Events so far.
    pub fn events(&self) -> Vec<CreatedEvent> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let created = |event: Value| CreatedEvent {
            reason: text(&event["reason"]),
            object: text(&event["involvedObject"]["name"]),
            message: text(&event["message"]),
        };
        self.requests("POST", "/events").into_iter().map(created).collect()
    }

    /// Waits until `condition` holds.
    pub async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        testkit::wait_until(what, DEADLINE, || async { condition(self).then_some(()) }).await;
    }

    /// The answer of discovery for every group: all resources that exist.
    fn discovery(&self) -> String {
        let world = self.world.lock();
        let served = ["deployments", "statefulsets", "rollouts", "services", "pods"].into_iter().map(str::to_owned);
        let served = served.chain(ApiKind::ALL.map(|kind| format!("{}/status", kind.plural())));
        let resources = served.filter(|plural| !world.absent.contains(plural)).map(|plural| json!({ "name": plural }));
        json!({ "kind": "APIResourceList", "resources": resources.collect::<Vec<_>>() }).to_string()
    }

    async fn answer(&self, method: &str, path: &str, query: &str, body: Value) -> (u16, String) {
        let faulty = {
            let mut world = self.world.lock();
            world.requests.push(Received { method: method.to_owned(), path: path.to_owned(), body: body.clone() });
            if world.is_silent { None } else { Some(world.fault.clone()) }
        };
        let Some(fault) = faulty else { return std::future::pending().await };
        if let Some((code, answer)) = fault.and_then(|fault| fault(method, path)) {
            return (code, answer.to_string());
        }
        let mut parts = path.trim_start_matches('/').split('/').map(str::to_owned).collect::<Vec<_>>();
        parts.drain(..if parts[0] == "api" { 2 } else { 3 });
        if parts.is_empty() {
            return (200, self.discovery());
        }
        let namespace =
            if parts[0] == "namespaces" && parts.len() > 2 { parts.drain(..2).nth(1).unwrap() } else { String::new() };
        let plural = parts[0].clone();
        if self.world.lock().absent.contains(&plural) {
            return (404, "404 page not found".to_owned());
        }
        match (method, parts.get(1), parts.get(2)) {
            ("GET", None, _) if query.contains("watch=true") => (200, self.watch(&plural, &namespace, query).await),
            ("GET", None, _) => (200, self.list(&plural, &namespace)),
            ("POST", None, _) => self.create(&plural, body),
            (_, Some(name), sub) => {
                let key = (plural, namespace, name.clone());
                let is_eviction = sub.is_some_and(|sub| sub == "eviction");
                let options = if is_eviction { body["deleteOptions"].clone() } else { body.clone() };
                let Some(present) = self.get(&key.0, &key.1, &key.2) else { return failure(404, &key.2) };
                match method {
                    "GET" => (200, present.to_string()),
                    "PUT" if body["metadata"]["resourceVersion"] != present["metadata"]["resourceVersion"] => {
                        failure(409, name)
                    }
                    "PUT" => {
                        self.put(&key.0, body.clone());
                        (200, body.to_string())
                    }
                    "PATCH" => {
                        let patched = patched(present, &body);
                        self.put(&key.0, patched.clone());
                        (200, patched.to_string())
                    }
                    "POST" | "DELETE" => {
                        let wanted = options["preconditions"].as_object().cloned().unwrap_or_default();
                        if wanted.iter().any(|(field, value)| present["metadata"][field] != *value) {
                            return failure(409, name);
                        }
                        self.delete(&key.0, &key.1, &key.2);
                        (200, json!({ "kind": "Status", "apiVersion": "v1", "status": "Success" }).to_string())
                    }
                    _ => failure(405, name),
                }
            }
            _ => failure(405, &plural),
        }
    }

    fn create(&self, plural: &str, mut object: Value) -> (u16, String) {
        if plural == "events" {
            return (201, object.to_string());
        }
        let key = key_of(plural, &object);
        if self.get(&key.0, &key.1, &key.2).is_some() {
            return failure(409, &key.2);
        }
        if plural == "services" {
            object["spec"]["ipFamilies"] = json!(["IPv4"]);
            object["spec"]["type"] = json!("ClusterIP");
            object["spec"]["clusterIPs"] = json!(["None"]);
            object["status"] = json!({ "loadBalancer": {} });
        }
        self.put(plural, object.clone());
        (201, object.to_string())
    }

    fn list(&self, plural: &str, namespace: &str) -> String {
        let world = self.world.lock();
        let is_in = |key: &Key| key.0 == plural && (namespace.is_empty() || key.1 == namespace);
        let items: Vec<&Value> = world.objects.iter().filter(|(key, _)| is_in(key)).map(|(_, object)| object).collect();
        json!({ "kind": "List", "apiVersion": "v1", "metadata": { "resourceVersion": world.revision.to_string() },
            "items": items })
        .to_string()
    }

    /// Waits for changes, then sends them and ends the watch.
    async fn watch(&self, plural: &str, namespace: &str, query: &str) -> String {
        let since = query.split('&').find_map(|pair| pair.strip_prefix("resourceVersion=")).unwrap_or("0");
        let since: u64 = since.parse().unwrap_or(0);
        let mut changed = self.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let events: String = {
                let world = self.world.lock();
                let news = world.changes.iter().filter(|Change { revision, key, .. }| {
                    *revision > since && key.0 == plural && (namespace.is_empty() || key.1 == namespace)
                });
                // The type comes first, as API servers write it.
                let lines =
                    news.map(|Change { kind, object, .. }| format!("{{\"type\":\"{kind}\",\"object\":{object}}}\n"));
                lines.collect::<Vec<_>>().concat()
            };
            if !events.is_empty() {
                return events;
            }
            changed.changed().await.unwrap();
        }
    }
}

fn key_of(plural: &str, object: &Value) -> Key {
    let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
    (plural.to_owned(), text("namespace"), text("name"))
}

/// Takes only labels and the status from the patch.
fn patched(mut object: Value, patch: &Value) -> Value {
    if let Some(status) = patch.get("status") {
        object["status"] = status.clone();
    }
    for (label, value) in patch["metadata"]["labels"].as_object().into_iter().flatten() {
        object["metadata"]["labels"][label] = value.clone();
    }
    object
}

/// A Status about the object `name`.
pub fn failure(code: u16, name: &str) -> (u16, String) {
    (code, status(code, &format!("no: {name}"), name).to_string())
}

pub fn status(code: u16, message: &str, name: &str) -> Value {
    let reason = match code {
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        429 => "TooManyRequests",
        _ => "InternalError",
    };
    json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": message,
        "reason": reason, "code": code, "details": { "name": name } })
}

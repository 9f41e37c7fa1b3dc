//! An in-memory Kubernetes API server behind a [`kube::Client`]. It uses no sockets and therefore works with paused
//! time.
//!
//! Supports discovery, paged lists, GET, watches with bookmarks, and writes with preconditions. Tests can stop it,
//! make it forget old versions, and inject faults.

mod response;
mod watch_stream;
mod writes;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::header::ACCEPT;
use http::request::Parts;
use http::{Method, Request};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use response::{Answer, status, streamed, whole};
use watch_stream::WatchStream;

/// Interval of bookmarks on a quiet watch.
const BOOKMARK_EVERY: Duration = Duration::from_mins(1);

/// The kind of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// Read one object by its name.
    Get,
    /// Read one page of a list.
    List,
    /// Open a watch: the query has `watch=true`.
    Watch,
    /// List API groups or resources.
    Discover,
    /// Any method but GET.
    Write,
}

/// A request that the server received.
#[derive(Debug, Clone)]
pub struct Asked {
    /// When it arrived, by the test's clock.
    pub at: Instant,
    /// Method of HTTP.
    pub method: Method,
    /// Derived from method, path and query.
    pub verb: Verb,
    /// Path of its URL.
    pub path: String,
    /// Query of its URL, encoded.
    pub query: String,
    /// Null if it has none.
    pub body: Value,
}

/// A fault of one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// A `Status` with this code.
    Status(u16),
    /// A `Status` with this code and message.
    Refusal(u16, &'static str),
    /// 429 with a number of seconds to wait.
    TooManyRequests(u32),
    /// Code and body of a proxy's response.
    Proxy(u16, &'static str),
    /// The request is served after this time.
    Late(Duration),
    /// The request is never answered.
    Silence,
    /// The connection is reset before the response.
    HangUp,
    /// The watch ends without an event.
    EndsAtOnce,
}

/// Plural, namespace and name of an object.
pub type Key = (String, String, String);

fn key(plural: &str, namespace: &str, name: &str) -> Key {
    (plural.to_owned(), namespace.to_owned(), name.to_owned())
}

type Faults = Arc<dyn Fn(&Asked) -> Option<Fault> + Send + Sync>;

#[derive(Default)]
struct World {
    revision: u64,
    /// Older versions are forgotten.
    oldest: u64,
    /// Plural to `/api/v1` or `/apis/<group>/<version>`.
    resources: BTreeMap<String, String>,
    objects: BTreeMap<Key, Value>,
    changes: Vec<Change>,
    /// Remaining objects of paged lists, by continue token.
    pages: HashMap<String, (u64, Vec<Value>)>,
    asked: Vec<Asked>,
    /// The writes that succeeded.
    accepted: Vec<Asked>,
    faults: Option<Faults>,
    is_stopped: bool,
    /// Number of the last watch. Watches up to number `ended` have ended, and those up to `dead` hang.
    last_watch: u64,
    ended: u64,
    dead: u64,
}

struct Change {
    revision: u64,
    plural: String,
    namespace: String,
    kind: &'static str,
    object: Value,
}

/// The server. Clones are the same server.
#[derive(Clone)]
pub struct ApiServer {
    world: Arc<Mutex<World>>,
    changed: watch::Sender<()>,
}

impl Default for ApiServer {
    fn default() -> Self {
        Self::new()
    }
}

impl ApiServer {
    /// A server without resources.
    pub fn new() -> Self {
        Self { world: Arc::default(), changed: watch::Sender::new(()) }
    }

    /// Adds a resource. `root` is `/api/v1` or `/apis/<group>/<version>`.
    pub fn serve(&self, root: &str, plural: &str) {
        self.change(|world| world.resources.insert(plural.to_owned(), root.to_owned()));
    }

    /// Removes a resource with all its objects, as deleting a CRD does.
    pub fn remove(&self, plural: &str) {
        for (_, namespace, name) in self.keys(plural) {
            self.delete(plural, &namespace, &name);
        }
        self.change(|world| {
            world.resources.remove(plural);
            world.ended = world.last_watch;
        });
    }

    /// A client of this server.
    pub fn client(&self) -> Client {
        self.faulty_client(|_| None)
    }

    /// A client whose requests have further faults, which other clients do not see.
    pub fn faulty_client(&self, faults: impl Fn(&Asked) -> Option<Fault> + Send + Sync + 'static) -> Client {
        let (server, faults): (_, Faults) = (self.clone(), Arc::new(faults));
        Client::new(tower::service_fn(move |request| server.clone().answer(request, Arc::clone(&faults))), "default")
    }

    /// Creates or updates an object. `body`: everything but the name and namespace.
    pub fn put(&self, plural: &str, namespace: &str, name: &str, body: &Value) {
        self.change(|world| world.put(key(plural, namespace, name), body.clone()));
    }

    /// Changes an object that exists, as a user would.
    pub fn edit(&self, plural: &str, namespace: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let mut object = self.get(plural, namespace, name).expect("the object exists");
        change(&mut object);
        self.put(plural, namespace, name, &object);
    }

    /// Deletes an object, if it exists. Watches get the event.
    pub fn delete(&self, plural: &str, namespace: &str, name: &str) {
        self.change(|world| world.delete(&key(plural, namespace, name)));
    }

    /// An object as clients get it.
    pub fn get(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        self.world.lock().objects.get(&key(plural, namespace, name)).cloned()
    }

    /// The keys of all objects of a resource.
    pub fn keys(&self, plural: &str) -> Vec<Key> {
        self.world.lock().objects.keys().filter(|key| key.0 == plural).cloned().collect()
    }

    /// Injects faults: called for each request.
    pub fn fail(&self, faults: impl Fn(&Asked) -> Option<Fault> + Send + Sync + 'static) {
        self.change(|world| world.faults = Some(Arc::new(faults)));
    }

    /// Ends all faults and [`ApiServer::stop`].
    pub fn heal(&self) {
        self.change(|world| (world.faults, world.is_stopped) = (None, false));
    }

    /// Leaves requests unanswered until [`ApiServer::heal`].
    pub fn stop(&self) {
        self.change(|world| world.is_stopped = true);
    }

    /// Forgets old versions. Watches and paged lists that need them get 410.
    pub fn compact(&self) {
        self.change(|world| world.oldest = world.revision);
    }

    /// Ends all watches, as a restart of the server does.
    pub fn end_watches(&self) {
        self.change(|world| world.ended = world.last_watch);
    }

    /// Makes all open watches hang, as a dead connection does.
    pub fn cut_watches_off(&self) {
        self.change(|world| world.dead = world.last_watch);
    }

    /// All requests so far.
    pub fn asked(&self) -> Vec<Asked> {
        self.world.lock().asked.clone()
    }

    /// The writes so far that were not refused.
    pub fn accepted(&self) -> Vec<Asked> {
        self.world.lock().accepted.clone()
    }

    /// Bodies of the requests with this method whose path ends in `path`.
    pub fn requests(&self, method: &str, path: &str) -> Vec<Value> {
        let is_meant = |asked: &&Asked| asked.method == method && asked.path.ends_with(path);
        self.world.lock().asked.iter().filter(is_meant).map(|asked| asked.body.clone()).collect()
    }

    /// Number of requests with this verb whose path ends in `path`.
    pub fn count(&self, verb: Verb, path: &str) -> usize {
        self.world.lock().asked.iter().filter(|asked| asked.verb == verb && asked.path.ends_with(path)).count()
    }

    fn change<T>(&self, change: impl FnOnce(&mut World) -> T) {
        change(&mut self.world.lock());
        self.changed.send_replace(());
    }

    async fn answer(self, request: Request<Body>, of_client: Faults) -> Result<Answer, io::Error> {
        let (request, body) = request.into_parts();
        let body = body.collect_bytes().await.map_err(io::Error::other)?;
        let asked = Asked {
            at: Instant::now(),
            method: request.method.clone(),
            verb: verb(&request),
            path: request.uri.path().to_owned(),
            query: request.uri.query().unwrap_or_default().to_owned(),
            body: serde_json::from_slice(&body).unwrap_or_default(),
        };
        self.world.lock().asked.push(asked.clone());
        let mut changed = self.changed.subscribe();
        while self.world.lock().is_stopped {
            changed.changed().await.map_err(io::Error::other)?;
        }
        let faults = self.world.lock().faults.clone();
        match of_client(&asked).or_else(|| faults.and_then(|faults| faults(&asked))) {
            None => Ok(self.serve_request(&request, asked)),
            Some(Fault::Late(delay)) => {
                sleep(delay).await;
                Ok(self.serve_request(&request, asked))
            }
            Some(Fault::Refusal(code, message)) => Ok(status(code, message, &json!({}))),
            Some(Fault::Status(code)) => Ok(status(code, "on purpose", &json!({}))),
            Some(Fault::TooManyRequests(seconds)) => {
                Ok(status(429, "too many requests", &json!({"retryAfterSeconds": seconds})))
            }
            Some(Fault::Proxy(code, text)) => Ok(whole(code, text.to_owned())),
            Some(Fault::Silence) => std::future::pending().await,
            Some(Fault::HangUp) => Err(io::ErrorKind::ConnectionReset.into()),
            Some(Fault::EndsAtOnce) => Ok(whole(200, String::new())),
        }
    }

    fn serve_request(&self, request: &Parts, asked: Asked) -> Answer {
        let world = &mut *self.world.lock();
        let path = request.uri.path();
        if asked.verb == Verb::Discover {
            return world.discovery(path);
        }
        let Some(place) = world.place(path) else { return whole(404, "404 page not found".to_owned()) };
        let is_metadata = request
            .headers
            .get(ACCEPT)
            .is_some_and(|accept| accept.to_str().is_ok_and(|accept| accept.contains("as=PartialObjectMetadata")));
        let form = if is_metadata { Form::Metadata } else { Form::Whole };
        let query = query(request);
        match (asked.verb, &place.name) {
            (Verb::Write, _) => {
                let answer = world.write(&place, request, &asked.body);
                if answer.status().is_success() {
                    world.accepted.push(asked);
                    self.changed.send_replace(());
                }
                answer
            }
            (Verb::Watch, _) => {
                world.last_watch += 1;
                let end_after = query.get("timeoutSeconds").and_then(|text| text.parse().ok()).unwrap_or(1800);
                let watching = WatchStream {
                    server: self.clone(),
                    changed: self.changed.subscribe(),
                    position: query.get("resourceVersion").and_then(|text| text.parse().ok()).unwrap_or(0),
                    number: world.last_watch,
                    end_at: Instant::now() + Duration::from_secs(end_after),
                    bookmark_at: Instant::now() + BOOKMARK_EVERY,
                    place,
                    form,
                };
                streamed(watching.events())
            }
            (_, Some(name)) => match world.objects.get(&place.key(name)) {
                Some(object) => whole(200, form.of(object).to_string()),
                None => status(404, "not found", &json!({"name": name})),
            },
            (_, None) => world.list(&place, &query, form),
        }
    }
}

/// The resource or object that a path means.
struct Place {
    plural: String,
    namespace: Option<String>,
    name: Option<String>,
}

impl Place {
    fn key(&self, name: &str) -> Key {
        key(&self.plural, self.namespace.as_deref().unwrap_or_default(), name)
    }
}

#[derive(Clone, Copy)]
enum Form {
    Whole,
    Metadata,
}

impl Form {
    fn of(self, object: &Value) -> Value {
        match self {
            Self::Whole => object.clone(),
            Self::Metadata => json!({"kind": "PartialObjectMetadata", "metadata": object["metadata"]}),
        }
    }
}

impl World {
    fn place(&self, path: &str) -> Option<Place> {
        self.resources.iter().find_map(|(plural, root)| {
            let rest: Vec<&str> = path.strip_prefix(root.as_str())?.trim_start_matches('/').split('/').collect();
            let (namespace, name) = match rest.as_slice() {
                ["namespaces", namespace, found, name @ ..] if *found == *plural => (Some(*namespace), name.first()),
                [found] if *found == *plural => (None, None),
                [found, name] if *found == *plural => (None, Some(name)),
                _ => return None,
            };
            let own = |text: &str| text.to_owned();
            Some(Place { plural: plural.clone(), namespace: namespace.map(own), name: name.copied().map(own) })
        })
    }

    fn discovery(&self, path: &str) -> Answer {
        if path == "/apis" {
            let groups = self.resources.values().filter_map(|root| root.strip_prefix("/apis/"));
            let group = |version: &str| json!({"versions": [{"groupVersion": version}]});
            return whole(200, json!({"groups": groups.map(group).collect::<Vec<_>>()}).to_string());
        }
        let resources: Vec<&String> =
            self.resources.iter().filter(|(_, root)| *root == path).map(|(plural, _)| plural).collect();
        if resources.is_empty() && path != "/api/v1" {
            return whole(404, "404 page not found".to_owned());
        }
        let resource = |plural: &&String| json!({"name": plural});
        whole(200, json!({"resources": resources.iter().map(resource).collect::<Vec<_>>()}).to_string())
    }

    fn list(&mut self, place: &Place, query: &HashMap<String, String>, form: Form) -> Answer {
        let (revision, mut items) = if let Some(token) = query.get("continue") {
            match self.pages.remove(token) {
                Some((revision, items)) if revision >= self.oldest => (revision, items),
                _ => return status(410, "the provided continue parameter is too old", &json!({})),
            }
        } else {
            let of = |((plural, namespace, _), object): (&Key, &Value)| {
                let is_in = place.namespace.as_ref().is_none_or(|wanted| wanted == namespace);
                (*plural == place.plural && is_in).then(|| form.of(object))
            };
            (self.revision, self.objects.iter().filter_map(of).collect())
        };
        let limit = query.get("limit").and_then(|text| text.parse().ok()).unwrap_or(usize::MAX);
        let rest = items.split_off(items.len().min(limit));
        let mut metadata = json!({"resourceVersion": revision.to_string()});
        if !rest.is_empty() {
            let token = format!("page{}", self.asked.len());
            metadata["continue"] = json!(token);
            self.pages.insert(token, (revision, rest));
        }
        whole(200, json!({"kind": "List", "metadata": metadata, "items": items}).to_string())
    }
}

fn verb(request: &Parts) -> Verb {
    let path = request.uri.path();
    let parts = path.split('/').skip(1).count();
    let below_root = if path.starts_with("/apis") { parts.saturating_sub(3) } else { parts.saturating_sub(2) };
    let is_namespaced = path.contains("/namespaces/");
    match below_root {
        _ if request.method != Method::GET => Verb::Write,
        0 => Verb::Discover,
        _ if query(request).get("watch").is_some_and(|watch| watch == "true") => Verb::Watch,
        1 | 3 if is_namespaced || below_root == 1 => Verb::List,
        _ => Verb::Get,
    }
}

fn query(request: &Parts) -> HashMap<String, String> {
    let pairs = request.uri.query().unwrap_or_default().split('&');
    pairs.filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

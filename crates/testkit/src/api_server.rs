//! An in-memory Kubernetes API server behind a [`kube::Client`]. It uses no sockets and therefore works with paused
//! time.
//!
//! It supports discovery, paged lists, GET, watches with bookmarks, and writes with preconditions. Tests can freeze it,
//! compact its history of resource versions, and inject faults.

mod request;
mod response;
mod watch_stream;
mod world;
mod writes;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use http::header::ACCEPT;
use http::request::Parts;
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

pub use request::{Asked, Fault, Verb};
use request::{Faults, query, verb};
use response::{Answer, status, streamed, whole};
use watch_stream::{BOOKMARK_EVERY, WatchStream};
pub use world::Key;
use world::{Form, World, key};

/// A handle to the fake API server. Clones share the same state.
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

    /// Starts to serve a resource type, such as `pods`. `root` is its URL prefix: `/api/v1` or
    /// `/apis/<group>/<version>`.
    pub fn serve(&self, root: &str, plural: &str) {
        self.change(|world| world.resources.insert(plural.to_owned(), root.to_owned()));
    }

    /// Removes a resource type with all its objects, as deleting a CRD does. This also ends all open watches.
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

    /// A client with faults of its own, which other clients do not see. `faults` is called for each request, and takes
    /// precedence over [`ApiServer::fail`].
    pub fn faulty_client(&self, faults: impl Fn(&Asked) -> Option<Fault> + Send + Sync + 'static) -> Client {
        let (server, faults): (_, Faults) = (self.clone(), Arc::new(faults));
        Client::new(tower::service_fn(move |request| server.clone().answer(request, Arc::clone(&faults))), "default")
    }

    /// Creates or replaces an object. `body` is the object; its name and namespace are filled in from the arguments.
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

    /// The stored object, with its UID and resource version, or `None` if it does not exist.
    pub fn get(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        self.world.lock().objects.get(&key(plural, namespace, name)).cloned()
    }

    /// The keys of all objects of a resource.
    pub fn keys(&self, plural: &str) -> Vec<Key> {
        self.world.lock().objects.keys().filter(|key| key.0 == plural).cloned().collect()
    }

    /// Injects faults for all clients. `faults` is called for each request, and returns `None` to serve it normally.
    pub fn fail(&self, faults: impl Fn(&Asked) -> Option<Fault> + Send + Sync + 'static) {
        self.change(|world| world.faults = Some(Arc::new(faults)));
    }

    /// Removes the faults of [`ApiServer::fail`], and resumes the server after [`ApiServer::stop`].
    pub fn heal(&self) {
        self.change(|world| (world.faults, world.is_stopped) = (None, false));
    }

    /// Freezes the server: requests and watches hang until [`ApiServer::heal`] is called.
    pub fn stop(&self) {
        self.change(|world| world.is_stopped = true);
    }

    /// Compacts the history up to the current resource version. Watches and paged lists that need an older one get 410
    /// Gone.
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

    /// All write requests that have succeeded so far.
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
                    world: Arc::clone(&self.world),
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

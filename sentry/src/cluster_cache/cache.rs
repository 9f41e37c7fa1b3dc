//! An in-memory cache of the Kubernetes objects of one kind, which an informer keeps up to date. Only the part of each
//! object that sentry needs is stored.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use informer::{Collection, Event, Informer, Key, Object, WatchHealth};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::ApiResource;
use parking_lot::RwLock;
use runtime::CancellationToken;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::Instant;

/// The cache counts as stale if the API server has not confirmed for this long that it is current. A watch without
/// events gets such a confirmation once a minute.
const CURRENT_FOR: Duration = Duration::from_secs(150);

/// Namespace and name of an object.
type Name = (Box<str>, Box<str>);

#[derive(Debug)]
pub(super) struct Cache<T> {
    objects: RwLock<HashMap<Name, T>>,
    health: watch::Receiver<WatchHealth>,
}

fn name(Key { namespace, name }: Key) -> Name {
    (namespace.into(), name.into())
}

impl<T: Clone + Send + Sync> Cache<T> {
    /// Returns an empty cache, and the watch that fills it.
    pub(super) fn new(client: &Client, collection: &Collection) -> (Arc<Self>, Informer) {
        let informer = Informer::new(client.clone(), collection.clone());
        let health = informer.health();
        (Arc::new(Self { objects: RwLock::default(), health }), informer)
    }

    /// Runs the informer until `stop`. `keep` maps each object to the value that is cached, or to `None` to leave it
    /// out.
    pub(super) async fn run(
        &self,
        informer: Informer,
        keep: impl Fn(&Object<'_>) -> Option<T> + Send,
        stop: CancellationToken,
    ) {
        let map = move |object: &Object<'_>| Some((object.key.clone(), keep(object)?));
        informer.run(map, |event| self.take(event), stop).await;
    }

    /// Applies an event of the informer to the cache.
    fn take(&self, event: Event<(Key, T)>) {
        match event {
            Event::Apply((key, object)) => {
                self.objects.write().insert(name(key), object);
            }
            Event::Delete(key) => {
                self.objects.write().remove(&name(key));
            }
            Event::Reset(objects) => {
                let objects = objects.into_iter().map(|(key, object)| (name(key), object)).collect();
                *self.objects.write() = objects;
            }
            Event::Absent => self.objects.write().clear(),
        }
    }

    /// Looks up an object. `None` if it is not in the cache, or if the cache is stale.
    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<T> {
        let is_current = self.age().is_some_and(|age| age < CURRENT_FOR);
        is_current.then(|| self.objects.read().get(&(namespace.into(), name.into())).cloned()).flatten()
    }

    /// Calls `read` with an iterator over all objects, even if the cache is stale. `None` before the first list.
    pub(super) fn all<R>(&self, read: impl FnOnce(&mut dyn Iterator<Item = (&Name, &T)>) -> R) -> Option<R> {
        self.health.borrow().is_synced.then(|| read(&mut self.objects.read().iter()))
    }

    /// Time since the API server last confirmed the cache. `None` before the first list.
    pub(super) fn age(&self) -> Option<Duration> {
        let health = self.health.borrow();
        health.is_synced.then(|| health.stale_for(Instant::now()))
    }

    /// Whether the cache has been filled once, or cannot be because of missing permissions.
    pub(super) fn is_ready(&self) -> bool {
        is_ready(&self.health.borrow())
    }

    /// Waits until [`Cache::is_ready`].
    pub(super) async fn ready(&self) {
        // The informer owns the sender. If it has ended, the cache never becomes ready, so wait forever and leave it to
        // the caller's deadline.
        if self.health.clone().wait_for(is_ready).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

fn is_ready(health: &WatchHealth) -> bool {
    health.is_synced || health.is_forbidden
}

pub(super) fn all_pods() -> Collection {
    Collection::new(&ApiResource::erase::<Pod>(&()))
}

/// Deserializes an object's JSON as `T`; `None` if that fails.
pub(super) fn read<T: DeserializeOwned>(object: &Object<'_>) -> Option<T> {
    serde_json::from_str(object.json().get()).ok()
}

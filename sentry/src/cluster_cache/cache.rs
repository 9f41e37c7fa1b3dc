//! A cache of the objects of one kind.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use informer::{Collection, Event, Health, Informer, Key, Object};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::ApiResource;
use parking_lot::RwLock;
use runtime::CancellationToken;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::Instant;

/// The cache is outdated after this time without confirmation. A watch without events is confirmed once a minute.
const CURRENT_FOR: Duration = Duration::from_secs(150);

type Name = (Box<str>, Box<str>);

#[derive(Debug)]
pub(super) struct Cache<T> {
    objects: RwLock<HashMap<Name, T>>,
    health: watch::Receiver<Health>,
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

    /// Stores the result of `keep` for each object, until `stop`.
    pub(super) async fn run(
        &self,
        informer: Informer,
        keep: impl Fn(&Object<'_>) -> Option<T> + Send,
        stop: CancellationToken,
    ) {
        let map = move |object: &Object<'_>| Some((object.key.clone(), keep(object)?));
        informer.run(map, |event| self.take(event), stop).await;
    }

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

    /// `None` if the object does not exist or the cache is outdated.
    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<T> {
        let is_current = self.age().is_some_and(|age| age < CURRENT_FOR);
        is_current.then(|| self.objects.read().get(&(namespace.into(), name.into())).cloned()).flatten()
    }

    /// All objects, even if the cache is outdated. `None` before the first list.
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
        // The watch holds the sender. If it has ended the cache never becomes ready, and the caller has a deadline.
        if self.health.clone().wait_for(is_ready).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

fn is_ready(health: &Health) -> bool {
    health.is_synced || health.is_forbidden
}

pub(super) fn all_pods() -> Collection {
    Collection::new(&ApiResource::erase::<Pod>(&()))
}

/// `None` if the object cannot be parsed.
pub(super) fn read<T: DeserializeOwned>(object: &Object<'_>) -> Option<T> {
    serde_json::from_str(object.json().get()).ok()
}

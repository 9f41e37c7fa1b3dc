//! Avoids repeated reads of named objects: the last answer is reused until a watch reports a change.

use std::sync::Arc;

use kube::Client;
use kube::api::ApiResource;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::collection::Collection;
use crate::health::WatchHealth;
use crate::informer::Informer;

/// Caches the answer to a read of some objects while watches show that they are unchanged.
///
/// A watch needs the RBAC permissions `list` and `watch` for its object's name. While a watch is not open, because
/// these permissions are missing or the API server is unavailable, every read goes to the API server. So a caller that
/// reads regularly causes regular requests only then.
pub struct ReadCache<T> {
    cached: Arc<Mutex<Cached<T>>>,
    healths: Vec<watch::Receiver<WatchHealth>>,
    _informers: JoinSet<()>,
}

struct Cached<T> {
    answer: Option<T>,
    /// How often the answer was invalidated. A read during which this number rises may be outdated, and is not kept.
    invalidations: u64,
}

impl<T> Cached<T> {
    fn invalidate(&mut self) {
        self.answer = None;
        self.invalidations += 1;
    }
}

impl<T> std::fmt::Debug for ReadCache<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadCache").finish_non_exhaustive()
    }
}

impl<T: Clone + Send + 'static> ReadCache<T> {
    /// Watches the object `name` of each of these `resources` until this value is dropped. `namespace` is `None` for
    /// cluster-scoped objects.
    pub fn start(client: &Client, resources: &[ApiResource], namespace: Option<&str>, name: &str) -> Self {
        let cached = Arc::new(Mutex::new(Cached { answer: None, invalidations: 0 }));
        let (mut healths, mut informers) = (Vec::new(), JoinSet::new());
        for resource in resources {
            let named = Collection::new(resource).in_namespace(namespace).with_fields(&format!("metadata.name={name}"));
            let (informer, changed) = (Informer::new(client.clone(), named.metadata_only()).optional(), cached.clone());
            healths.push(informer.health());
            informers.spawn(informer.run(|_| Some(()), move |_| changed.lock().invalidate(), CancellationToken::new()));
        }
        Self { cached, healths, _informers: informers }
    }

    /// Returns the last answer if all watches are open and no object has changed since, and otherwise the result of
    /// `read`. Errors are not cached.
    pub async fn get<E>(&self, read: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let is_watched = self.healths.iter().all(|health| health.borrow().has_open_watch);
        let before = {
            let cached = self.cached.lock();
            if let Some(answer) = cached.answer.as_ref().filter(|_| is_watched) {
                return Ok(answer.clone());
            }
            cached.invalidations
        };
        let answer = read.await?;
        let mut cached = self.cached.lock();
        if cached.invalidations == before {
            cached.answer = Some(answer.clone());
        }
        Ok(answer)
    }

    /// Makes the next read go to the API server. Call it after an attempt to write an object, because the watch reports
    /// the change only a moment later.
    pub fn invalidate(&self) {
        self.cached.lock().invalidate();
    }
}

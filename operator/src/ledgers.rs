//! Shares the ledgers of all namespaces with the other replicas, through one ConfigMap with a key for each namespace.
//! A *ledger* records the last change of each resource, and for a Component whether a canary has survived it.
//!
//! The chart creates the ConfigMap. Without it, as with upstream's chart, each replica knows only what it has seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use identity::Namespace;
use informer::{Collection, Event, Informer, Object};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{ApiResource, Patch, PatchParams};
use kube::{Api, Client};
use parking_lot::Mutex;
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use serde_json::json;
use tokio::time::sleep;

use crate::core::distribution::ledger;
use crate::eviction::cluster::{ApiError, call, if_allowed};
use crate::resource_store::ResourceStore;

const CONFIG_MAP: &str = "dapr-operator-ledger";
/// A key and its value, the format's version. Every write sets it, so it shows that an operator has saved the ledgers.
/// No namespace can have this name.
const FORMAT: (&str, &str) = ("ledger.format", "1");
/// Attempts at the first read, [`PAUSE`] apart, before the operator starts without the ledgers.
const ATTEMPTS: usize = 8;
/// Shortest time between two writes.
const PAUSE: Duration = Duration::from_millis(250);
/// The time between writes grows by `PAUSE` for each this many bytes, because each write stores the whole ConfigMap.
const BYTES_PER_PAUSE: usize = 32 << 10;
/// Delay after a failed write.
const RETRY: Duration = Duration::from_secs(5);
/// Time between two reads of a ConfigMap that was missing or unreadable at the start.
const SEARCH_EVERY: Duration = Duration::from_mins(1);

/// The ConfigMap as it was last seen.
#[derive(Clone, Default)]
struct Saved {
    version: Option<String>,
    texts: BTreeMap<String, String>,
}

pub struct Ledgers {
    client: Client,
    namespace: Namespace,
    store: Arc<ResourceStore>,
    saved: Mutex<Saved>,
    log: LogLimiter<String>,
}

impl Ledgers {
    /// Reads the ledgers into the store, which must still be empty. `namespace` is the operator's own.
    pub async fn load(client: Client, namespace: Namespace, store: Arc<ResourceStore>) -> Self {
        let ledgers = Self { client, namespace, store, saved: Mutex::default(), log: LogLimiter::strict() };
        match ledgers.read_first().await {
            Ok(found) => {
                if found.data.as_ref().is_some_and(|data| data.contains_key(FORMAT.0)) {
                    ledgers.store.continue_ledgers();
                }
                ledgers.merge(found);
            }
            Err(error) => tracing::warn!(
                %error,
                name = CONFIG_MAP,
                "ConfigMap cannot be read: a sidecar that changes replicas may miss a deletion, or get a change that is held"
            ),
        }
        ledgers
    }

    async fn read_first(&self) -> Result<ConfigMap, BoxError> {
        let mut read = self.read().await;
        for _attempt in 1..ATTEMPTS {
            if read.is_err() {
                sleep(PAUSE).await;
                read = self.read().await;
            }
        }
        Ok(read?.ok_or("it does not exist, or the operator lacks the permission to get it")?)
    }

    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let work = async {
            while self.saved.lock().version.is_none() {
                sleep(SEARCH_EVERY).await;
                self.read().await.into_iter().flatten().for_each(|found| self.merge(found));
            }
            tokio::join!(self.watch(stop.clone()), self.keep_saved());
        };
        stop.run_until_cancelled(Box::pin(work)).await;
        Ok(())
    }

    fn api(&self) -> Api<ConfigMap> {
        Api::namespaced(self.client.clone(), self.namespace.as_str())
    }

    /// `None` if the ConfigMap does not exist or may not be read.
    async fn read(&self) -> Result<Option<ConfigMap>, ApiError> {
        if_allowed(call(self.api().get_opt(CONFIG_MAP)).await).map(Option::flatten)
    }

    async fn watch(&self, stop: CancellationToken) {
        let all = Collection::new(&ApiResource::erase::<ConfigMap>(&())).in_namespace(Some(self.namespace.as_str()));
        let informer = Informer::new(self.client.clone(), all.with_fields(&format!("metadata.name={CONFIG_MAP}")));
        let on_event = |event| match event {
            Event::Apply(found) => self.merge(found),
            Event::Reset(found) => found.into_iter().for_each(|found| self.merge(found)),
            Event::Delete(_) | Event::Absent => {}
        };
        informer.run(|object: &Object<'_>| serde_json::from_str(object.json().get()).ok(), on_event, stop).await;
    }

    /// Merges each ledger that has changed in the ConfigMap into the store's ledger of that namespace.
    fn merge(&self, found: ConfigMap) {
        let new = Saved { version: found.metadata.resource_version, texts: found.data.unwrap_or_default() };
        let mut saved = self.saved.lock();
        for key in saved.texts.keys().chain(new.texts.keys()).collect::<BTreeSet<_>>() {
            let text = new.texts.get(key);
            if let Some(namespace) = Namespace::parse(key).ok().filter(|_| text != saved.texts.get(key)) {
                self.store.change(&namespace, |index, now| index.merge_ledger(text.map_or("", String::as_str), now));
            }
        }
        *saved = new;
    }

    async fn keep_saved(&self) {
        // A replica that finds the key `FORMAT` at its start treats a Component without a record as new. So the first
        // write waits until the existing objects are listed, and thereby recorded.
        self.store.wait_for_cache_sync().await;
        self.store.unsaved.add(&self.namespace);
        loop {
            let unsaved = self.store.unsaved.take().await;
            match self.save(&unsaved).await {
                Ok(size) => sleep(PAUSE * u32::try_from(size / BYTES_PER_PAUSE + 1).unwrap_or(1)).await,
                Err(error) => {
                    // After a conflict, the watch brings what the other replica has written.
                    let is_conflict = matches!(&error, ApiError::Call(kube::Error::Api(status)) if status.code == 409);
                    if let Some(left_out) = (!is_conflict).then(|| self.log.next(String::new())).flatten() {
                        tracing::warn!(%error, name = CONFIG_MAP, left_out, "ConfigMap cannot be written, retrying");
                    }
                    for namespace in &unsaved {
                        self.store.unsaved.add(namespace);
                    }
                    sleep(if is_conflict { PAUSE } else { RETRY }).await;
                }
            }
        }
    }

    /// Writes the ledgers of these namespaces, and returns the bytes of all ledgers. Fails with a conflict if the
    /// ConfigMap has changed since it was last seen.
    async fn save(&self, namespaces: &BTreeSet<Namespace>) -> Result<usize, ApiError> {
        let saved = self.saved.lock().clone();
        let mut texts = saved.texts.clone();
        texts.extend(namespaces.iter().map(|namespace| (namespace.to_string(), self.store.save_ledger(namespace))));
        for namespace in ledger::fit(&mut texts) {
            if let Some(left_out) = self.log.next(namespace.clone()) {
                tracing::warn!(namespace, left_out, "namespace has too many resources for the operator's ledger");
            }
        }
        texts.insert(FORMAT.0.to_owned(), FORMAT.1.to_owned());
        let texts_or_null = texts.iter().map(|(key, text)| (key, Some(text).filter(|text| !text.is_empty())));
        let changed: BTreeMap<_, _> = texts_or_null.filter(|(key, text)| *text != saved.texts.get(*key)).collect();
        if !changed.is_empty() {
            let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": saved.version }, "data": changed }));
            call(self.api().patch_metadata(CONFIG_MAP, &PatchParams::default(), &patch)).await?;
        }
        Ok(texts.values().map(String::len).sum())
    }
}

//! Deletes the jobs of deleted Kubernetes namespaces. [`Orphans`] decides when.
//!
//! A namespace counts as missing only if both the watch and a direct `GET` fail to find it, because the jobs of a new
//! namespace may arrive before its watch event.

use std::sync::Arc;
use std::time::Duration;

use informer::{Collection, Event, Informer, Object, is_missing};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::ApiResource;
use kube::{Api, Client};
use parking_lot::Mutex;
use runtime::health::Target;
use runtime::{BoxError, CancellationToken};
use tokio::sync::Notify;

use crate::core::{Fate, Jobs, Orphans, Selection};
use crate::grpc::status::Refusal;
use crate::job_store::JobStore;
use crate::replica::clock;

/// Interval of clean-ups in the absence of watch events. They are needed because another replica may have been the
/// leader at the last event.
const CLEAN_INTERVAL: Duration = Duration::from_secs(10);

/// Watches the namespaces on every replica, but deletes jobs only while this replica leads.
pub struct NamespacesTask {
    client: Client,
    jobs: JobStore,
}

impl NamespacesTask {
    /// Creates the task. `client` should not retry by itself, because the watch and the clean-up do their own retries.
    pub fn new(client: Client, jobs: JobStore) -> Self {
        Self { client, jobs }
    }

    /// Runs until `stop` is cancelled. `up` becomes ready after the first attempt to list the namespaces, even a failed
    /// one, because nothing else depends on that list.
    pub async fn run(self, up: Target, stop: CancellationToken) -> Result<(), BoxError> {
        let (orphans, changed) = (Mutex::new(Orphans::default()), Notify::new());
        let collection = Collection::new(&ApiResource::erase::<Namespace>(&())).metadata_only();
        let name = |object: &Object<'_>| Some(object.key.name.clone());
        let update = |event| {
            let (mut orphans, now) = (orphans.lock(), clock::read().uptime);
            match event {
                Event::Apply(name) => orphans.created(name),
                Event::Delete(key) => orphans.deleted(key.name, now),
                Event::Reset(names) => orphans.listed(names.into_iter().collect(), now),
                Event::Absent => *orphans = Orphans::default(),
            }
            changed.notify_one();
        };
        let informer = Informer::new(self.client.clone(), collection);
        let mut health = informer.health();
        let clean = async {
            drop(health.wait_for(|health| health.is_synced || health.last_error.is_some()).await);
            up.ready();
            while !stop.is_cancelled() {
                self.clean(&orphans).await;
                // The next clean-up is due after a change or a timeout.
                drop(tokio::time::timeout(CLEAN_INTERVAL, changed.notified()).await);
            }
        };
        tokio::select! {
            biased;
            () = informer.run(name, update, stop.clone()) => Ok(()),
            () = clean => Ok(()),
        }
    }

    async fn clean(&self, orphans: &Mutex<Orphans>) {
        let Ok(used) = self.jobs.read(Jobs::namespaces) else { return };
        orphans.lock().retain(|name| used.iter().any(|namespace| **namespace == *name));
        for namespace in used.iter().filter(|namespace| orphans.lock().is_missing(namespace)) {
            let fate = match Api::<Namespace>::all(self.client.clone()).get(namespace).await {
                Ok(_) => continue,
                Err(kube::Error::Api(status)) if is_missing(&status, namespace) => {
                    // If the answer is unknown, assume that a sidecar is connected: a new leader may not know all
                    // streams yet.
                    if self.jobs.is_served(Arc::clone(namespace)).await != Some(false) {
                        orphans.lock().served(namespace, clock::read().uptime);
                    }
                    orphans.lock().judge(namespace, clock::read().uptime)
                }
                Err(error) => {
                    tracing::debug!(%error, %namespace, "namespace cannot be read, keeping its jobs");
                    continue;
                }
            };
            match fate {
                Fate::Kept => {}
                Fate::Found => {
                    tracing::warn!(%namespace, "namespace does not exist: its jobs are deleted in seven days");
                }
                Fate::Deleted => match self.delete(namespace).await {
                    Ok(()) => tracing::info!(%namespace, "jobs deleted with their namespace"),
                    Err(error) => {
                        tracing::warn!(%error, %namespace, "jobs of a deleted namespace cannot be deleted yet");
                    }
                },
            }
        }
    }

    async fn delete(&self, namespace: &Arc<str>) -> Result<(), Refusal> {
        for selection in Selection::namespace(namespace) {
            self.jobs.delete(&selection, drop).await?;
        }
        Ok(())
    }
}

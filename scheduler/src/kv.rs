//! Emulates the part of etcd's API that the `dapr` CLI uses to list, delete, export and import jobs
//! (`docs/compatibility/scheduler.md#the-etcd-api`).
//!
//! Clients see upstream's records under two key prefixes, called folders: `dapr/jobs/` and `dapr/counters/`. A counter
//! holds a job's finished ticks and failed attempts. Here it is stored as a part of its job, so it appears after the
//! job's first result, and is deleted with the job. Reads also find a key in `dapr/leadership/` for each running
//! replica.

mod key_range;
mod listing;
mod proxy;
mod refusal;
mod service;
mod span;
pub mod stored;

use std::sync::Arc;

use jiff::Timestamp;

pub use proxy::{KvProxy, leader_server};
pub use refusal::EtcdError;
pub use service::KvService;

use crate::core::{Job, JobRecord, JobView, RequestId, Selection};
use crate::grpc::status;
use crate::job_store::JobStore;
use crate::storage::replicated_state::ApplyResult;

/// The operations on the jobs that the etcd API needs.
pub trait JobTable: Send + Sync + 'static {
    /// Returns a handle on which retries of `request` take effect only once; see [`JobStore::once`].
    #[must_use]
    fn once(&self, request: Option<RequestId>) -> Self;

    fn job(&self, key: &str) -> impl Future<Output = Result<Option<Arc<Job>>, status::Refusal>> + Send;

    /// Selected jobs, in the order of their keys.
    fn jobs(&self, selection: &Selection) -> impl Future<Output = Result<Vec<Arc<Job>>, status::Refusal>> + Send;

    /// Calls `look` with a snapshot of the jobs, and with the maximum size of a list in bytes.
    fn search<T: Send + 'static>(
        &self,
        look: impl FnOnce(&JobView, usize) -> Result<T, status::Refusal> + Send + 'static,
    ) -> impl Future<Output = Result<T, status::Refusal>> + Send;

    fn now(&self) -> Timestamp;

    /// Ids of the replicas that run.
    fn replicas(&self) -> Result<Vec<String>, status::Refusal>;

    /// Deletes the selected jobs, and calls `deleted` with each one.
    fn delete(
        &self,
        selection: &Selection,
        deleted: impl FnMut(Arc<Job>) + Send,
    ) -> impl Future<Output = Result<(), status::Refusal>> + Send;

    /// Writes the records in one log entry, and returns the result of each.
    fn write(&self, records: Vec<JobRecord>) -> impl Future<Output = Result<Vec<ApplyResult>, status::Refusal>> + Send;
}

impl JobTable for JobStore {
    fn once(&self, request: Option<RequestId>) -> Self {
        self.once(request)
    }

    async fn job(&self, key: &str) -> Result<Option<Arc<Job>>, status::Refusal> {
        self.get(key).await
    }

    async fn jobs(&self, selection: &Selection) -> Result<Vec<Arc<Job>>, status::Refusal> {
        self.list(selection.clone(), |job| job).await
    }

    async fn search<T: Send + 'static>(
        &self,
        look: impl FnOnce(&JobView, usize) -> Result<T, status::Refusal> + Send + 'static,
    ) -> Result<T, status::Refusal> {
        let max = self.limits().in_memory;
        self.search(move |jobs| look(jobs, max)).await
    }

    fn now(&self) -> Timestamp {
        self.now()
    }

    fn replicas(&self) -> Result<Vec<String>, status::Refusal> {
        self.live_replicas()
    }

    async fn delete(&self, selection: &Selection, deleted: impl FnMut(Arc<Job>) + Send) -> Result<(), status::Refusal> {
        self.delete(selection, deleted).await
    }

    async fn write(&self, records: Vec<JobRecord>) -> Result<Vec<ApplyResult>, status::Refusal> {
        if !records.iter().all(|record| matches!(record, JobRecord::Delete(_))) {
            self.importing().await;
        }
        self.write(records).await
    }
}

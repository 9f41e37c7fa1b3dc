//! The part of etcd's API that the `dapr` CLI uses to list, delete, export and import jobs
//! (`docs/compatibility/scheduler.md#the-etcd-api`).
//!
//! Clients see upstream's records in two folders, `dapr/jobs/` and `dapr/counters/`. Here a counter is a part of its
//! job. It appears after the first result of the job, and is deleted with it. Reads also find a key in
//! `dapr/leadership/` for each replica that runs.

mod key_range;
mod proxy;
mod refusal;
mod service;
mod span;
pub mod stored;

use std::sync::Arc;

pub use proxy::{KvProxy, leader_server};
pub use refusal::Refusal;
pub use service::KvService;

use crate::core::{Job, Record, Selection};
use crate::job_store::JobStore;
use crate::replicated_state::ApplyResult;
use crate::status;

/// Access to the jobs.
pub trait JobTable: Send + Sync + 'static {
    fn job(&self, key: &str) -> impl Future<Output = Result<Option<Arc<Job>>, status::Refusal>> + Send;

    /// Selected jobs, in the order of their keys.
    fn jobs(&self, selection: &Selection) -> impl Future<Output = Result<Vec<Arc<Job>>, status::Refusal>> + Send;

    /// Ids of the replicas that run.
    fn replicas(&self) -> Result<Vec<String>, status::Refusal>;

    /// Deletes selected jobs, and shows each to `deleted`.
    fn delete(
        &self,
        selection: &Selection,
        deleted: impl FnMut(Arc<Job>) + Send,
    ) -> impl Future<Output = Result<(), status::Refusal>> + Send;

    /// Writes all records or none, and returns the result of each.
    fn write(&self, records: Vec<Record>) -> impl Future<Output = Result<Vec<ApplyResult>, status::Refusal>> + Send;
}

impl JobTable for JobStore {
    async fn job(&self, key: &str) -> Result<Option<Arc<Job>>, status::Refusal> {
        self.get(key).await
    }

    async fn jobs(&self, selection: &Selection) -> Result<Vec<Arc<Job>>, status::Refusal> {
        self.list(selection.clone(), |job| job).await
    }

    fn replicas(&self) -> Result<Vec<String>, status::Refusal> {
        self.live_replicas()
    }

    async fn delete(&self, selection: &Selection, deleted: impl FnMut(Arc<Job>) + Send) -> Result<(), status::Refusal> {
        self.delete(selection, deleted).await
    }

    async fn write(&self, records: Vec<Record>) -> Result<Vec<ApplyResult>, status::Refusal> {
        if !records.iter().all(|record| matches!(record, Record::Delete(_))) {
            self.importing().await;
        }
        self.write(records).await
    }
}

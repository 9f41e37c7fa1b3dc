//! Restores the jobs of a backup on the leader. They are written in batches, so that other requests are served in
//! between.

use std::io::Read;

use job_backup::FileError;
use proto::jobs::v1::Restored;
use tokio::task::spawn_blocking;
use tonic::{Code, Status};

use super::file::Reader;
use crate::core::{Existing, Job, JobRecord, NoRoom, PART};
use crate::grpc::status::Refusal;
use crate::job_store::JobStore;
use crate::storage::limits::Limits;

/// Size in bytes at which a batch is closed, because all other writes wait while its log entry is replicated.
const BATCH_SIZE: usize = PART / 2;

/// Why a restore has stopped.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Stores the jobs from the backup `input`, skipping those whose keys exist. An error says how many jobs were stored
/// before it.
pub async fn restore(jobs: &JobStore, input: impl Read + Send + 'static) -> Result<Restored, Status> {
    let mut restored = Restored::default();
    let outcome = store_all(jobs, input, &mut restored).await;
    let Restored { stored, existing } = restored;
    let Err(failure) = outcome else {
        tracing::info!(stored, existing, "backup restored");
        return Ok(restored);
    };
    tracing::warn!(error = %failure, stored, existing, "backup cannot be restored completely");
    let (code, advice) = match &failure {
        Failure::File(FileError::Io(_)) => (Code::Aborted, "Restore again"),
        Failure::File(_) => (Code::InvalidArgument, "Restore from an intact file"),
        Failure::Refused(refusal) => (Status::from(refusal.clone()).code(), advice(refusal)),
    };
    Err(Status::new(code, format!("{failure}. Jobs stored until then: {stored}, existing: {existing}. {advice}")))
}

fn advice(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::NoRoom(NoRoom::InStore) => {
            "Enlarge the volumes or raise dapr_scheduler.etcdSpaceQuota (--etcd-space-quota), and restore again"
        }
        Refusal::NoRoom(NoRoom::OfEach(_)) => {
            "Raise dapr_scheduler.appSpaceQuota (--app-space-quota), and restore again"
        }
        Refusal::NoRoom(NoRoom::OfNamespace(_)) => {
            "Raise dapr_scheduler.namespaceSpaceQuota (--namespace-space-quota), and restore again"
        }
        Refusal::NoRoom(NoRoom::OnVolume) => "Enlarge the volumes, and restore again",
        Refusal::TooLarge { .. } | Refusal::LongEntry { .. } => "Then restore again",
        _ => "Restore again",
    }
}

async fn store_all(jobs: &JobStore, input: impl Read + Send + 'static, count: &mut Restored) -> Result<(), Failure> {
    let mut next = Some(spawn_blocking(move || Reader::begin(input)).await.map_err(|_| Refusal::Closing)??);
    while let Some(reader) = next {
        let limits = jobs.limits().clone();
        let Batch { records, rest } =
            spawn_blocking(move || read_batch(reader, &limits)).await.map_err(|_| Refusal::Closing)??;
        if !records.is_empty() {
            for result in jobs.write(records).await? {
                count.stored += u64::from(result.is_ok());
                count.existing += u64::from(result.is_err());
            }
        }
        next = rest;
    }
    Ok(())
}

struct Batch<R> {
    records: Vec<JobRecord>,
    /// The reader for the remaining jobs; `None` at the end of the backup.
    rest: Option<Reader<R>>,
}

fn read_batch<R: Read>(mut reader: Reader<R>, limits: &Limits) -> Result<Batch<R>, Failure> {
    let (mut records, mut size) = (Vec::new(), 0);
    while size < BATCH_SIZE {
        let Some((job, content_size)) = reader.next_job()? else { return Ok(Batch { records, rest: None }) };
        limits.check_job(content_size)?;
        let Job { spec, progress, .. } = reader.with_content(job)?;
        size += spec.size();
        records.push(JobRecord::Put { spec, progress: Some(progress), existing: Existing::Keep, request: None });
    }
    Ok(Batch { records, rest: Some(reader) })
}

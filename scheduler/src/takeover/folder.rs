//! The data folder of upstream's scheduler on this replica, and the service through which the leader reads it.

use std::path::{Path, PathBuf};

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use proto::jobs::v1::from_upstream::Part;
use proto::jobs::v1::upstream_server::{Upstream, UpstreamServer};
use proto::jobs::v1::{FromUpstream, LogEnd, ReadUpstream, UnusableJob};
use tonic::{Request, Response, Status};

use super::UpstreamJobs;
use super::error::Error;
use crate::core::{JobRecord, MAX_INLINE, UploadId};
use crate::storage::codec;

/// Maximum bytes of a log entry that combines several records. A larger record gets an entry of its own.
const ENTRY_SIZE: usize = 256 << 10;

/// The contents of a folder as a stream: first the term and index at which its etcd log ends, then its jobs. The stream
/// is empty if upstream left no folder.
pub type Parts = BoxStream<'static, Result<FromUpstream, Status>>;

/// A folder in which upstream's scheduler may have left jobs.
#[derive(Clone, Debug)]
pub struct UpstreamFolder {
    path: PathBuf,
    max: usize,
}

impl UpstreamFolder {
    /// `max` is the size limit of all jobs together.
    pub fn new(path: &Path, max: usize) -> Self {
        Self { path: path.to_owned(), max }
    }

    /// The service through which the leader reads the folder.
    pub fn server(self) -> UpstreamServer<Self> {
        UpstreamServer::new(self).max_encoding_message_size(usize::MAX)
    }

    /// Reads the folder, and returns its contents.
    pub async fn open(&self) -> Result<Parts, Status> {
        let Self { path, max } = self.clone();
        let reading = tokio::task::spawn_blocking(move || find(&path, max));
        let found = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        let found = found.map_err(|error| Status::unavailable(runtime::error_chain(&error)))?;
        Ok(stream::iter(found.into_iter().flat_map(parts)).map(Ok).boxed())
    }
}

#[tonic::async_trait]
impl Upstream for UpstreamFolder {
    async fn read(&self, _: Request<ReadUpstream>) -> Result<Response<Parts>, Status> {
        Ok(Response::new(self.open().await?))
    }
}

/// Reads the jobs in `folder`, and fails if they exceed `max` bytes. Returns `None` if there is no etcd log, because
/// upstream's scheduler never ran here. etcd creates its database before its log, so a log without a database is an
/// error.
pub(super) fn find(folder: &Path, max: usize) -> Result<Option<UpstreamJobs>, Error> {
    if !folder.join(super::WAL).try_exists()? {
        return Ok(None);
    }
    let jobs = super::read(folder)?;
    let size = jobs.size();
    if size > max { Err(Error::NoRoom { size, max }) } else { Ok(Some(jobs)) }
}

/// Fails if the folder has more than `max` bytes of jobs. Call it before this replica joins the cluster: Kubernetes
/// replaces the pods one by one, so the rollout then stops, and upstream's remaining replicas keep running.
///
/// Other errors are ignored, because they may concern only this replica. They are left to the
/// [`TakeoverTask`](super::TakeoverTask).
pub fn check_size(folder: &Path, max: usize) -> Result<(), Error> {
    match find(folder, max) {
        Err(error @ Error::NoRoom { .. }) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn parts(jobs: UpstreamJobs) -> impl Iterator<Item = FromUpstream> {
    let UpstreamJobs { records, unusable, term, index } = jobs;
    let in_parts = |mut record: JobRecord| {
        let is_large = record.spec().is_some_and(|spec| spec.content.len() > MAX_INLINE);
        let parts = is_large.then(|| record.take_parts(UploadId(rand::random())));
        parts.into_iter().flatten().chain([record])
    };
    let end = Part::End(LogEnd { term, index, jobs: records.len() as u64 });
    let unusable = unusable.into_iter();
    let unusable = unusable.map(|(key, reason)| Part::Unusable(UnusableJob { key, reason: reason.to_string() }));
    let mut records = records.into_iter().flat_map(in_parts).map(|record| codec::write_record(&record)).peekable();
    let entries = std::iter::from_fn(move || {
        let mut entry = records.next()?;
        while let Some(next) = records.next_if(|next| entry.len() + next.len() <= ENTRY_SIZE) {
            entry.extend(next);
        }
        Some(Part::Records(entry))
    });
    [end].into_iter().chain(unusable).chain(entries).map(|part| FromUpstream { part: Some(part) })
}

#[cfg(test)]
mod tests {
    use raft::Durable as _;

    use super::*;
    use crate::core::{Existing, sample};
    use crate::hub::MAX_WRITE;
    use crate::storage::replicated_state::ReplicatedState;

    #[test]
    fn a_large_job_is_taken_over_in_parts() {
        let jobs =
            UpstreamJobs { records: vec![sample::put(5 << 20, Existing::Keep)], unusable: vec![], term: 1, index: 1 };
        let mut state = ReplicatedState::default();
        for FromUpstream { part } in parts(jobs) {
            if let Some(Part::Records(entry)) = part {
                assert!(entry.len() < MAX_WRITE);
                state.apply(&entry).expect("an entry");
            }
        }
        let whole = state.jobs().all().filter_map(|job| state.jobs().whole(job));
        assert_eq!(whole.map(|job| job.spec.content.len()).collect::<Vec<_>>(), [5 << 20]);
    }
}

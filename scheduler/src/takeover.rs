//! The *takeover* is the data migration from upstream: it imports the jobs that upstream's Go scheduler left in the
//! data folder of its embedded etcd (`docs/compatibility/scheduler.md#the-data-folder`). That folder is only read,
//! never changed.
//!
//! | module | contents |
//! |---|---|
//! | `bolt`, `wal`, `etcd_store` | etcd's database and log, and the keys in them |
//! | `error` | why a folder cannot be taken over |
//! | `folder` | the service through which the leader reads the folders of all replicas |
//! | `task` | the leader's task that imports the jobs, once for the whole cluster |
//! | `outdated_store` | detects that upstream's scheduler has run again, as after a rollback |

mod bolt;
mod error;
mod etcd_store;
mod folder;
mod outdated_store;
mod task;
mod wal;

use std::fs::{File, TryLockError};
use std::path::Path;

use prost::Message as _;
use proto::scheduler::v1::StoredCounter;

use crate::core::{Existing, JobRecord};
use crate::kv::stored::{Unusable, UpstreamJob};
pub use error::Error;
use etcd_store::EtcdStore;
pub use folder::{UpstreamFolder, check_size};
pub use outdated_store::{set_aside_if_outdated, set_aside_stray_folder};
pub use task::TakeoverTask;

/// The path of etcd's database, relative to its data folder.
const DATABASE: &str = "member/snap/db";
/// The folder of etcd's write-ahead log, relative to its data folder.
const WAL: &str = "member/wal";

/// The jobs that one member of upstream's cluster had.
#[derive(Debug)]
pub struct UpstreamJobs {
    /// Records that store the jobs with their progress, unless there is a job with the same name.
    pub records: Vec<JobRecord>,
    /// Keys of jobs that cannot be used, with the reasons.
    pub unusable: Vec<(String, Unusable)>,
    /// The Raft term of the last entry in the member's etcd log.
    pub term: u64,
    /// The index of that last entry.
    pub index: u64,
}

impl UpstreamJobs {
    /// Total bytes of all jobs, as the quotas count them.
    pub fn size(&self) -> usize {
        let size = |record: &JobRecord| record.spec().map_or(0, |spec| spec.size());
        self.records.iter().map(size).sum()
    }
}

/// Reads all jobs from an etcd data folder, which is the parent of `member`.
pub fn read(folder: &Path) -> Result<UpstreamJobs, Error> {
    let EtcdStore { mut keys, term, index, .. } = load(folder)?;
    let jobs = keys.split_off(&b"dapr/jobs/"[..]);
    let mut found = UpstreamJobs { records: Vec::new(), unusable: Vec::new(), term, index };
    for (key, entry) in jobs {
        let Some(key) = key.strip_prefix(b"dapr/jobs/") else { break };
        let counter = keys.remove(&[&b"dapr/counters/"[..], key].concat());
        let key = String::from_utf8_lossy(key);
        match record(&key, &entry.value, counter.as_ref().map(|counter| &*counter.value)) {
            Ok(record) => found.records.extend(record),
            Err(reason) => found.unusable.push((key.into_owned(), reason)),
        }
    }
    Ok(found)
}

fn database(folder: &Path) -> Result<File, Error> {
    let database = File::open(folder.join(DATABASE))?;
    // etcd holds a lock as long as it runs. Not all file systems have locks.
    match database.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Err(Error::InUse),
        Ok(()) | Err(TryLockError::Error(_)) => Ok(database),
    }
}

/// Reads the database, and applies the log entries that it lacks.
fn load(folder: &Path) -> Result<EtcdStore, Error> {
    let database = database(folder)?;
    let mut store = EtcdStore::load(&database)?;
    for entry in wal::entries(&folder.join(WAL), store.index)? {
        store.apply(&entry);
    }
    Ok(store)
}

/// Converts upstream's records of a job and of its counter to a `Put`. `None` if the job has no ticks left.
fn record(key: &str, job: &[u8], counter: Option<&[u8]>) -> Result<Option<JobRecord>, Unusable> {
    let counter = counter.map(StoredCounter::decode).transpose()?;
    let job = UpstreamJob::read(key, job)?;
    let Some(progress) = job.progress(counter.as_ref()) else { return Ok(None) };
    let (spec, progress) = (job.spec.into(), Some(progress));
    Ok(Some(JobRecord::Put { spec, progress, existing: Existing::Keep, request: None }))
}

#[cfg(test)]
mod tests;

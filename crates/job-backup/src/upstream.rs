//! Converts the jobs of a backup to the records that upstream's scheduler stores in etcd
//! (docs/compatibility/scheduler.md#records).

use std::io::Read;

use prost::Message;
use proto::jobs::v1::destination::Recipients;
use proto::jobs::v1::{Destination, Job, Progress, Retries};
use proto::scheduler::v1::job_failure_policy::Policy;
use proto::scheduler::v1::stored_job::Begin;
use proto::scheduler::v1::{
    JobFailurePolicy, JobFailurePolicyConstant, JobFailurePolicyDrop, StoredCounter, StoredJob, StoredRequest,
    WatchJobsResponse,
};

use super::frames::FileError;
use super::reader::Reader;

/// The protobuf type URL of a stored job's metadata.
pub const METADATA: &str = "type.googleapis.com/dapr.proto.scheduler.v1.JobMetadata";

/// A job as upstream stores it in etcd: its key, the encoded job, and the encoded counter with its progress. Users keep
/// files of these records, so the field numbers must not change.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Record {
    /// The job's etcd key, without the prefix `dapr/jobs/` or `dapr/counters/`.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub job: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "3")]
    pub counter: Option<Vec<u8>>,
}

impl Record {
    /// Reads the next job of a backup and converts it. `partition_id` should be random, because upstream uses it to
    /// choose the replica that runs the job.
    pub fn read(reader: &mut Reader<impl Read>, partition_id: u64) -> Result<Option<Self>, FileError> {
        let Some(job) = reader.next_job()? else { return Ok(None) };
        let mut content = vec![0; reader.content_size()];
        reader.read_content(&mut content)?;
        Self::of(job, &content, partition_id).map(Some).ok_or_else(|| reader.damaged("a job is incomplete"))
    }

    fn of(job: Job, content: &[u8], partition_id: u64) -> Option<Self> {
        let (spec, Progress { count, last, attempts, .. }) = job.spec.zip(job.progress)?;
        let Destination { namespace, recipients } = spec.destination?;
        let name = match recipients? {
            Recipients::App(id) => format!("app||{namespace}||{id}||{}", spec.name),
            Recipients::ActorType(kind) => {
                format!("actorreminder||{namespace}||{kind}||{}||{}", spec.actor_id, spec.name)
            }
        };
        let policy = spec.retries.map_or(Policy::Drop(JobFailurePolicyDrop {}), |Retries { interval, max }| {
            Policy::Constant(JobFailurePolicyConstant { interval, max_retries: max })
        });
        let WatchJobsResponse { data, metadata, .. } = WatchJobsResponse::decode(content).ok()?;
        let request = StoredRequest {
            schedule: spec.schedule,
            due_time: spec.due_time,
            ttl: spec.ttl,
            repeats: spec.repeats,
            metadata: Some(prost_types::Any { type_url: METADATA.into(), value: metadata.into() }),
            payload: data,
            failure_policy: Some(JobFailurePolicy { policy: Some(policy) }),
        };
        let begin = if spec.begins_at { Begin::DueTime(spec.begin?) } else { Begin::Start(spec.begin?) };
        let job = StoredJob { partition_id, begin: Some(begin), expiration: spec.expiry, job: Some(request) };
        let counter =
            StoredCounter { job_partition_id: partition_id, count, last_trigger: last, attempts, next_attempt: None };
        Some(Self { name: name.into(), job: job.encode_to_vec(), counter: Some(counter.encode_to_vec()) })
    }
}

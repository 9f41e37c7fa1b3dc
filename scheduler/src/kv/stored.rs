//! Converts between this scheduler's jobs and the records that upstream's scheduler stores in etcd: one for the job,
//! and one for its counter of finished ticks. The etcd API and the takeover of upstream's data both use it.

use bytes::Bytes;
use jiff::Timestamp;
use job_backup::upstream::METADATA;
use prost::Message as _;
use proto::scheduler::v1::stored_job::Begin as StoredBegin;
use proto::scheduler::v1::{NamedJob, StoredCounter, StoredJob, StoredRequest};

use crate::core::state::encoding::write_time;
use crate::core::{
    Begin, Counter, FailurePolicy, InvalidName, Job, Plan, Progress, Request, Schedule, ScheduleError, Spec,
};
use crate::grpc::status::Refusal;
use crate::grpc::wire;

/// Why a record of upstream cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Unusable {
    #[error("it cannot be decoded: {0}")]
    Encoding(#[from] prost::DecodeError),
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// The job is invalid, for example because it has no target or its payload cannot be decoded.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The job's key does not match the target in its metadata, so a request with that metadata would not find the job.
    #[error("its metadata are of a job whose key begins with {0:?}")]
    Misplaced(String),
    #[error(transparent)]
    Name(#[from] InvalidName),
}

/// A job of upstream, without its counter.
#[derive(Debug)]
pub struct UpstreamJob {
    /// The job, with the absolute start and expiry times that upstream stored.
    pub spec: Spec,
    /// Upstream's id for this instance of the job. A counter belongs to the job only if it has the same id.
    partition_id: u64,
}

impl UpstreamJob {
    pub fn read(key: &str, record: &[u8]) -> Result<Self, Unusable> {
        let StoredJob { partition_id, begin, expiration, job } = StoredJob::decode(record)?;
        let StoredRequest { schedule, due_time, ttl, repeats, metadata, payload, failure_policy } =
            job.ok_or(Unusable::Missing("the request"))?;
        let kept: Bytes = metadata.ok_or(Unusable::Missing("the metadata"))?.value.into();
        let metadata = wire::metadata(&kept)?;
        let target = wire::target(Some(&metadata))?;
        let name = key.strip_prefix(&target.prefix()).ok_or_else(|| Unusable::Misplaced(target.prefix()))?;
        let key = target.key(name)?;
        let begin = match begin.ok_or(Unusable::Missing("the time of the first tick"))? {
            StoredBegin::Start(time) => Begin::After(read_time(&time)),
            StoredBegin::DueTime(time) => Begin::At(read_time(&time)),
        };
        let failure_policy =
            failure_policy.and_then(|policy| policy.policy).map_or(FailurePolicy::Drop, wire::read_policy);
        let schedule = schedule.map(without_ignored_zone);
        let request = Request { schedule, due_time, ttl, repeats, failure_policy: Some(failure_policy) };
        let plan = Plan { request, begin, expiry: expiration.as_ref().map(read_time) };
        let concurrency_key = wire::concurrency_key(&metadata)?;
        let content = wire::write_content(payload, kept)?;
        Ok(Self { spec: Spec { key, target, concurrency_key, plan, content, upload: None }, partition_id })
    }

    /// The job's progress according to `counter`, which is ignored if it belongs to an earlier job with the same key.
    /// `None` if the job is finished.
    pub fn progress(&self, counter: Option<&StoredCounter>) -> Option<Progress> {
        let own = counter.filter(|counter| counter.job_partition_id == self.partition_id);
        progress(&self.spec.plan, own.map(read_counter).unwrap_or_default())
    }
}

/// Removes a time zone in front of an `@every` interval. Upstream before 1.18.3 accepted and ignored it there, while
/// the current parser rejects it.
fn without_ignored_zone(schedule: String) -> String {
    let is_ignored = matches!(Schedule::parse(&schedule), Err(ScheduleError::IntervalInTimeZone(_)));
    match schedule.find("@every ").filter(|_| is_ignored) {
        Some(interval) => schedule[interval..].trim_end().to_owned(),
        None => schedule,
    }
}

/// Plans the next tick after those in `counter`; `None` if the job is finished. A job whose schedule cannot be parsed
/// is parked: it stays stored, but is never due.
pub fn progress(plan: &Plan, counter: Counter) -> Option<Progress> {
    plan.progress(counter).unwrap_or_else(|_| Some(Progress::parked(counter)))
}

pub fn read_counter(counter: &StoredCounter) -> Counter {
    let StoredCounter { count, last_trigger, attempts, .. } = counter;
    Counter { count: *count, last: last_trigger.as_ref().map(read_time), attempts: *attempts }
}

pub fn write_job(job: &Job) -> StoredJob {
    let NamedJob { name: _, metadata, job: asked } = wire::named_job(&job.spec);
    let asked = asked.unwrap_or_default();
    let begin = match job.spec.plan.begin {
        Begin::After(time) => StoredBegin::Start(write_time(time)),
        Begin::At(time) => StoredBegin::DueTime(write_time(time)),
    };
    StoredJob {
        partition_id: job.version.0,
        begin: Some(begin),
        expiration: job.spec.plan.expiry.map(write_time),
        job: Some(StoredRequest {
            schedule: asked.schedule,
            due_time: asked.due_time,
            ttl: asked.ttl,
            repeats: asked.repeats,
            metadata: Some(prost_types::Any { type_url: METADATA.into(), value: metadata.into() }),
            payload: asked.data,
            failure_policy: job.spec.plan.request.failure_policy.map(wire::write_policy),
        }),
    }
}

pub fn write_counter(job: &Job) -> StoredCounter {
    let Counter { count, last, attempts } = job.progress.counter;
    let next_attempt = job.spec.plan.gets_further_attempts(job.progress.counter).then(|| write_time(job.progress.due));
    StoredCounter { job_partition_id: job.version.0, count, last_trigger: last.map(write_time), attempts, next_attempt }
}

/// Converts a time, clamping it to jiff's range. Go's range ends a day later, on a date that people write for "never".
fn read_time(time: &prost_types::Timestamp) -> Timestamp {
    let time = i128::from(time.seconds) * 1_000_000_000 + i128::from(time.nanos);
    let bounded = time.clamp(Timestamp::MIN.as_nanosecond(), Timestamp::MAX.as_nanosecond());
    Timestamp::from_nanosecond(bounded).expect("it is within the bounds")
}

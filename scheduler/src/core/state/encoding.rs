//! Converts jobs and their components to and from protobuf messages, for stored rows, the Raft log, and messages
//! between replicas.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use proto::jobs::v1 as encoded;

use crate::core::model::job::{Job, Spec, Trigger, Upload, UploadId, Version};
use crate::core::model::key::{Destination, Recipients, Target};
use crate::core::model::plan::{Begin, Counter, Plan, Progress};
use crate::core::model::request::{FailurePolicy, Request};

/// Why bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// The bytes are not a valid protobuf message.
    #[error(transparent)]
    Encoding(#[from] prost::DecodeError),
    /// A message lacks a required field, or has a time that is out of range.
    #[error("{0} is missing")]
    Missing(&'static str),
}

pub fn write_job(job: &Job) -> encoded::Job {
    encoded::Job {
        spec: Some(write_spec(&job.spec)),
        version: job.version.0,
        progress: Some(write_progress(&job.progress)),
    }
}

pub fn read_job(encoded::Job { spec, version, progress }: encoded::Job) -> Result<Job, Unreadable> {
    let progress = read_progress(progress.ok_or(Unreadable::Missing("the progress of a job"))?)?;
    Ok(Job { spec: read_spec(spec)?.into(), version: Version(version), progress, omitted: 0 })
}

pub fn write_spec(spec: &Spec) -> encoded::Spec {
    let Plan { request, begin, expiry } = &spec.plan;
    let retries = match request.failure_policy {
        Some(FailurePolicy::Constant { interval, max_retries }) => {
            let (seconds, nanos) = (interval.as_secs(), interval.subsec_nanos());
            Some(encoded::Retries { interval: Some(prost_types::Duration { seconds, nanos }), max: max_retries })
        }
        Some(FailurePolicy::Drop) | None => None,
    };
    encoded::Spec {
        destination: Some(write_destination(&spec.target.destination)),
        actor_id: spec.target.actor_id.to_string(),
        name: spec.name().to_owned(),
        concurrency_key: spec.concurrency_key.as_deref().map(str::to_owned),
        schedule: request.schedule.clone(),
        due_time: request.due_time.clone(),
        ttl: request.ttl.clone(),
        repeats: request.repeats,
        retries,
        begin: Some(write_time(begin.time())),
        begins_at: matches!(begin, Begin::At(_)),
        expiry: expiry.map(write_time),
        content: spec.content.to_vec(),
        upload: spec.upload.map(write_upload),
    }
}

pub fn read_spec(spec: Option<encoded::Spec>) -> Result<Spec, Unreadable> {
    let spec = spec.ok_or(Unreadable::Missing("the specification of a job"))?;
    // Converting an empty string would allocate, while `Arc::default` does not.
    let actor_id: Arc<str> = if spec.actor_id.is_empty() { Arc::default() } else { spec.actor_id.into() };
    let target = Target { destination: read_destination(spec.destination)?, actor_id };
    let failure_policy = match spec.retries {
        Some(encoded::Retries { interval, max }) => {
            FailurePolicy::Constant { interval: read_duration(interval.unwrap_or_default()), max_retries: max }
        }
        None => FailurePolicy::Drop,
    };
    let begin = read_time(spec.begin)?;
    Ok(Spec {
        key: (target.prefix() + &spec.name).into(),
        target,
        concurrency_key: spec.concurrency_key.map(Into::into),
        plan: Plan {
            request: Request {
                schedule: spec.schedule,
                due_time: spec.due_time,
                ttl: spec.ttl,
                repeats: spec.repeats,
                failure_policy: Some(failure_policy),
            },
            begin: if spec.begins_at { Begin::At(begin) } else { Begin::After(begin) },
            expiry: spec.expiry.map(|expiry| read_time(Some(expiry))).transpose()?,
        },
        content: spec.content.into(),
        upload: spec.upload.map(read_upload),
    })
}

pub fn write_upload(Upload { id, size }: Upload) -> encoded::Upload {
    encoded::Upload { id: id.0, size: size as u64 }
}

pub fn read_upload(encoded::Upload { id, size }: encoded::Upload) -> Upload {
    Upload { id: UploadId(id), size: size.try_into().unwrap_or(usize::MAX) }
}

pub fn write_destination(Destination { namespace, recipients }: &Destination) -> encoded::Destination {
    let recipients = match recipients {
        Recipients::App(id) => encoded::destination::Recipients::App(id.to_string()),
        Recipients::ActorType(name) => encoded::destination::Recipients::ActorType(name.to_string()),
    };
    encoded::Destination { namespace: namespace.to_string(), recipients: Some(recipients) }
}

pub fn read_destination(destination: Option<encoded::Destination>) -> Result<Destination, Unreadable> {
    let encoded::Destination { namespace, recipients } =
        destination.ok_or(Unreadable::Missing("the destination of a job"))?;
    let recipients = match recipients.ok_or(Unreadable::Missing("the app or actor type of a job"))? {
        encoded::destination::Recipients::App(id) => Recipients::App(id.into()),
        encoded::destination::Recipients::ActorType(name) => Recipients::ActorType(name.into()),
    };
    Ok(Destination { namespace: namespace.into(), recipients })
}

pub fn write_progress(Progress { counter, tick, due }: &Progress) -> encoded::Progress {
    encoded::Progress {
        count: counter.count,
        last: counter.last.map(write_time),
        attempts: counter.attempts,
        tick: Some(write_time(*tick)),
        due: Some(write_time(*due)),
    }
}

pub fn read_progress(progress: encoded::Progress) -> Result<Progress, Unreadable> {
    let encoded::Progress { count, last, attempts, tick, due } = progress;
    let last = last.map(|last| read_time(Some(last))).transpose()?;
    Ok(Progress { counter: Counter { count, last, attempts }, tick: read_time(tick)?, due: read_time(due)? })
}

pub fn write_trigger(Trigger { due, version, count, attempts }: &Trigger) -> encoded::Trigger {
    encoded::Trigger { due: Some(write_time(*due)), version: version.0, count: *count, attempts: *attempts }
}

pub fn read_trigger(trigger: Option<encoded::Trigger>) -> Result<Trigger, Unreadable> {
    let encoded::Trigger { due, version, count, attempts } = trigger.ok_or(Unreadable::Missing("a delivery"))?;
    Ok(Trigger { due: read_time(due)?, version: Version(version), count, attempts })
}

pub fn write_time(time: Timestamp) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: time.as_second(), nanos: time.subsec_nanosecond() }
}

fn read_time(time: Option<prost_types::Timestamp>) -> Result<Timestamp, Unreadable> {
    let prost_types::Timestamp { seconds, nanos } = time.ok_or(Unreadable::Missing("a time"))?;
    Timestamp::new(seconds, nanos).map_err(|_| Unreadable::Missing("a time in range"))
}

/// Converts a protobuf duration. Sidecars choose the value, so one that is out of range saturates instead of failing.
pub fn read_duration(prost_types::Duration { seconds, nanos }: prost_types::Duration) -> SignedDuration {
    SignedDuration::from_secs(seconds).saturating_add(SignedDuration::from_nanos(nanos.into()))
}

//! Converts between messages of sidecars and types of the core.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use prost::Message as _;
use proto::scheduler::v1::{
    ConcurrencyLimit, Job as WireJob, JobFailurePolicy, JobFailurePolicyConstant, JobFailurePolicyDrop, JobMetadata,
    JobTargetType, NamedJob, ScheduleJobRequest, WatchJobsRequestInitial, WatchJobsResponse, concurrency_limit,
    job_failure_policy, job_target_metadata,
};

use crate::core::{
    Destination, FailurePolicy, InvalidJob, Job, Limit, MAX_KEY_LENGTH, MAX_TEXT_LENGTH, Recipients, Request, Spec,
    Target, Watch,
};
use crate::grpc::status::Refusal;
use crate::storage::codec::read_duration;

/// Maximum number of actor types that a job stream may name, and likewise of concurrency limits.
const MAX_NAMED: usize = 1000;
/// Maximum length in bytes of a sidecar's actor address, which is more than any IP address with a port needs. It is
/// limited because the leader hashes each address a hundred times.
const MAX_ADDRESS: usize = 100;

pub fn target(metadata: Option<&JobMetadata>) -> Result<Target, Refusal> {
    let metadata = metadata.ok_or(Refusal::Nameless)?;
    let target = metadata.target.as_ref().and_then(|target| target.r#type.as_ref()).ok_or(Refusal::NoTarget)?;
    let (recipients, actor_id) = match target {
        job_target_metadata::Type::Job(_) => (Recipients::App(metadata.app_id.as_str().into()), ""),
        job_target_metadata::Type::Actor(actor) => (Recipients::ActorType(actor.r#type.as_str().into()), &*actor.id),
    };
    let destination = Destination { namespace: metadata.namespace.as_str().into(), recipients };
    Ok(Target { destination, actor_id: actor_id.into() })
}

/// The actor type of a reminder; `None` for a job of an app.
pub fn actor_type(metadata: &JobMetadata) -> Option<&str> {
    match metadata.target.as_ref()?.r#type.as_ref()? {
        job_target_metadata::Type::Actor(actor) => Some(&actor.r#type),
        job_target_metadata::Type::Job(_) => None,
    }
}

/// The actor types that a stream receives or limits.
pub fn actor_types(initial: &WatchJobsRequestInitial) -> impl Iterator<Item = &str> {
    let limited = initial.concurrency_limits.iter().filter_map(|limit| {
        let Some(concurrency_limit::Target::Actor(actor)) = &limit.target else { return None };
        Some(&actor.r#type)
    });
    initial.actor_types.iter().chain(limited).map(String::as_str)
}

/// Decodes the metadata of a job. Requests carry it as raw bytes, which are stored unchanged so that fields of newer
/// sidecars survive.
pub fn metadata(bytes: &[u8]) -> Result<JobMetadata, Refusal> {
    JobMetadata::decode(bytes).map_err(|_| Refusal::Malformed)
}

/// Validates a `ScheduleJob` request, and converts it to a job. Relative times count from `now`, when the request
/// arrived.
pub fn spec(request: ScheduleJobRequest, now: Timestamp) -> Result<Spec, Refusal> {
    let ScheduleJobRequest { name, job, metadata: kept, overwrite: _ } = request;
    let known = metadata(&kept)?;
    let target = target(Some(&known))?;
    let key = target.key(&name)?;
    let job = job.ok_or(Refusal::NoJob)?;
    let plan = timing(&job)?.plan(now).map_err(|error| match &error {
        InvalidJob::Schedule(wrong) if wrong.is_of_time_zone() && actor_type(&known).is_none() => {
            Refusal::TimeZone(error)
        }
        _ => error.into(),
    })?;
    Ok(Spec {
        key,
        target,
        concurrency_key: concurrency_key(&known)?,
        plan,
        content: write_content(job.data, kept)?,
        upload: None,
    })
}

/// The schedule and the retries that a job asks for.
pub fn timing(job: &WireJob) -> Result<Request, Refusal> {
    let WireJob { schedule, repeats, due_time, ttl, data: _, failure_policy } = job.clone();
    let failure_policy = JobFailurePolicy::decode(failure_policy.unwrap_or_default());
    let failure_policy = failure_policy.map_err(|_| Refusal::MalformedPolicy)?.policy.map(read_policy);
    Ok(Request { schedule, due_time, ttl, repeats, failure_policy })
}

/// Whether the failure policy is of a kind that only a newer sidecar knows. The job then gets the default.
pub fn has_unknown_policy(job: &WireJob) -> bool {
    let encoded = job.failure_policy.as_deref().unwrap_or_default();
    !encoded.is_empty() && JobFailurePolicy::decode(encoded).is_ok_and(|known| known.policy.is_none())
}

pub fn concurrency_key(metadata: &JobMetadata) -> Result<Option<Arc<str>>, Refusal> {
    match metadata.concurrency_key.as_deref() {
        Some(name) if name.len() > MAX_TEXT_LENGTH => Err(InvalidJob::TooLong { field: "concurrency key" }.into()),
        name => Ok(name.filter(|name| !name.is_empty()).map(Into::into)),
    }
}

/// Encodes a job's *content*: its payload and metadata, as the part of the delivery message that never changes. Fails
/// unless `data` is a valid `google.protobuf.Any`, because a sidecar ends its stream if it cannot decode a delivery.
pub fn write_content(data: Option<Bytes>, metadata: Bytes) -> Result<Arc<[u8]>, Refusal> {
    prost_types::Any::decode(data.clone().unwrap_or_default()).map_err(|_| Refusal::MalformedData)?;
    Ok(WatchJobsResponse { data, metadata, ..WatchJobsResponse::default() }.encode_to_vec().into())
}

/// Payload and metadata of a job.
pub fn content(spec: &Spec) -> WatchJobsResponse {
    // Decoding is not expected to fail, because `write_content` has encoded these bytes.
    WatchJobsResponse::decode(Bytes::from_owner(spec.content.clone())).unwrap_or_default()
}

/// Returns the byte offset of the metadata within a job's content: after the payload, or 0 if there is none. `content`
/// need only be the first bytes.
pub fn metadata_offset(content: &[u8]) -> usize {
    const PAYLOAD_TAG: u8 = 0x1a;
    let length = content.strip_prefix(&[PAYLOAD_TAG]).and_then(|rest| prost::decode_length_delimiter(rest).ok());
    length.map_or(0, |length| 1 + prost::length_delimiter_len(length) + length)
}

pub fn delivery(id: u64, job: &Job) -> WatchJobsResponse {
    WatchJobsResponse { name: job.name().to_owned(), id, ..content(&job.spec) }
}

/// Converts a stored job back to the form in which it was requested, with the default failure policy filled in.
pub fn job(spec: &Spec) -> WireJob {
    named_job(spec).job.unwrap_or_default()
}

pub fn named_job(spec: &Spec) -> NamedJob {
    let Request { schedule, due_time, ttl, repeats, failure_policy } = spec.plan.request.clone();
    let WatchJobsResponse { data, metadata, .. } = content(spec);
    let failure_policy = failure_policy.map(|policy| write_policy(policy).encode_to_vec().into());
    let job = WireJob { schedule, repeats, due_time, ttl, data, failure_policy };
    NamedJob { name: spec.name().to_owned(), metadata, job: Some(job) }
}

pub fn read_policy(policy: job_failure_policy::Policy) -> FailurePolicy {
    match policy {
        job_failure_policy::Policy::Drop(_) => FailurePolicy::Drop,
        job_failure_policy::Policy::Constant(JobFailurePolicyConstant { interval, max_retries }) => {
            FailurePolicy::Constant { interval: read_duration(interval.unwrap_or_default()), max_retries }
        }
    }
}

pub fn write_policy(policy: FailurePolicy) -> JobFailurePolicy {
    let policy = match policy {
        FailurePolicy::Drop => job_failure_policy::Policy::Drop(JobFailurePolicyDrop {}),
        FailurePolicy::Constant { interval, max_retries } => {
            let interval = prost_types::Duration { seconds: interval.as_secs(), nanos: interval.subsec_nanos() };
            job_failure_policy::Policy::Constant(JobFailurePolicyConstant { interval: Some(interval), max_retries })
        }
    };
    JobFailurePolicy { policy: Some(policy) }
}

pub fn watch(initial: &WatchJobsRequestInitial) -> Result<Watch, Refusal> {
    let mut accepted = BTreeSet::new();
    for kind in &initial.accept_job_types {
        if !accepted.insert(*kind) {
            let name =
                JobTargetType::try_from(*kind).map_or_else(|_| kind.to_string(), |kind| kind.as_str_name().into());
            return Err(Refusal::DuplicateType(name));
        }
    }
    if initial.actor_types.len() > MAX_NAMED || initial.concurrency_limits.len() > MAX_NAMED {
        return Err(Refusal::TooManyNamed { max: MAX_NAMED });
    }
    let accepts = |kind: JobTargetType| accepted.is_empty() || accepted.contains(&i32::from(kind));
    let destination = |recipients| Destination { namespace: initial.namespace.as_str().into(), recipients };
    let app = accepts(JobTargetType::Job).then(|| destination(Recipients::App(initial.app_id.as_str().into())));
    let types = initial.actor_types.iter().filter(|_| accepts(JobTargetType::ActorReminder));
    let actors = types.map(|name| destination(Recipients::ActorType(name.as_str().into())));
    let limit = |limit: &ConcurrencyLimit| {
        let Some(concurrency_limit::Target::Actor(actor)) = &limit.target else { return None };
        // Ignore limits with overlong names. No job could match them, and the names become metric labels.
        if actor.r#type.len() > MAX_KEY_LENGTH || limit.name.as_ref().is_some_and(|name| name.len() > MAX_TEXT_LENGTH) {
            return None;
        }
        Some(Limit {
            destination: destination(Recipients::ActorType(actor.r#type.as_str().into())),
            concurrency_key: limit.name.as_deref().filter(|name| !name.is_empty()).map(Into::into),
            max: u32::try_from(limit.max_concurrent).ok().filter(|max| *max > 0)?,
        })
    };
    Ok(Watch {
        destinations: app.into_iter().chain(actors).collect(),
        limits: initial.concurrency_limits.iter().filter_map(limit).collect(),
        actor_address: initial
            .actor_address
            .as_deref()
            .filter(|a| (1..=MAX_ADDRESS).contains(&a.len()))
            .map(Into::into),
    })
}

#[cfg(test)]
mod tests {
    use proto::scheduler::v1::{ConcurrencyLimitActor, JobTargetMetadata, TargetActorReminder, TargetJob};

    use super::*;

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn reminder() -> JobMetadata {
        let actor = TargetActorReminder { id: "1".into(), r#type: "t".into() };
        let target = JobTargetMetadata { r#type: Some(job_target_metadata::Type::Actor(actor)) };
        JobMetadata {
            app_id: "a".into(),
            namespace: "ns".into(),
            target: Some(target),
            concurrency_key: Some("work".into()),
        }
    }

    fn request() -> ScheduleJobRequest {
        let job = WireJob { due_time: Some("1s".into()), data: Some(Bytes::new()), ..WireJob::default() };
        let metadata = reminder().encode_to_vec().into();
        ScheduleJobRequest { name: "n||".into(), job: Some(job), metadata, overwrite: true }
    }

    #[test]
    fn a_job_is_read_back_with_unknown_fields_of_newer_sidecars() {
        let mut request = request();
        // Field 9, a string.
        let newer = [&request.metadata[..], &[0x4a, 1, b'x']].concat();
        request.metadata = newer.clone().into();
        let spec = spec(request.clone(), NOW).expect("a job");
        assert_eq!((&*spec.key, spec.concurrency_key.as_deref()), ("actorreminder||ns||t||1||n||", Some("work")));
        let NamedJob { name, metadata, job } = named_job(&spec);
        assert_eq!((name, &metadata[..]), ("n||".to_owned(), &newer[..]));
        let mut asked = request.job.expect("it is there");
        let interval = Some(prost_types::Duration { seconds: 1, nanos: 0 });
        let constant = JobFailurePolicyConstant { interval, max_retries: Some(3) };
        asked.failure_policy = Some(
            JobFailurePolicy { policy: Some(job_failure_policy::Policy::Constant(constant)) }.encode_to_vec().into(),
        );
        assert_eq!(job, Some(asked));
    }

    #[test]
    fn a_failure_policy_is_read_back_unchanged() {
        let constant = JobFailurePolicyConstant { interval: Some(prost_types::Duration::default()), max_retries: None };
        for policy in
            [job_failure_policy::Policy::Drop(JobFailurePolicyDrop {}), job_failure_policy::Policy::Constant(constant)]
        {
            let mut request = request();
            let policy = Some(Bytes::from(JobFailurePolicy { policy: Some(policy) }.encode_to_vec()));
            request.job = Some(WireJob { failure_policy: policy.clone(), ..request.job.unwrap_or_default() });
            assert_eq!(job(&spec(request, NOW).expect("a job")).failure_policy, policy);
        }
    }

    #[test]
    fn incomplete_requests_are_refused() {
        let refused = |change: fn(&mut ScheduleJobRequest)| {
            let mut request = request();
            change(&mut request);
            spec(request, NOW).expect_err("it is refused").to_string()
        };
        assert_eq!(refused(|request| request.job = None), "job must have either a due time or a schedule");
        let without_target = |request: &mut ScheduleJobRequest| {
            request.metadata = JobMetadata { target: None, ..reminder() }.encode_to_vec().into();
        };
        assert_eq!(refused(without_target), "unknown job type: <nil>");
        assert!(refused(|request| request.job = Some(WireJob::default())).starts_with("job failed validation: "));
        assert!(refused(|request| request.name = "a/b".into()).starts_with("job name is invalid"));
        let long = |request: &mut ScheduleJobRequest| {
            let concurrency_key = Some("x".repeat(MAX_TEXT_LENGTH + 1));
            request.metadata = JobMetadata { concurrency_key, ..reminder() }.encode_to_vec().into();
        };
        assert_eq!(refused(long), "job failed validation: concurrency key is longer than 1024 bytes");
    }

    #[test]
    fn data_that_sidecars_cannot_decode_is_refused() {
        let mut request = request();
        let data = Some(Bytes::from_static(b"no message"));
        request.job = Some(WireJob { data, ..request.job.unwrap_or_default() });
        assert_eq!(spec(request, NOW), Err(Refusal::MalformedData));
    }

    /// Workflows that span several apps need the reminders of each other.
    #[test]
    fn a_job_belongs_to_its_app_and_a_reminder_to_its_actor() {
        let of = |app_id: &str, kind| {
            let kind = Some(JobTargetMetadata { r#type: kind });
            target(Some(&JobMetadata { app_id: app_id.into(), target: kind, ..reminder() })).expect("a target")
        };
        let job = Some(job_target_metadata::Type::Job(TargetJob {}));
        let actor = reminder().target.and_then(|target| target.r#type);
        assert_ne!(of("a", job.clone()), of("b", job));
        assert_eq!(of("a", actor.clone()), of("b", actor));
    }

    #[test]
    fn a_stream_may_name_a_thousand_actor_types_and_as_many_limits() {
        let initial = |types, limits| WatchJobsRequestInitial {
            actor_types: vec!["t".into(); types],
            concurrency_limits: vec![ConcurrencyLimit::default(); limits],
            ..WatchJobsRequestInitial::default()
        };
        assert!(watch(&initial(MAX_NAMED, MAX_NAMED)).is_ok());
        for refused in [initial(MAX_NAMED + 1, 0), initial(0, MAX_NAMED + 1)] {
            assert_eq!(watch(&refused), Err(Refusal::TooManyNamed { max: MAX_NAMED }));
        }
    }

    #[test]
    fn a_stream_gets_the_jobs_that_its_sidecar_accepts() {
        let limit = |max, name: Option<&str>| ConcurrencyLimit {
            max_concurrent: max,
            name: name.map(Into::into),
            target: Some(concurrency_limit::Target::Actor(ConcurrencyLimitActor { r#type: "t".into() })),
        };
        let mut initial = WatchJobsRequestInitial {
            app_id: "a".into(),
            namespace: "ns".into(),
            actor_types: vec!["t".into(), "u".into()],
            concurrency_limits: vec![limit(0, None), limit(-1, None), limit(2, Some("")), limit(3, Some("n"))],
            ..WatchJobsRequestInitial::default()
        };
        initial.concurrency_limits.push(limit(4, Some(&"n".repeat(MAX_TEXT_LENGTH + 1))));
        let taken = |initial: &WatchJobsRequestInitial| {
            let watch = watch(initial).expect("it is accepted");
            watch.destinations.iter().map(Destination::prefix).collect::<Vec<_>>()
        };
        assert_eq!(taken(&initial), ["app||ns||a||", "actorreminder||ns||t||", "actorreminder||ns||u||"]);
        let limits = watch(&initial).expect("it is accepted").limits;
        let limits: Vec<_> = limits.iter().map(|limit| (limit.max, limit.concurrency_key.as_deref())).collect();
        assert_eq!(limits, [(2, None), (3, Some("n"))]);
        initial.accept_job_types = vec![JobTargetType::Job.into()];
        assert_eq!(taken(&initial), ["app||ns||a||"]);
        initial.accept_job_types = vec![JobTargetType::ActorReminder.into()];
        assert_eq!(taken(&initial).len(), 2);
        initial.accept_job_types = vec![JobTargetType::Job.into(); 2];
        let refusal = watch(&initial).expect_err("it is refused").to_string();
        assert_eq!(refusal, "duplicate target type specified: JOB_TARGET_TYPE_JOB");
    }
}

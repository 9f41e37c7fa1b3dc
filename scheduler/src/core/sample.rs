//! A job for unit tests.

use std::sync::Arc;

use jiff::Timestamp;

use super::{Counter, Destination, Existing, Job, JobRecord, Recipients, Request, Spec, Target, Version};

/// A job that is due at once. Its content has `size` bytes.
pub fn spec(size: usize) -> Spec {
    let destination = Destination { namespace: "ns".into(), recipients: Recipients::App("app".into()) };
    let target = Target { destination, actor_id: "".into() };
    let request = Request { due_time: Some("0s".into()), ..Request::default() };
    let plan = request.plan(Timestamp::UNIX_EPOCH).expect("a valid job");
    let key = target.key("job").expect("a valid name");
    Spec { key, target, concurrency_key: None, plan, content: vec![0; size].into(), upload: None }
}

/// The `Put` record that stores the job from `spec`.
pub fn put(size: usize, existing: Existing) -> JobRecord {
    let Job { spec, progress, .. } = Arc::unwrap_or_clone(job(size));
    JobRecord::Put { spec, progress: Some(progress), existing, request: None }
}

/// The job from `spec` as it is once stored, with version 1.
pub fn job(size: usize) -> Arc<Job> {
    let spec = spec(size);
    let progress = spec.plan.progress(Counter::default()).expect("it has no schedule");
    Arc::new(Job { spec: spec.into(), version: Version(1), progress: progress.expect("it is due"), omitted: 0 })
}

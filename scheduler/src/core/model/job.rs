//! A stored job: its fixed specification, its progress, and the ids of its versions and deliveries.

use std::sync::Arc;

use jiff::Timestamp;

use super::key::Target;
use super::plan::{Plan, Progress};
use super::request::Request;

/// Upper bound on the bytes that times, counters and field tags add to an encoded job.
const OVERHEAD: usize = 224;

/// A stub keeps content of up to this many bytes, because a copy of the job without it would need more memory than it
/// saves.
const KEPT_CONTENT: usize = 256;

/// Content above this many bytes is replicated and stored in parts, so that a large job does not delay the others.
pub const MAX_INLINE: usize = 256 << 10;
/// Size in bytes of each part of an upload but the last. The layout of the stored rows depends on this value.
pub const PART: usize = 512 << 10;

/// Identifies an upload: the content of one large job, which is stored in parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UploadId(pub u64);

/// Refers to the content of a large job, which is stored in parts apart from the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upload {
    pub id: UploadId,
    pub size: usize,
}

/// Identifies one stored instance of a job. Each job that is created or replaced gets the next higher version, which is
/// the same on all replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u64);

/// The part of a job that does not change until the job is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    /// The job's unique key in the store, which [`Target::key`] builds from its target and name.
    pub key: Arc<str>,
    pub target: Target,
    /// Name of the workflow or activity, for its concurrency limit.
    pub concurrency_key: Option<Arc<str>>,
    pub plan: Plan,
    /// Payload and metadata. The core does not read them.
    pub content: Arc<[u8]>,
    /// Set for a large job whose content is stored in parts. `content` is then empty.
    pub upload: Option<Upload>,
}

/// A job and its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub spec: Arc<Spec>,
    pub version: Version,
    pub progress: Progress,
    /// If this is a [stub](Job::stub), the number of content bytes that were left out. Otherwise 0.
    pub omitted: usize,
}

/// Identifies one delivery of a job, and orders deliveries by due time. Two triggers are equal only for the same
/// attempt at the same tick of the same version, so a result that arrives late or twice counts once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Trigger {
    /// When the delivery is due.
    pub due: Timestamp,
    pub version: Version,
    /// Number of finished ticks before this one.
    pub count: u32,
    /// Failed deliveries of this tick before this one.
    pub attempts: u32,
}

impl Trigger {
    /// A lower bound that sorts before every real trigger.
    pub const FIRST: Self = Self::at(Timestamp::MIN, Version(0));

    /// A lower bound for range scans: the smallest trigger with this due time and version.
    pub(in crate::core) const fn at(due: Timestamp, version: Version) -> Self {
        Self { due, version, count: 0, attempts: 0 }
    }
}

impl Spec {
    /// The job's name as the request gave it, which is its key without the prefix of its target.
    pub fn name(&self) -> &str {
        self.key.strip_prefix(&self.target.prefix()).unwrap_or(&self.key)
    }

    /// The bytes that the job counts against quotas, including content that is stored in parts.
    pub fn size(&self) -> usize {
        self.inline_size() + self.upload.map_or(0, |upload| upload.size)
    }

    /// Upper bound on the encoded size in bytes, without content that is stored in parts.
    pub fn inline_size(&self) -> usize {
        let Request { schedule, due_time, ttl, .. } = &self.plan.request;
        let texts: usize = [schedule, due_time, ttl].into_iter().flatten().map(String::len).sum();
        let concurrency_key = self.concurrency_key.as_ref().map_or(0, |key| key.len());
        self.key.len() + self.content.len() + texts + concurrency_key + OVERHEAD
    }
}

impl Job {
    /// Returns a *stub*: the job without its content, to save memory.
    /// [`JobView::restored`](crate::core::JobView::restored) reads the content again. A job with very little content is
    /// returned unchanged.
    pub fn stub(self: &Arc<Self>) -> Arc<Self> {
        if self.spec.content.len() <= KEPT_CONTENT {
            return self.clone();
        }
        let spec = Spec { content: Arc::default(), ..Spec::clone(&self.spec) };
        Arc::new(Self { spec: spec.into(), omitted: self.spec.content.len(), ..**self })
    }

    /// Upper bound on the size in bytes of the job in a delivery or a stored row. For a stub, this includes the omitted
    /// content.
    pub fn inline_size(&self) -> usize {
        self.spec.inline_size() + self.omitted
    }

    /// Returns a minimal copy that still identifies a delivery in flight. It lacks the content, and the texts of the
    /// schedule, due time and TTL.
    pub fn emptied(&self) -> Arc<Self> {
        let Spec { key, target, concurrency_key, plan, content: _, upload: _ } = &*self.spec;
        let Request { repeats, failure_policy, .. } = plan.request;
        let request = Request { repeats, failure_policy, ..Request::default() };
        let spec = Spec {
            key: key.clone(),
            target: target.clone(),
            concurrency_key: concurrency_key.clone(),
            plan: Plan { request, ..*plan },
            content: Arc::default(),
            upload: None,
        };
        Arc::new(Self { spec: spec.into(), ..*self })
    }

    pub fn trigger(&self) -> Trigger {
        let Progress { counter, due, .. } = self.progress;
        Trigger { due, version: self.version, count: counter.count, attempts: counter.attempts }
    }

    /// The job's name as the request gave it, which is its key without the prefix of its target.
    pub fn name(&self) -> &str {
        self.spec.name()
    }
}

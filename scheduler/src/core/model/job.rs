//! A stored job.

use std::sync::Arc;

use jiff::Timestamp;

use super::key::Target;
use super::plan::{Plan, Progress};
use super::request::Request;

/// Bytes of the times, counts and field tags of an encoded job at most.
const OVERHEAD: usize = 224;

/// Content up to this size needs less memory than a copy of its job without it.
const KEPT_CONTENT: usize = 256;

/// Content above this size is stored in parts, so that it delays no other job.
pub const MAX_INLINE: usize = 256 << 10;
/// Size of each part but the last. Rows depend on it.
pub const PART: usize = 512 << 10;

/// Identifies the parts of one content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UploadId(pub u64);

/// Content that is stored in parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upload {
    pub id: UploadId,
    pub size: usize,
}

/// Distinguishes a job from earlier ones with the same key. It is the same on all replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u64);

/// The part of a job that does not change until the job is replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    /// See [`Target::key`].
    pub key: Arc<str>,
    pub target: Target,
    /// Name of the workflow or activity, for its concurrency limit.
    pub concurrency_key: Option<Arc<str>>,
    pub plan: Plan,
    /// Payload and metadata. The core does not read them.
    pub content: Arc<[u8]>,
    /// Where the content is, if it is not here.
    pub upload: Option<Upload>,
}

/// A job and its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub spec: Arc<Spec>,
    pub version: Version,
    pub progress: Progress,
    /// Bytes of content that a [stub](Job::stub) lacks.
    pub omitted: usize,
}

/// Identifies a delivery of a job. Two are equal only if they are the same attempt at the same tick of the same
/// version, so that a result that comes late or twice counts once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Trigger {
    /// When it is due.
    pub due: Timestamp,
    pub version: Version,
    /// Ticks before this one.
    pub count: u32,
    /// Failed deliveries of this tick before this one.
    pub attempts: u32,
}

impl Trigger {
    /// Comes before every delivery.
    pub const FIRST: Self = Self::at(Timestamp::MIN, Version(0));

    /// Comes before the deliveries of this version at this time, and after all earlier ones.
    pub(in crate::core) const fn at(due: Timestamp, version: Version) -> Self {
        Self { due, version, count: 0, attempts: 0 }
    }
}

impl Spec {
    /// The name in the request.
    pub fn name(&self) -> &str {
        self.key.strip_prefix(&self.target.prefix()).unwrap_or(&self.key)
    }

    /// Its part of the size limit of the store.
    pub fn size(&self) -> usize {
        self.inline_size() + self.upload.map_or(0, |upload| upload.size)
    }

    /// Its bytes when it is encoded, at most. Those of an upload do not count.
    pub fn inline_size(&self) -> usize {
        let Request { schedule, due_time, ttl, .. } = &self.plan.request;
        let texts: usize = [schedule, due_time, ttl].into_iter().flatten().map(String::len).sum();
        let concurrency_key = self.concurrency_key.as_ref().map_or(0, |key| key.len());
        self.key.len() + self.content.len() + texts + concurrency_key + OVERHEAD
    }
}

impl Job {
    /// The job without its content, which [`JobView::restored`](crate::core::JobView::restored) reads again.
    pub fn stub(self: &Arc<Self>) -> Arc<Self> {
        if self.spec.content.len() <= KEPT_CONTENT {
            return self.clone();
        }
        let spec = Spec { content: Arc::default(), ..Spec::clone(&self.spec) };
        Arc::new(Self { spec: spec.into(), omitted: self.spec.content.len(), ..**self })
    }

    /// Bytes of the job in a delivery or a row, even if this is a stub.
    pub fn inline_size(&self) -> usize {
        self.spec.inline_size() + self.omitted
    }

    /// The job without content, schedule and texts, for a delivery that is under way.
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

    /// The name in the request.
    pub fn name(&self) -> &str {
        self.spec.name()
    }
}

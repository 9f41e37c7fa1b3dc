//! All jobs and their progress.
//!
//! Raft's state machine applies [`JobRecord`]s in log order. Everything that depends on a clock, a parser or random
//! numbers is decided before a record is proposed, so that replicas of different builds have the same state.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Deref;
use std::sync::Arc;

use jiff::Timestamp;
use prost::Message as _;
use proto::jobs::v1::{Header, UnusedUpload};

use super::idempotency::{RecentRequests, RequestId};
use super::job_view::JobView;
use super::rows::Rows;
use super::sizes::{NoRoom, Quotas, Sizes, Usage, subtract};
use super::{encoding, layout};
use crate::core::model::job::{Job, PART, Spec, Trigger, Upload, UploadId, Version};
use crate::core::model::key::{self, Destination, Target};
use crate::core::model::plan::{Begin, Plan, Progress};
use crate::core::model::request::Request;

/// What a `Put` does if a job with the same key exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// The new job replaces the existing one.
    Replace,
    /// The existing job stays, and the new one is refused.
    Keep,
}

/// A change that all replicas apply in the same order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobRecord {
    /// Creates or replaces a job.
    Put {
        spec: Arc<Spec>,
        /// The first tick. With `None`, no job is stored, and a job that would have been replaced is deleted.
        progress: Option<Progress>,
        existing: Existing,
        /// Makes retries idempotent: if a record with this id was applied recently, this one changes nothing.
        request: Option<RequestId>,
    },
    /// Deletes the job with this key.
    Delete(Arc<str>),
    /// Sets the job's progress, usually at the end of a delivery. It is ignored unless `trigger` is the job's current
    /// delivery.
    Settle {
        key: Arc<str>,
        trigger: Trigger,
        /// The next delivery; `None` deletes the job.
        progress: Option<Progress>,
    },
    /// Appends a part to an *upload*, the content of a large job. The job's `Put` follows the last part.
    Part { upload: UploadId, namespace: Arc<str>, data: Arc<[u8]> },
    /// Deletes the parts of an upload that no job will use.
    Discard(UploadId),
}

impl JobRecord {
    /// Key of the changed job.
    pub fn key(&self) -> Option<&str> {
        match self {
            Self::Put { spec, .. } => Some(&spec.key),
            Self::Delete(key) | Self::Settle { key, .. } => Some(key),
            Self::Part { .. } | Self::Discard(_) => None,
        }
    }

    /// The job that a `Put` needs room for. `None` for other records, and for an empty `Put` that stands for a
    /// deletion.
    pub fn spec(&self) -> Option<&Arc<Spec>> {
        let Self::Put { spec, progress, .. } = self else { return None };
        // A deletion needs no room.
        (progress.is_some() || !spec.content.is_empty() || spec.upload.is_some()).then_some(spec)
    }

    /// Returns the same change with a request id, so that it has no effect when `request` is retried.
    ///
    /// `Put` is the only record whose id every release understands. So a deletion becomes the `Put` of an empty job
    /// without a tick, and the other records are returned unchanged.
    #[must_use]
    pub fn once(mut self, request: RequestId) -> Self {
        if let Self::Delete(key) = &self
            && let Some(target) = Target::before(key)
        {
            let plan = Plan { request: Request::default(), begin: Begin::After(Timestamp::UNIX_EPOCH), expiry: None };
            let spec =
                Spec { key: key.clone(), target, concurrency_key: None, plan, content: Arc::default(), upload: None };
            self = Self::Put { spec: spec.into(), progress: None, existing: Existing::Replace, request: None };
        }
        if let Self::Put { spec, request: id, .. } = &mut self {
            id.get_or_insert(request.for_job(&spec.key));
        }
        self
    }

    /// Makes a `Put` skip a long backlog of ticks from before `now`, when the job was not stored yet. Returns whether
    /// it skipped any.
    pub fn skip_backlog(&mut self, now: Timestamp) -> bool {
        let Self::Put { spec, progress: Some(progress), .. } = self else { return false };
        spec.plan.without_backlog(progress, now).map(|skipped| *progress = skipped).is_some()
    }

    /// Namespace of the changed job.
    pub fn namespace(&self) -> &str {
        if let Self::Part { namespace, .. } = self { namespace } else { key::namespace(self.key().unwrap_or_default()) }
    }

    /// Moves the content of a `Put` into the upload `id`. Returns the `Part` records, which must be written before the
    /// `Put`.
    pub fn take_parts(&mut self, id: UploadId) -> impl Iterator<Item = Self> + use<> {
        let (mut content, mut namespace): (Arc<[u8]>, Arc<str>) = Default::default();
        if let Self::Put { spec, .. } = self {
            let spec = Arc::make_mut(spec);
            (content, namespace) = (std::mem::take(&mut spec.content), spec.target.destination.namespace.clone());
            spec.upload = Some(Upload { id, size: content.len() }).filter(|upload| upload.size > 0);
        }
        (0..content.len()).step_by(PART).map(move |from| {
            let data = content[from..content.len().min(from + PART)].into();
            Self::Part { upload: id, namespace: namespace.clone(), data }
        })
    }
}

/// The state of a job before and after a record was applied. `None` means that the job does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub before: Option<Arc<Job>>,
    pub after: Option<Arc<Job>>,
}

impl Change {
    /// Saves memory by turning `before` into a stub without content, and `after` too unless it is a newly stored
    /// version.
    #[must_use]
    pub fn without_old_content(self) -> Self {
        let is_old = |job: &Job| self.before.as_ref().is_some_and(|before| before.version == job.version);
        let after = self.after.map(|job| if is_old(&job) { job.stub() } else { job });
        Self { before: self.before.as_ref().map(Job::stub), after }
    }
}

/// A job with this key exists, and the request does not allow overwriting it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("job already exists: '{0}'")]
pub struct AlreadyExists(pub Arc<str>);

/// The replicated state of all jobs, which records modify. It dereferences to a [`JobView`] for reading.
#[derive(Clone, Debug, Default)]
pub struct Jobs {
    view: JobView,
    requests: RecentRequests,
    /// Size in bytes of the jobs and unused uploads of each namespace.
    sizes: HashMap<Arc<str>, usize>,
    /// The sum of `sizes`.
    size: usize,
    /// Namespace and size of the uploads that no job has yet.
    uploads: BTreeMap<UploadId, (Arc<str>, usize)>,
}

impl Deref for Jobs {
    type Target = JobView;

    fn deref(&self) -> &JobView {
        &self.view
    }
}

impl Jobs {
    /// Restores the state from `rows` and from the result of [`Self::header`]. Both must be from the same moment.
    pub fn open(rows: Rows, header: Header) -> Self {
        let size = |(namespace, size): (String, u64)| (namespace.into(), size.try_into().unwrap_or(usize::MAX));
        let sizes: HashMap<_, _> = header.sizes.into_iter().map(size).collect();
        let upload = |UnusedUpload { upload, namespace }| {
            let Upload { id, size } = encoding::read_upload(upload.unwrap_or_default());
            (id, (namespace.into(), size))
        };
        Self {
            view: JobView { rows, last_version: Version(header.last_version) },
            requests: header.requests.into_iter().map(RequestId).collect(),
            size: sizes.values().sum(),
            sizes,
            uploads: header.uploads.into_iter().map(upload).collect(),
        }
    }

    /// Returns the state that is not in the rows, to be saved with them: the last version, recent request ids, sizes
    /// and unused uploads.
    pub fn header(&self) -> Header {
        let upload = |(id, (namespace, size)): (&UploadId, &(Arc<str>, usize))| UnusedUpload {
            upload: Some(encoding::write_upload(Upload { id: *id, size: *size })),
            namespace: namespace.to_string(),
        };
        Header {
            last_version: self.view.last_version.0,
            requests: self.requests.ids().map(|request| request.0).collect(),
            sizes: self.sizes.iter().map(|(namespace, size)| (namespace.to_string(), *size as u64)).collect(),
            uploads: self.uploads.iter().map(upload).collect(),
            ..Header::default()
        }
    }

    /// Adds a job from a snapshot in format 1, the older store format, keeping its version.
    pub fn restore(&mut self, job: Job) {
        self.change(None, Some(job));
    }

    /// The jobs as they are now.
    pub fn view(&self) -> JobView {
        self.view.clone()
    }

    /// Mutable access to the rows, for writing checkpoints.
    pub fn rows_mut(&mut self) -> &mut Rows {
        &mut self.view.rows
    }

    /// Total size in bytes of all jobs and unused uploads; see [`Spec::size`].
    pub fn size(&self) -> usize {
        self.size
    }

    /// All namespaces with jobs or unused uploads.
    pub fn namespaces(&self) -> BTreeSet<Arc<str>> {
        self.sizes.keys().cloned().collect()
    }

    /// The uploads that no job has yet.
    pub fn unused_uploads(&self) -> impl Iterator<Item = UploadId> {
        self.uploads.keys().copied()
    }

    /// Whether all parts of the job's upload have been stored. True for a job without an upload.
    pub fn has_parts(&self, spec: &Spec) -> bool {
        spec.upload.is_none_or(|upload| self.uploads.get(&upload.id).is_some_and(|(_, size)| *size == upload.size))
    }

    /// Checks that `specs` fit into the quotas, on top of the stored jobs and of `others`, the new jobs that will be
    /// stored in the same log entry. On success their sizes are added to `others`; on failure none is. A job that
    /// replaces another one needs room only for the difference.
    pub fn make_room<'a>(
        &self,
        specs: impl IntoIterator<Item = &'a Spec>,
        others: &mut Sizes,
        quotas: &Quotas,
    ) -> Result<(), NoRoom> {
        let mut added = Vec::new();
        for spec in specs {
            let destination = &spec.target.destination;
            let used = Usage {
                total: self.size,
                namespace: self.sizes.get(&destination.namespace).copied().unwrap_or_default(),
                destination: if quotas.limits_each() { self.size_of(destination) } else { 0 },
            };
            let used = used + others.usage(destination);
            let is_largest = || self.sizes.values().all(|size| *size <= used.namespace);
            // The parts of an upload already count in the totals of the store and the namespace, but not yet in that of
            // the app or actor type.
            let check = |former: usize| {
                let more = |size: usize| size.saturating_sub(former);
                quotas.check(spec, (used, is_largest), more(spec.inline_size()), more(spec.size()))
            };
            let room = check(0).or_else(|no_room| check(self.get(&spec.key).ok_or(no_room)?.spec.size()));
            if let Err(no_room) = room {
                for (destination, size) in added {
                    others.subtract(destination, size);
                }
                return Err(no_room);
            }
            others.add(destination, spec.inline_size());
            added.push((destination, spec.inline_size()));
        }
        Ok(())
    }

    /// Applies a record, and returns the change to its job, if any. A retried request changes nothing, and neither does
    /// a late or repeated `Settle`. A `Put` whose upload is incomplete stores no job.
    pub fn apply(&mut self, record: JobRecord) -> Result<Option<Change>, AlreadyExists> {
        match record {
            JobRecord::Put { spec, progress, existing, request } => {
                let upload = spec.upload;
                let stored = self.put(spec, progress, existing, request);
                if let Some(unused) = upload {
                    self.discard(unused.id);
                }
                stored
            }
            JobRecord::Delete(key) => Ok(self.change(self.get(&key), None)),
            JobRecord::Settle { key, trigger, progress } => {
                let Some(job) = self.get(&key).filter(|job| job.trigger() == trigger) else { return Ok(None) };
                let after = progress.map(|progress| Job { progress, ..Job::clone(&job) });
                Ok(self.change(Some(job), after))
            }
            JobRecord::Part { upload, namespace, data } => {
                let (namespace, size) = self.uploads.entry(upload).or_insert((namespace, 0));
                *self.sizes.entry(namespace.clone()).or_default() += data.len();
                let part = *size / PART;
                (*size, self.size) = (*size + data.len(), self.size + data.len());
                self.view.rows.set(layout::part(upload, part).into(), Some(data), false);
                Ok(None)
            }
            JobRecord::Discard(upload) => {
                self.discard(upload);
                Ok(None)
            }
        }
    }

    fn put(
        &mut self,
        spec: Arc<Spec>,
        progress: Option<Progress>,
        existing: Existing,
        request: Option<RequestId>,
    ) -> Result<Option<Change>, AlreadyExists> {
        if request.is_some_and(|request| self.requests.has(request)) || !self.has_parts(&spec) {
            return Ok(None);
        }
        let before = self.get(&spec.key);
        if before.is_some() && existing == Existing::Keep {
            return Err(AlreadyExists(spec.key.clone()));
        }
        if let Some(request) = request {
            self.requests.add(request);
        }
        if let Some(used) = spec.upload.filter(|_| progress.is_some()) {
            self.take_upload(used.id);
        }
        self.view.last_version.0 += 1;
        let version = self.view.last_version;
        Ok(self.change(before, progress.map(|progress| Job { spec, version, progress, omitted: 0 })))
    }

    /// Removes an upload from the unused ones.
    fn take_upload(&mut self, id: UploadId) -> Option<Upload> {
        let (namespace, size) = self.uploads.remove(&id)?;
        self.size -= size;
        subtract(&mut self.sizes, &namespace, size);
        Some(Upload { id, size })
    }

    fn discard(&mut self, id: UploadId) {
        if let Some(upload) = self.take_upload(id) {
            self.remove_parts(upload);
        }
    }

    fn remove_parts(&mut self, Upload { id, size }: Upload) {
        for part in 0..size.div_ceil(PART) {
            self.view.rows.set(layout::part(id, part).into(), None, true);
        }
    }

    /// Replaces the stored job `before` with `after`, and updates the due-time index and the sizes.
    fn change(&mut self, before: Option<Arc<Job>>, after: Option<Job>) -> Option<Change> {
        let after = after.map(Arc::new);
        let rows = &mut self.view.rows;
        let value = after.as_ref().map(|job| encoding::write_job(job).encode_to_vec().into());
        rows.set(layout::job(&before.as_ref().or(after.as_ref())?.spec.key).into(), value, before.is_some());
        let due = |job: &Job| layout::due(&job.spec.target.destination, &job.trigger()).into();
        if let Some(job) = &before {
            rows.set(due(job), None, true);
        }
        if let Some(job) = &after {
            rows.set(due(job), Some(job.spec.key.as_bytes().into()), false);
        }
        let version = |job: &Option<Arc<Job>>| job.as_ref().map(|job| job.version);
        if version(&before) != version(&after) {
            if let Some(job) = &after {
                self.count(&job.spec.target.destination, job.spec.size(), 0);
            }
            if let Some(job) = &before {
                self.count(&job.spec.target.destination, 0, job.spec.size());
                job.spec.upload.into_iter().for_each(|upload| self.remove_parts(upload));
            }
        }
        Some(Change { before, after })
    }

    fn count(&mut self, destination: &Destination, more: usize, less: usize) {
        self.size = self.size + more - less;
        *self.sizes.entry(destination.namespace.clone()).or_default() += more;
        subtract(&mut self.sizes, &destination.namespace, less);
        let former = self.size_of(destination);
        let size = (former + more).saturating_sub(less) as u64;
        let value = (size > 0).then(|| size.to_be_bytes().into());
        self.view.rows.set(layout::size(destination).into(), value, former > 0);
    }
}

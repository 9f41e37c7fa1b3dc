//! Read access to the stored jobs: by key, by key prefix, and by due time.

use std::sync::Arc;

use jiff::Timestamp;
use prost::Message as _;

use super::encoding::{self, Unreadable};
use super::layout;
use super::rows::{Bytes, DiskError, Rows, end_of};
use crate::core::model::job::{Job, PART, Spec, Trigger, Upload, Version};
use crate::core::model::key::Destination;
use crate::core::model::selection::Selection;

/// Maximum number of parked jobs that a read reports. A parked job is never due, because its schedule cannot be parsed.
const MAX_PARKED: usize = 100;

/// The dispatcher's request to read the next jobs of a destination (an app or actor type), in the order of their due
/// times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    pub destination: Destination,
    /// A sequence number that tells this read from earlier ones.
    pub number: u64,
    /// The position at which to start, inclusive.
    pub from: Trigger,
    /// Jobs that are due after this time are left out.
    pub until: Timestamp,
    /// Size in bytes after which no more jobs are added.
    pub max: usize,
    /// If set, exactly these jobs are read, as stubs without large content, and `from`, `until` and `max` are ignored.
    pub only: Option<Limited>,
}

/// Names specific jobs to read: those that are next in line at the limit of one concurrency key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limited {
    pub concurrency_key: Option<Arc<str>>,
    pub triggers: Vec<Trigger>,
}

/// The answer to a [`Read`].
#[derive(Clone, Debug)]
pub struct Portion {
    pub read: Read,
    pub jobs: Vec<Arc<Job>>,
    /// Where the next read begins; `None` if there are no more jobs.
    pub next: Option<Trigger>,
    /// The destination's parked jobs, which are never due. Only a read from the very beginning reports them here.
    pub parked: Vec<Arc<Job>>,
}

/// An immutable snapshot of the jobs. Cloning it is cheap, so reads that may wait for the disk can work on a clone
/// without holding a lock.
#[derive(Clone, Debug, Default)]
pub struct JobView {
    pub(in crate::core) rows: Rows,
    pub(in crate::core) last_version: Version,
}

impl JobView {
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Fails if any read so far has met a disk error. Such errors make jobs look absent, so call this before trusting a
    /// result.
    pub fn check(&self) -> Result<(), DiskError> {
        self.rows.check()
    }

    /// Returns a clone whose read errors do not make the original's `check` fail. A reader can then meet damage without
    /// stopping the replica.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self { rows: self.rows.apart(), ..*self }
    }

    /// The highest version that has been assigned so far. No stored job has a higher one.
    pub fn last_version(&self) -> Version {
        self.last_version
    }

    /// Total size in bytes of the jobs for a destination.
    pub fn size_of(&self, destination: &Destination) -> usize {
        let size = self.rows.get(&layout::size(destination)).and_then(|size| size.first_chunk().copied());
        size.map_or(0, |size| u64::from_be_bytes(size).try_into().unwrap_or(usize::MAX))
    }

    pub fn get(&self, key: &str) -> Option<Arc<Job>> {
        self.decode(&self.rows.get(&layout::job(key))?)
    }

    fn decode(&self, row: &[u8]) -> Option<Arc<Job>> {
        let job = proto::jobs::v1::Job::decode(row).map_err(Unreadable::from).and_then(encoding::read_job);
        self.rows.readable(job.map(Arc::new).map_err(|error| DiskError(format!("a job is corrupt: {error}"))))
    }

    /// Whether the store has moved past this state of a job: the job has progressed, or was replaced or deleted.
    /// Returns false if this replica's log has not reached that state yet.
    pub fn has_outdated(&self, job: &Job) -> bool {
        let place = |job: &Job| (job.version, job.progress.counter.count, job.progress.counter.attempts);
        job.version <= self.last_version && self.get(&job.spec.key).is_none_or(|stored| place(&stored) > place(job))
    }

    /// Selected jobs, in the order of their keys.
    pub fn list(&self, selection: &Selection) -> impl Iterator<Item = Arc<Job>> {
        self.list_from(selection, &selection.prefix)
    }

    /// Like [`Self::list`], without the keys before `from`.
    pub fn list_from(&self, selection: &Selection, from: &str) -> impl Iterator<Item = Arc<Job>> {
        let rows = self.rows.range(&layout::job(from), end_of(&layout::job(&selection.prefix)));
        rows.filter_map(|(_, row)| self.decode(&row)).filter(|job| selection.includes(&job.spec))
    }

    /// All jobs, in the order of their keys.
    pub fn all(&self) -> impl Iterator<Item = Arc<Job>> {
        let all = layout::job("");
        self.rows.range(&all, end_of(&all)).filter_map(|(_, row)| self.decode(&row))
    }

    /// Reads the parts of a large job's content in order. Yields `None` for a part that does not exist.
    pub fn parts(&self, Upload { id, size }: Upload) -> impl Iterator<Item = Option<Bytes>> {
        (0..size.div_ceil(PART)).map(move |part| self.rows.get(&layout::part(id, part)))
    }

    /// Adds the omitted content back to a [stub](Job::stub), and returns any other job unchanged. `None` if this view
    /// does not have that version of the job.
    pub fn restored(&self, job: Arc<Job>) -> Option<Arc<Job>> {
        if job.omitted == 0 {
            return Some(job);
        }
        let stored = self.get(&job.spec.key).filter(|stored| stored.version == job.version)?;
        Some(Arc::new(Job { spec: stored.spec.clone(), omitted: 0, ..*job }))
    }

    /// Reads a large job's content from the byte offset `from` to its end, skipping the parts before. `None` if a part
    /// is missing.
    pub fn content_from(&self, Upload { id, size }: Upload, from: usize) -> Option<Vec<u8>> {
        let parts = (from / PART..size.div_ceil(PART)).map(|part| self.rows.get(&layout::part(id, part)));
        Some(parts.collect::<Option<Vec<_>>>()?.concat().get(from % PART..)?.to_vec())
    }

    /// Returns the job with its whole content, read from the store if the job is a stub or is stored in parts. `None`
    /// if this view does not have that content.
    pub fn whole(&self, job: Arc<Job>) -> Option<Arc<Job>> {
        let job = self.restored(job)?;
        let Some(upload) = job.spec.upload else { return Some(job) };
        let mut content = Vec::with_capacity(upload.size);
        for part in self.parts(upload) {
            content.extend_from_slice(&part?);
        }
        let spec = Spec { content: content.into(), upload: None, ..Spec::clone(&job.spec) };
        Some(Arc::new(Job { spec: spec.into(), ..*job }))
    }

    pub fn read(&self, read: Read) -> Portion {
        if let Some(Limited { triggers, .. }) = &read.only {
            let stub =
                |trigger| Some(self.get_listed(&self.rows.get(&layout::due(&read.destination, trigger))?)?.stub());
            return Portion { jobs: triggers.iter().filter_map(stub).collect(), read, next: None, parked: Vec::new() };
        }
        let (mut jobs, mut size, mut next) = (Vec::new(), 0, None);
        for (trigger, key) in self.by_time(&read.destination, &read.from) {
            if trigger.due > read.until || size >= read.max {
                next = Some(trigger);
                break;
            }
            let job = self.get_listed(&key);
            size += job.as_ref().map_or(0, |job| job.spec.inline_size());
            jobs.extend(job);
        }
        let mut parked = Vec::new();
        if read.from == Trigger::FIRST && next.is_some() {
            let never = self.by_time(&read.destination, &Trigger::at(Timestamp::MAX, Version(0)));
            parked.extend(never.take(MAX_PARKED).filter_map(|(_, key)| self.get_listed(&key)));
        }
        Portion { read, jobs, next, parked }
    }

    /// All destinations that have jobs.
    pub fn destinations(&self) -> impl Iterator<Item = Destination> {
        let rows = self.rows.range(layout::SIZES, end_of(layout::SIZES));
        rows.filter_map(|(key, _)| layout::read_size(&key))
    }

    /// The due-time index entries of a destination's jobs that are due by `now`, the earliest first.
    pub fn due(&self, destination: &Destination, now: Timestamp) -> impl Iterator<Item = Trigger> {
        self.by_time(destination, &Trigger::FIRST)
            .map(|(trigger, _)| trigger)
            .take_while(move |trigger| trigger.due <= now)
    }

    /// Scans the due-time index of a destination from `from` on. Yields the position and the key of each job, the
    /// earliest first.
    fn by_time(&self, destination: &Destination, from: &Trigger) -> impl Iterator<Item = (Trigger, Bytes)> + use<'_> {
        let rows = self.rows.range(&layout::due(destination, from), end_of(&layout::all_due(destination)));
        rows.filter_map(|(place, key)| Some((layout::read_due(&place)?, key)))
    }

    /// Reads a job whose key comes from the due-time index. If the job is missing, that is recorded as damage.
    fn get_listed(&self, key: &[u8]) -> Option<Arc<Job>> {
        let key = String::from_utf8_lossy(key);
        self.rows.readable(self.get(&key).ok_or_else(|| DiskError(format!("the job {key:?} is due, but missing"))))
    }
}

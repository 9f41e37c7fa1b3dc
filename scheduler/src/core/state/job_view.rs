//! Reads stored jobs: by key, by prefix, and by the time at which they are due.

use std::sync::Arc;

use jiff::Timestamp;
use prost::Message as _;

use super::encoding::{self, Unreadable};
use super::layout;
use super::rows::{Bytes, DiskError, Rows, end_of};
use crate::core::model::job::{Job, PART, Spec, Trigger, Upload, Version};
use crate::core::model::key::Audience;
use crate::core::model::selection::Selection;

/// Largest number of suspended jobs that are reported for an audience.
const MAX_PARKED: usize = 100;

/// Asks for the next jobs of an audience.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    pub audience: Audience,
    /// Distinguishes it from earlier reads.
    pub number: u64,
    pub from: Trigger,
    /// Later jobs are left out.
    pub until: Timestamp,
    /// Size in bytes after which no more jobs are added.
    pub most: usize,
    /// Instead of all jobs in this time: some that wait for the limit of a concurrency key.
    pub only: Option<Limited>,
}

/// Deliveries that wait for one limit.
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
    /// Jobs that are never due. Only the first portion has them.
    pub parked: Vec<Arc<Job>>,
}

/// The jobs at one time. A copy takes almost no time, so reads that may wait for the disk need no lock.
#[derive(Clone, Debug, Default)]
pub struct JobView {
    pub(in crate::core) rows: Rows,
    pub(in crate::core) last_version: Version,
}

impl JobView {
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Fails if any read so far may have missed a job.
    pub fn check(&self) -> Result<(), DiskError> {
        self.rows.check()
    }

    /// A copy for a reader who may meet damage without stopping the replica.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self { rows: self.rows.apart(), ..*self }
    }

    /// The version of the job that was stored last.
    pub fn last_version(&self) -> Version {
        self.last_version
    }

    /// The size of the jobs for an audience.
    pub fn size_of(&self, audience: &Audience) -> usize {
        let size = self.rows.get(&layout::size(audience)).and_then(|size| size.first_chunk().copied());
        size.map_or(0, |size| u64::from_be_bytes(size).try_into().unwrap_or(usize::MAX))
    }

    pub fn get(&self, key: &str) -> Option<Arc<Job>> {
        self.decode(&self.rows.get(&layout::job(key))?)
    }

    fn decode(&self, row: &[u8]) -> Option<Arc<Job>> {
        let job = proto::jobs::v1::Job::decode(row).map_err(Unreadable::from).and_then(encoding::read_job);
        self.rows.readable(job.map(Arc::new).map_err(|error| DiskError(format!("a job is damaged: {error}"))))
    }

    /// Whether a job was settled, replaced or deleted since it was like this. The log may also be behind it.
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

    /// The parts of an upload in order; `None` for those that do not exist.
    pub fn parts(&self, Upload { id, size }: Upload) -> impl Iterator<Item = Option<Bytes>> {
        (0..size.div_ceil(PART)).map(move |part| self.rows.get(&layout::part(id, part)))
    }

    /// The job of a [stub](Job::stub). `None` if it is not stored in this view.
    pub fn restored(&self, job: Arc<Job>) -> Option<Arc<Job>> {
        if job.omitted == 0 {
            return Some(job);
        }
        let stored = self.get(&job.spec.key).filter(|stored| stored.version == job.version)?;
        Some(Arc::new(Job { spec: stored.spec.clone(), omitted: 0, ..*job }))
    }

    /// The content of an upload from the byte `from` on. Reads only the parts that have it.
    pub fn content_from(&self, Upload { id, size }: Upload, from: usize) -> Option<Vec<u8>> {
        let parts = (from / PART..size.div_ceil(PART)).map(|part| self.rows.get(&layout::part(id, part)));
        Some(parts.collect::<Option<Vec<_>>>()?.concat().get(from % PART..)?.to_vec())
    }

    /// The job with its whole content. `None` if it lacks some, and is not stored in this view.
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
            let stub = |trigger| Some(self.get_listed(&self.rows.get(&layout::due(&read.audience, trigger))?)?.stub());
            return Portion { jobs: triggers.iter().filter_map(stub).collect(), read, next: None, parked: Vec::new() };
        }
        let (mut jobs, mut size, mut next) = (Vec::new(), 0, None);
        for (trigger, key) in self.by_time(&read.audience, &read.from) {
            if trigger.due > read.until || size >= read.most {
                next = Some(trigger);
                break;
            }
            let job = self.get_listed(&key);
            size += job.as_ref().map_or(0, |job| job.spec.inline_size());
            jobs.extend(job);
        }
        let mut parked = Vec::new();
        if read.from == Trigger::FIRST && next.is_some() {
            let never = self.by_time(&read.audience, &Trigger::at(Timestamp::MAX, Version(0)));
            parked.extend(never.take(MAX_PARKED).filter_map(|(_, key)| self.get_listed(&key)));
        }
        Portion { read, jobs, next, parked }
    }

    /// All audiences that have jobs.
    pub fn audiences(&self) -> impl Iterator<Item = Audience> {
        let rows = self.rows.range(layout::SIZES, end_of(layout::SIZES));
        rows.filter_map(|(key, _)| layout::read_size(&key))
    }

    /// The deliveries of an audience that are due by `now`, the earliest first.
    pub fn due(&self, audience: &Audience, now: Timestamp) -> impl Iterator<Item = Trigger> {
        self.by_time(audience, &Trigger::FIRST)
            .map(|(trigger, _)| trigger)
            .take_while(move |trigger| trigger.due <= now)
    }

    /// The keys of the jobs of an audience, the earliest first.
    fn by_time(&self, audience: &Audience, from: &Trigger) -> impl Iterator<Item = (Trigger, Bytes)> + use<'_> {
        let rows = self.rows.range(&layout::due(audience, from), end_of(&layout::all_due(audience)));
        rows.filter_map(|(place, key)| Some((layout::read_due(&place)?, key)))
    }

    fn get_listed(&self, key: &[u8]) -> Option<Arc<Job>> {
        let key = String::from_utf8_lossy(key);
        self.rows.readable(self.get(&key).ok_or_else(|| DiskError(format!("the job {key:?} is due, but missing"))))
    }
}

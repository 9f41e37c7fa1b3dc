//! Recovers the readable jobs from a corrupt store, and reports what could not be read.
//!
//! It loads the last checkpoint of the jobs, and then replays the Raft log after it. If the checkpoint has unreadable
//! ranges, older log entries may fill these gaps. When in doubt, a job is kept, so it may be delivered again.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use prost::Message as _;
use proto::jobs::v1::Header;
use raft::{Remains, Salvaged};
use runtime::BoxError;

use super::{ReplicatedState, free_memory};
use crate::core::state::{encoding, layout};
use crate::core::{
    Bytes, DiskError, Existing, Job, JobRecord, Jobs, PART, RowTable, Rows, Spec, Trigger, UploadId, Version,
    readable_rows,
};
use crate::storage::codec;
use crate::storage::volume::Volume;

/// Maximum number of lost jobs that the report names, and likewise of unreadable parts.
const MAX_NAMED: usize = 5000;

struct Salvage {
    jobs: Jobs,
    /// The keys of jobs that are known to have existed, but cannot be recovered.
    lost: BTreeSet<Arc<str>>,
    /// Descriptions of the unreadable parts, whose jobs may be unknown.
    gaps: Vec<String>,
    /// For each job that was recovered from the log, a lower bound on its original version. Salvaged jobs get new
    /// versions, so this is needed to skip `Settle` records that belong to an earlier job with the same key.
    versions: HashMap<Arc<str>, Version>,
    /// A lower bound on the last version that the original store had assigned at this point of the replay.
    last_version: Version,
}

impl ReplicatedState {
    /// Builds a new state on `volume` from what is readable in `checkpoint` and `remains`. Also returns the report for
    /// the user, in lines. Damage is not an error; only a failure of `volume` is.
    pub fn salvage(
        volume: &Arc<dyn Volume>,
        checkpoint: Result<Option<Arc<dyn RowTable>>, DiskError>,
        remains: &Remains,
    ) -> Result<(Self, Vec<String>), BoxError> {
        let jobs = Jobs::open(Rows::on(volume.empty()?), Header::default());
        let (lost, gaps, versions, last_version) = Default::default();
        let mut salvage = Salvage { jobs, lost, gaps, versions, last_version };
        let saved = match (&remains.snapshot, checkpoint) {
            (Some((snapshot, last)), _) => salvage.take_snapshot(snapshot).map(|()| last.map(|id| id.index))?,
            (None, Ok(Some(table))) => salvage.take_checkpoint(&*table)?,
            (None, Err(DiskError(what))) if remains.has_folder => {
                salvage.gaps.push(format!("the checkpoint: {what}"));
                None
            }
            (None, _) => None,
        };
        salvage.take_log(remains, saved)?;
        salvage.gaps.extend(remains.faults.iter().cloned());
        if remains.faults.is_empty() && saved.is_some_and(|last| remains.ends_before(last)) {
            salvage.gaps.push("the end of the log, with all that came after the last checkpoint".into());
        }
        let report = salvage.report();
        salvage.jobs.check()?;
        Ok((Self { jobs: salvage.jobs, is_complete: true, ..Self::default() }, report))
    }
}

impl Salvage {
    fn apply(&mut self, record: JobRecord) -> Result<(), DiskError> {
        // `AlreadyExists` is ignored: the record was refused in the original store too.
        drop(self.jobs.apply(record));
        free_memory(&mut self.jobs)
    }

    fn put(&mut self, Job { spec, progress, .. }: Job) -> Result<(), DiskError> {
        self.apply(JobRecord::Put { spec, progress: Some(progress), existing: Existing::Replace, request: None })
    }

    fn take_snapshot(&mut self, snapshot: &[u8]) -> Result<(), DiskError> {
        let Ok((header, jobs)) = codec::read_jobs(snapshot.split_last().map_or(snapshot, |(_, jobs)| jobs)) else {
            self.gaps.push("the snapshot".into());
            return Ok(());
        };
        self.last_version = Version(header.last_version);
        for (number, job) in jobs.enumerate() {
            match job {
                Ok(job) => self.put(job)?,
                Err(error) => self.gaps.push(format!("job {number} of the snapshot: {error}")),
            }
        }
        Ok(())
    }

    /// Loads the readable jobs of a checkpoint. Returns the index of the last log entry that the checkpoint includes,
    /// if that is readable.
    fn take_checkpoint(&mut self, table: &dyn RowTable) -> Result<Option<u64>, DiskError> {
        let (mut last, mut gaps) = (Bytes::default(), Vec::new());
        for row in readable_rows(table, layout::JOBS) {
            let Some((key, job)) = row else {
                gaps.push(last.clone());
                continue;
            };
            last = key[layout::JOBS.len()..].into();
            self.take_job(table, &last, Some(job))?;
        }
        if !gaps.is_empty() {
            // The due-time index also lists the key of every job, so it shows which jobs were in the gaps.
            let mut knows_all = true;
            for row in readable_rows(table, layout::DUE) {
                match row {
                    Some((_, key)) if self.jobs.get(&String::from_utf8_lossy(&key)).is_some() => {}
                    Some((_, key)) => {
                        self.take_job(table, &key, table.get(&[layout::JOBS, &key].concat()).ok().flatten())?;
                    }
                    None => knows_all = false,
                }
            }
            let gap = |key: &Bytes| format!("jobs of the checkpoint after the key {:?}", String::from_utf8_lossy(key));
            self.gaps.extend(gaps.iter().filter(|_| !knows_all).map(gap));
        }
        let header = table.get(layout::HEADER).ok().flatten().and_then(|header| Header::decode(&*header).ok());
        self.last_version = Version(header.map_or(0, |header| header.last_version));
        Ok(table.get(layout::META).ok().flatten().and_then(|meta| Remains::last_in(&meta)).map(|id| id.index))
    }

    fn take_job(&mut self, table: &dyn RowTable, key: &[u8], row: Option<Bytes>) -> Result<(), DiskError> {
        let job = row.and_then(|row| encoding::read_job(proto::jobs::v1::Job::decode(&*row).ok()?).ok());
        let Some(mut job) = job else {
            self.lost.insert(String::from_utf8_lossy(key).into());
            return Ok(());
        };
        if let Some(mut upload) = job.spec.upload {
            // Use a new upload id, because replaying the log may add the same parts again under the old one.
            let (former, namespace) = (upload.id, job.spec.target.destination.namespace.clone());
            upload.id = UploadId(rand::random());
            for part in 0..upload.size.div_ceil(PART) {
                let Ok(Some(data)) = table.get(&layout::part(former, part)) else {
                    self.lost.insert(job.spec.key.clone());
                    return Ok(());
                };
                self.apply(JobRecord::Part { upload: upload.id, namespace: namespace.clone(), data })?;
            }
            job.spec = Spec { upload: Some(upload), ..Spec::clone(&job.spec) }.into();
        }
        self.put(job)
    }

    /// Replays the readable part of the log. `saved` is the index of the last entry that the loaded jobs already
    /// include. Entries up to it are used only for jobs that are missing.
    fn take_log(&mut self, remains: &Remains, saved: Option<u64>) -> Result<(), DiskError> {
        let (has_gaps, mut before) = (!self.gaps.is_empty(), self.lost.clone());
        if saved.is_none() {
            // With no known checkpoint position, the whole log is replayed. If its beginning is intact, gaps in the
            // checkpoint do not matter.
            self.last_version = Version(0);
            self.gaps.retain(|_| matches!(remains.log().next(), Some(Salvaged::Lost(_)) | None));
        }
        for piece in remains.log() {
            let (index, entry) = match piece {
                Salvaged::Record(index, record) => (index, codec::read_entry(&record)),
                Salvaged::Lost(range) => {
                    let first = saved.map_or(0, |saved| saved + 1).max(*range.start());
                    self.gaps.extend(
                        (first <= *range.end()).then(|| format!("entries {first} to {} of the log", range.end())),
                    );
                    continue;
                }
            };
            let is_saved = Some(index) <= saved;
            let Ok(entry) = entry else {
                self.gaps.extend((!is_saved).then(|| format!("entry {index} of the log")));
                continue;
            };
            for record in entry.records {
                let is_missing = |key: &str| before.contains(key) || (has_gaps && self.jobs.get(key).is_none());
                if is_saved && !record.key().is_none_or(is_missing) {
                    continue;
                }
                before.extend(record.key().filter(|_| is_saved).map(Into::into));
                self.take_record(record, is_saved)?;
            }
        }
        let unused: Vec<_> = self.jobs.unused_uploads().collect();
        unused.into_iter().try_for_each(|upload| self.apply(JobRecord::Discard(upload)))
    }

    fn take_record(&mut self, mut record: JobRecord, is_saved: bool) -> Result<(), DiskError> {
        match &mut record {
            JobRecord::Put { spec, .. } if !self.jobs.has_parts(spec) => drop(self.lost.insert(spec.key.clone())),
            JobRecord::Put { spec, .. } => {
                let (key, before) = (spec.key.clone(), self.jobs.last_version());
                self.apply(record)?;
                if self.jobs.last_version() > before {
                    self.last_version.0 += u64::from(!is_saved);
                    self.lost.remove(&key);
                    self.versions.insert(key, if is_saved { Version(0) } else { self.last_version });
                }
                return Ok(());
            }
            JobRecord::Delete(key) => drop(self.lost.remove(key)),
            JobRecord::Settle { key, trigger, progress } => {
                let Some(job) = self.jobs.get(key) else {
                    if progress.is_none() {
                        self.lost.remove(key);
                    } else if !is_saved && !self.gaps.is_empty() && !self.versions.contains_key(key) {
                        self.lost.insert(key.clone());
                    }
                    return Ok(());
                };
                if self.versions.get(key).is_some_and(|least| trigger.version < *least) {
                    return Ok(());
                }
                *trigger = Trigger { version: job.version, ..*trigger };
            }
            JobRecord::Part { .. } | JobRecord::Discard(_) => {}
        }
        self.apply(record)
    }

    fn report(&self) -> Vec<String> {
        let mut lines: Vec<_> = self.gaps.iter().take(MAX_NAMED).map(|gap| format!("unreadable: {gap}")).collect();
        lines.extend(self.lost.iter().take(MAX_NAMED).map(|key| format!("lost: {key}")));
        let unknown = if self.gaps.is_empty() { "" } else { ", and whatever only the unreadable parts had" };
        lines.push(format!("jobs saved: {}, lost: {}{unknown}", self.jobs.all().count(), self.lost.len()));
        lines
    }
}

//! Restores jobs one by one through the etcd API, in the record format of upstream's scheduler.
//!
//! This serves two cases. One is restoring any backup into upstream's scheduler, whose jobs are outdated after a
//! rollback to it. The other is restoring a file of `dapr scheduler export` into either scheduler.

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Read as _, Write as _};
use std::iter::from_fn;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use futures::stream::{StreamExt as _, TryStreamExt as _, iter};
use job_backup::upstream::Record;
use job_backup::{Export, Reader};
use prost::Message as _;

use super::etcd::{Etcd, Stored};
use super::files::{complete, create, draft};
use crate::cluster::Cluster;
use crate::core::backup::{Readable, UPSTREAM_JOBS, readable_by_upstream};
use crate::core::output::words::{printable, some};

/// Max requests in flight. Concurrent requests share etcd's writes to its disk.
const AT_ONCE: usize = 32;

/// The format of a file with jobs, which depends on the program that wrote it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// A backup written by this project's scheduler.
    Backup,
    /// The jobs of upstream's scheduler that `restore --replace-jobs` saved before it deleted them.
    Replaced,
    /// A file written by `dapr scheduler export`.
    Export,
}

pub struct JobsFile {
    pub path: PathBuf,
    pub format: Format,
}

pub struct Restore<'a> {
    pub cluster: &'a Cluster,
    pub etcd: Etcd,
    pub file: &'a JobsFile,
    /// Whether to print the names of the jobs that the scheduler has already.
    pub names_existing: bool,
}

fn name_of(record: &Record) -> String {
    String::from_utf8_lossy(&record.name).into()
}

/// Reads the next length-prefixed record of a file in the format `Replaced`; `None` at its end.
fn next_saved(file: &mut BufReader<File>) -> Result<Option<Record>> {
    if file.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let (mut length, mut bytes) = ([0; 8], Vec::new());
    file.read_exact(&mut length)?;
    let length = u64::from_be_bytes(length);
    ensure!(file.take(length).read_to_end(&mut bytes)? as u64 == length, "the file ends in the middle of a job");
    Ok(Some(Record::decode(&*bytes)?))
}

impl Restore<'_> {
    /// Stores the file's jobs that the scheduler lacks. With `replaces`, all jobs of the scheduler are saved and
    /// deleted first.
    pub async fn run(&self, replaces: bool, is_dry_run: bool) -> Result<()> {
        self.warn_of_running_apps().await;
        // Read the whole file first, so that no job is deleted if the file turns out to be corrupt.
        let total = self.survey().with_context(|| format!("cannot read {}", self.file.path.display()))?;
        let present = self.etcd.count().await?;
        let whose = if self.etcd.is_upstreams { "upstream's" } else { "the" };
        eprintln!("jobs in the backup: {total}, in {whose} scheduler: {present}");
        if self.etcd.is_upstreams && !replaces && present > 0 {
            eprintln!(
                "note: the scheduler's jobs stay; if a rollback has brought back outdated ones, use --replace-jobs"
            );
        }
        if is_dry_run {
            let first = if replaces { "save and delete all jobs of the scheduler, and then " } else { "" };
            eprintln!("would {first}store the jobs that the scheduler lacks");
            return Ok(());
        }
        if replaces && present > 0 {
            let names = self.etcd.names().await?;
            let saved = self.save(names).await.context("the scheduler's jobs cannot be saved, so none was deleted")?;
            eprintln!("deleting the scheduler's jobs; keep the apps stopped until this command has succeeded");
            let deletions = iter(&saved).map(|(name, version)| self.etcd.delete(name, *version));
            deletions.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        }
        self.store().await
    }

    async fn warn_of_running_apps(&self) {
        let pods = self.cluster.app_pods(None).await.unwrap_or_default();
        let running = pods.iter().filter(|pod| pod.running().is_some());
        let names: Vec<_> = running.map(|pod| format!("{}/{}", pod.namespace, pod.name)).collect();
        if !names.is_empty() {
            eprintln!("warning: apps with jobs should be stopped, but these pods run: {}", printable(&some(&names)));
        }
    }

    /// Reads the file to its end, and returns the number of its jobs. Warns of jobs whose time zone upstream's
    /// scheduler may be unable to load.
    fn survey(&self) -> Result<usize> {
        let (mut total, mut zoned) = (0, Vec::new());
        for record in self.records()? {
            let record = record?;
            total += 1;
            zoned.extend((readable_by_upstream(&record) == Readable::WithZones).then(|| name_of(&record)));
        }
        if self.etcd.is_upstreams && !zoned.is_empty() {
            eprintln!(
                "warning: these jobs name a time zone, and stop a scheduler whose image lacks /usr/share/zoneinfo; upstream's \
                 own images have it: {}",
                printable(&some(&zoned))
            );
        }
        Ok(total)
    }

    fn records(&self) -> Result<Box<dyn Iterator<Item = Result<Record>>>> {
        let mut file = BufReader::new(File::open(&self.file.path)?);
        let mut next: Box<dyn FnMut() -> Result<Option<Record>>> = match self.file.format {
            Format::Backup => {
                let mut reader = Reader::begin(file)?;
                Box::new(move || Ok(Record::read(&mut reader, rand::random())?))
            }
            Format::Replaced => Box::new(move || next_saved(&mut file)),
            Format::Export => {
                let mut export = Export::open(file.into_inner())?;
                Box::new(move || Ok(export.next_job()?))
            }
        };
        Ok(Box::new(from_fn(move || next().transpose()).fuse()))
    }

    /// Saves the scheduler's current jobs with these names into a new backup folder beside the file being restored.
    /// Returns the name and etcd version of each saved job.
    async fn save(&self, names: Vec<Vec<u8>>) -> Result<Vec<(Vec<u8>, i64)>> {
        let name = jiff::Timestamp::now().strftime("replaced-jobs-%Y-%m-%dT%H-%M-%S%.3fZ").to_string();
        let folder = self.file.path.with_file_name(name);
        let draft = draft(&folder)?;
        let (mut file, mut saved) = (BufWriter::new(create(&draft.path().join(UPSTREAM_JOBS))?), Vec::new());
        let mut jobs = iter(names).map(|name| self.etcd.get(name)).buffered(AT_ONCE);
        while let Some(found) = jobs.try_next().await? {
            let Some((record, version)) = found else { continue };
            file.write_all(&(record.encoded_len() as u64).to_be_bytes())?;
            file.write_all(&record.encode_to_vec())?;
            saved.push((record.name, version));
        }
        file.into_inner()?.sync_all()?;
        complete(&draft, &[UPSTREAM_JOBS], self.cluster.dapr_namespace(), &folder)?;
        eprintln!("saved the scheduler's jobs: {}", folder.display());
        Ok(saved)
    }

    async fn store(&self) -> Result<()> {
        let write = async |record: Record| {
            let is_readable = readable_by_upstream(&record) != Readable::No;
            anyhow::Ok((name_of(&record), if is_readable { self.etcd.create(record).await? } else { Stored::Unfit }))
        };
        let mut writes = iter(self.records()?).map_ok(write).try_buffer_unordered(AT_ONCE);
        let (mut stored, mut existing, mut unfit) = (0_u64, 0_u64, Vec::new());
        while let Some((name, outcome)) =
            writes.try_next().await.with_context(|| format!("after {stored} stored jobs"))?
        {
            match outcome {
                Stored::Yes => stored += 1,
                Stored::Exists => {
                    existing += 1;
                    if self.names_existing {
                        eprintln!("both schedulers have this job, and upstream's version stays: {}", printable(&name));
                    }
                }
                Stored::Unfit => unfit.push(name),
            }
        }
        eprintln!("jobs stored: {stored}, existing: {existing}");
        ensure!(
            unfit.is_empty(),
            "all other jobs are stored, but the scheduler finds these too large or unreadable: {}",
            some(&unfit)
        );
        Ok(())
    }
}

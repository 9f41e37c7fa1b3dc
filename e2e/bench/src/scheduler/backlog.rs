//! Measures the memory of our replicas while an application with a backlog of due jobs does not keep up.
//!
//! The jobs are stored while it has no sidecar. Then it has three in a row, each with a stream to every replica. An
//! application in another namespace gets jobs of every second meanwhile.
//!
//! A peak is the `VmHWM` of a process, so it includes the steps before. The data of the jobs can be compressed, which
//! spares the disk, and takes no less memory.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::future::join_all;
use identity::client::channel;
use programs::progress::say;
use prost::Message;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    Job, JobMetadata, JobTargetMetadata, ScheduleJobRequest, TargetJob, WatchJobsRequestInitial,
    WatchJobsRequestResult, job_target_metadata,
};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::deliveries::Steady;
use super::replicas::Replicas;
use super::setup::{MANY_LIMIT, Setup};
use super::sidecar::{RESULTS, STREAM_PAUSE, Sidecar, request};
use crate::quantiles::{count_of, quantile};
use crate::sides::Side;

/// Namespace and app id of the backlog.
const OWNER: &str = "backlog";
/// Bytes of data in each job.
const JOB_SIZE: usize = 20_000;
/// Jobs of every second in the other namespace.
const STEADY_JOBS: usize = 100;
/// Pause of the slow sidecar after each job on each of its three streams.
const SLOW_PAUSE: Duration = Duration::from_millis(60);
/// Bytes of memory that no replica may exceed.
const BOUND: f64 = 256.0 * 1024.0 * 1024.0;

/// A sidecar that does not keep up.
#[derive(Debug, Clone, Copy)]
pub enum Reader {
    Stopped,
    Slow,
    Silent,
}

/// Memory is in bytes, for each replica. What was not measured is missing.
#[derive(Debug, Clone, Default)]
pub struct Backlog {
    /// The peaks when all jobs are stored.
    pub stored: Vec<f64>,
    pub phases: Vec<Phase>,
}

/// The time of one sidecar.
#[derive(Debug, Clone)]
pub struct Phase {
    pub reader: Reader,
    /// Number of jobs that it has read.
    pub read: f64,
    pub peaks: Vec<f64>,
    /// The 99th percentile and the maximum of the delays in the other namespace, in seconds.
    pub late: f64,
    pub latest: f64,
}

/// The data of a job: a `google.protobuf.Any` without a type.
#[derive(Clone, PartialEq, Message)]
struct Payload {
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

impl Backlog {
    pub fn oversized_replicas(&self) -> usize {
        self.phases.last().map_or(&self.stored, |phase| &phase.peaks).iter().filter(|peak| **peak > BOUND).count()
    }
}

pub async fn measure(setup: &Setup<'_>, results: &mut Backlog) -> Result<()> {
    let progress = |what: &str| say(format!("{}: {what}", Side::Ours.name()));
    let count = (setup.options.backlog << 20).div_ceil(JOB_SIZE);
    progress(&format!("storing {count} due jobs"));
    let replicas = Replicas::start(&setup.programs, Side::Ours).await?;
    let (addresses, peaks) = (replicas.addresses(), || peaks_of(&replicas));
    // It is the sidecar of another application, so it gets none of them.
    let writer = Sidecar::start("writer", &replicas)?;
    let stored = writer.store(due_jobs(count), MANY_LIMIT).await?;
    ensure!(stored == count, "{stored} of {count} jobs were stored");
    drop(writer);
    results.stored = peaks()?;

    let mut steady = Steady::start(&replicas, STEADY_JOBS).await?;
    for reader in [Reader::Stopped, Reader::Slow, Reader::Silent] {
        progress(&format!("a sidecar {}", reader.behaviour()));
        let read = Cell::new(0);
        let streams = join_all(addresses.iter().map(|address| reader.keep_stream(address, &read)));
        // Only the time ends the streams.
        let _ = timeout(Duration::from_secs(setup.options.backlog_time), streams).await;
        ensure!(read.get() > 0, "the sidecar that {} got no job", reader.behaviour());
        let mut delays = steady.delays();
        let [late, latest] = [0.99, 1.0].map(|share| quantile(&mut delays, share).as_secs_f64());
        results.phases.push(Phase { reader, read: count_of(read.get()), peaks: peaks()?, late, latest });
    }
    Ok(())
}

fn peaks_of(replicas: &Replicas) -> Result<Vec<f64>> {
    Ok(replicas.usages()?.iter().map(|usage| usage.peak).collect())
}

fn due_jobs(count: usize) -> impl Iterator<Item = ScheduleJobRequest> {
    let target = Some(JobTargetMetadata { r#type: Some(job_target_metadata::Type::Job(TargetJob {})) });
    let metadata = JobMetadata { app_id: OWNER.into(), namespace: OWNER.into(), target, concurrency_key: None };
    let metadata = Bytes::from(metadata.encode_to_vec());
    let data = Payload { value: vec![b'x'; JOB_SIZE] }.encode_to_vec();
    let job = Job { due_time: Some("0s".into()), data: Some(data.into()), ..Job::default() };
    (0..count).map(move |name| ScheduleJobRequest {
        name: name.to_string(),
        job: Some(job.clone()),
        metadata: metadata.clone(),
        overwrite: true,
    })
}

impl Reader {
    pub const fn behaviour(self) -> &'static str {
        match self {
            Self::Stopped => "stops reading",
            Self::Slow => "reads 50 jobs per second",
            Self::Silent => "reads all and never answers",
        }
    }

    /// Opens a stream to a replica again whenever it ends. `read` counts the jobs.
    async fn keep_stream(self, address: &str, read: &Cell<u64>) -> Infallible {
        loop {
            // The reason for the end does not matter.
            let _ = self.read_jobs(address, read).await;
            sleep(STREAM_PAUSE).await;
        }
    }

    async fn read_jobs(self, address: &str, read: &Cell<u64>) -> Result<()> {
        let (results, queue) = mpsc::channel(RESULTS);
        let (app_id, namespace) = (OWNER.to_owned(), OWNER.to_owned());
        let initial = WatchJobsRequestInitial { app_id, namespace, ..WatchJobsRequestInitial::default() };
        results.send(request(WatchJobRequestType::Initial(initial))).await?;
        let mut client = SchedulerClient::new(channel(address, None)?);
        let mut jobs = client.watch_jobs(ReceiverStream::new(queue)).await?.into_inner();
        while let Some(job) = jobs.message().await? {
            read.set(read.get() + 1);
            match self {
                Self::Stopped => pending::<()>().await,
                Self::Slow => {
                    let success = WatchJobsRequestResult { id: job.id, status: 0 };
                    results.send(request(WatchJobRequestType::Result(success))).await?;
                    sleep(SLOW_PAUSE).await;
                }
                Self::Silent => {}
            }
        }
        Ok(())
    }
}

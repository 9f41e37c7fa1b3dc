//! A simulated sidecar of 1.18. It follows the list of replicas, keeps streams to each, and answers every job at once.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use identity::client::channel;
use prost::Message as _;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    Job, JobMetadata, JobTargetMetadata, ScheduleJobRequest, TargetJob, WatchHostsRequest, WatchJobsRequest,
    WatchJobsRequestInitial, WatchJobsRequestResult, job_target_metadata,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::reminder::{ACTOR_TYPE, APP_ID, Reminder};
use super::replicas::Replicas;
use super::tally::Arrival;
use crate::load::NAMESPACE;
use crate::sides::Side;

/// daprd's default number of streams to each replica, each on its own connection, and the number that our injector sets.
pub const STREAMS: usize = 3;
pub const OUR_STREAMS: usize = 1;
/// Mean pauses of daprd before it repeats a failed connection for the list of replicas, or for a stream.
const LIST_PAUSE: Duration = Duration::from_secs(1);
pub const STREAM_PAUSE: Duration = Duration::from_millis(500);
/// Capacity for results that wait to be sent.
pub const RESULTS: usize = 64;
/// Concurrent calls of `ScheduleJob`.
const CALLERS: usize = 128;
/// Time limit for a call. Upstream's replicas answer no call while they agree on the number of replicas.
pub const CALL: Duration = Duration::from_secs(30);
/// Attempts to store a job.
const ATTEMPTS: usize = 3;

/// The number of streams to each replica that a sidecar has with the default values of this side's chart.
pub const fn streams_of(side: Side) -> usize {
    match side {
        Side::Upstream => STREAMS,
        Side::Ours => OUR_STREAMS,
    }
}

/// The sidecar of one application. The names of its jobs are numbers.
pub struct Sidecar {
    clients: Vec<SchedulerClient<Channel>>,
    metadata: Bytes,
    arrivals: mpsc::UnboundedReceiver<Arrival>,
    _watcher: JoinSet<()>,
}

impl Sidecar {
    /// Starts to connect to the replicas.
    pub fn start(app_id: &'static str, replicas: &Replicas) -> Result<Self> {
        Self::with_types(app_id, &[], replicas)
    }

    /// One that only stores jobs, which another sidecar of the app then gets.
    pub fn without_streams(app_id: &'static str, replicas: &Replicas) -> Result<Self> {
        Ok(Self { _watcher: JoinSet::new(), ..Self::start(app_id, replicas)? })
    }

    /// Starts a sidecar that hosts the actors of all reminders, and waits until the reminder 0 has reached it.
    pub async fn host(replicas: &Replicas) -> Result<Self> {
        let mut sidecar = Self::with_types(APP_ID, &[ACTOR_TYPE], replicas)?;
        sidecar.store([Reminder(0).request_with_delay(Duration::ZERO)], CALL).await?;
        timeout(CALL, sidecar.all_arrive(1)).await.context("a due reminder does not arrive")?;
        Ok(sidecar)
    }

    fn with_types(app_id: &'static str, actor_types: &'static [&str], replicas: &Replicas) -> Result<Self> {
        let (addresses, streams) = (replicas.addresses(), streams_of(replicas.side));
        let client = |address: &String| Ok(SchedulerClient::new(channel(address, None)?));
        let clients = addresses.iter().map(client).collect::<Result<_>>()?;
        let target = JobTargetMetadata { r#type: Some(job_target_metadata::Type::Job(TargetJob {})) };
        let (app, namespace) = (app_id.to_owned(), NAMESPACE.to_owned());
        let metadata = JobMetadata { app_id: app, namespace, target: Some(target), concurrency_key: None };
        let (sender, arrivals) = mpsc::unbounded_channel();
        let mut watcher = JoinSet::new();
        watcher.spawn(Watcher { app_id, actor_types, streams, arrivals: sender }.run(addresses));
        Ok(Self { clients, metadata: metadata.encode_to_vec().into(), arrivals, _watcher: watcher })
    }

    /// Like [`Self::store`], for jobs of the application.
    pub async fn schedule(&self, jobs: impl IntoIterator<Item = (usize, Job)>, limit: Duration) -> Result<usize> {
        let request = |(name, job): (usize, Job)| {
            let (name, metadata) = (name.to_string(), self.metadata.clone());
            ScheduleJobRequest { name, job: Some(job), metadata, overwrite: true }
        };
        self.store(jobs.into_iter().map(request), limit).await
    }

    /// Schedules jobs at each replica in turn, each as soon as a former one is stored. Stops after `limit`, and returns
    /// the number of stored jobs. They are the first ones of `jobs`.
    pub async fn store(&self, jobs: impl IntoIterator<Item = ScheduleJobRequest>, limit: Duration) -> Result<usize> {
        let started = Instant::now();
        let jobs = jobs.into_iter().take_while(|_| started.elapsed() < limit);
        let calls = stream::iter(jobs.zip(self.clients.iter().cycle())).map(|(job, client)| store(client.clone(), job));
        calls.buffer_unordered(CALLERS).try_fold(0, |stored, ()| async move { Ok(stored + 1) }).await
    }

    /// Takes the jobs that have arrived since the last call.
    pub fn arrivals(&mut self) -> Vec<Arrival> {
        std::iter::from_fn(|| self.arrivals.try_recv().ok()).collect()
    }

    /// Waits until the jobs `0..count` have arrived.
    pub async fn all_arrive(&mut self, count: usize) {
        let mut missing: BTreeSet<usize> = (0..count).collect();
        while !missing.is_empty()
            && let Some(arrival) = self.arrivals.recv().await
        {
            missing.remove(&arrival.job);
        }
    }
}

async fn store(mut client: SchedulerClient<Channel>, request: ScheduleJobRequest) -> Result<()> {
    let mut attempts = 0;
    loop {
        let call = async { anyhow::Ok(client.schedule_job(request.clone()).await?) };
        attempts += 1;
        match timeout(CALL, call).await.context("there is no answer").flatten() {
            Ok(_) => return Ok(()),
            Err(error) if attempts == ATTEMPTS => return Err(error.context("schedule a job")),
            Err(_) => sleep(STREAM_PAUSE).await,
        }
    }
}

/// Receives the jobs of the application.
#[derive(Clone)]
struct Watcher {
    app_id: &'static str,
    actor_types: &'static [&'static str],
    /// Streams to each replica.
    streams: usize,
    arrivals: mpsc::UnboundedSender<Arrival>,
}

impl Watcher {
    /// Asks the replicas in turn for their list, until it is aborted.
    async fn run(self, addresses: Vec<String>) {
        let mut streams = JoinSet::new();
        for address in addresses.iter().cycle() {
            if self.follow_list(address, &mut streams).await.is_err() {
                sleep(LIST_PAUSE).await;
            }
        }
    }

    /// Requests the list of replicas from one of them, and replaces the streams by new ones to all listed replicas.
    /// Returns when the list changes or the call ends. Like those of daprd, the streams stay open until the next list
    /// comes.
    async fn follow_list(&self, address: &str, streams: &mut JoinSet<()>) -> Result<()> {
        let mut client = SchedulerClient::new(channel(address, None)?);
        let mut lists = client.watch_hosts(WatchHostsRequest {}).await?.into_inner();
        let hosts = lists.message().await?.context("there is no list of replicas")?.hosts;
        *streams = JoinSet::new();
        for host in hosts.iter().flat_map(|host| std::iter::repeat_n(host, self.streams)) {
            streams.spawn(self.clone().keep_stream(host.address.clone()));
        }
        // daprd, too, then requests the list again.
        let _ = lists.message().await;
        Ok(())
    }

    /// Opens a stream to a replica again whenever it ends, until aborted.
    async fn keep_stream(self, address: String) {
        loop {
            // The reason for the end does not matter.
            let _ = self.answer_jobs(&address).await;
            sleep(STREAM_PAUSE).await;
        }
    }

    async fn answer_jobs(&self, address: &str) -> Result<()> {
        let (results, queue) = mpsc::channel(RESULTS);
        let (app_id, namespace) = (self.app_id.to_owned(), NAMESPACE.to_owned());
        let actor_types = self.actor_types.iter().map(|&name| name.to_owned()).collect();
        let initial = WatchJobsRequestInitial { app_id, namespace, actor_types, ..WatchJobsRequestInitial::default() };
        results.send(request(WatchJobRequestType::Initial(initial))).await?;
        let mut client = SchedulerClient::new(channel(address, None)?);
        let mut jobs = client.watch_jobs(ReceiverStream::new(queue)).await?.into_inner();
        while let Some(job) = jobs.message().await? {
            self.arrivals.send(Arrival { job: job.name.parse()?, at: SystemTime::now() })?;
            let success = WatchJobsRequestResult { id: job.id, status: 0 };
            results.send(request(WatchJobRequestType::Result(success))).await?;
        }
        Ok(())
    }
}

pub fn request(message: WatchJobRequestType) -> WatchJobsRequest {
    WatchJobsRequest { watch_job_request_type: Some(message) }
}

//! The connections of a simulated sidecar to the scheduler: one for the list of replicas, and to each listed replica one for
//! calls and one for each stream of jobs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use h2::client::SendRequest;
use prost::Message as _;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    Job, JobMetadata, JobTargetMetadata, ScheduleJobRequest, TargetJob, WatchHostsRequest, WatchHostsResponse,
    WatchJobsRequestInitial, WatchJobsRequestResult, WatchJobsResponse, job_target_metadata,
};
use rustls::ClientConfig;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::pod::{Need, Patience, Pod, Served, tally};
use super::resources::USER_AGENT;
use crate::grpc::{self, Answers};
use crate::scheduler::sidecar::request;

const WATCH_HOSTS: &str = "/dapr.proto.scheduler.v1.Scheduler/WatchHosts";
const WATCH_JOBS: &str = "/dapr.proto.scheduler.v1.Scheduler/WatchJobs";
const SCHEDULE_JOB: &str = "/dapr.proto.scheduler.v1.Scheduler/ScheduleJob";

/// A working sidecar gets so many jobs, with this time between two.
pub const TICKS: u32 = 3;
pub const PERIOD: Duration = Duration::from_secs(10);
/// Tells all served sidecars of this process to work.
pub static WORK: Notify = Notify::const_new();

pub struct Jobs {
    pod: Pod,
    tls: Arc<ClientConfig>,
    streams: usize,
    patience: Patience,
    delivered: Notify,
}

impl Jobs {
    pub fn new(pod: Pod, tls: Arc<ClientConfig>, streams: usize, patience: Patience) -> Rc<Self> {
        Rc::new(Self { pod, tls, streams, patience, delivered: Notify::new() })
    }

    /// Like daprd 1.19.3, replaces all other connections only when a list has other addresses than the one before.
    pub async fn follow_hosts(self: Rc<Self>, schedulers: Vec<SocketAddr>) -> Infallible {
        let connected = RefCell::new((BTreeSet::new(), JoinSet::new()));
        let follow = async |mut requests| {
            let (response, mut body) = grpc::call(&mut requests, WATCH_HOSTS, &[USER_AGENT]).await?;
            body.send_data(grpc::frame(&WatchHostsRequest {}), true)?;
            let mut lists = Answers::of(response, usize::MAX).await?;
            loop {
                let list = WatchHostsResponse::decode(lists.next().await?.context("the stream of lists has ended")?)?;
                let addresses = list.hosts.iter().map(|host| host.address.clone()).collect();
                if connected.borrow().0 != addresses {
                    connected.replace((addresses, self.connect(&list)?));
                }
            }
        };
        self.pod.persist(&schedulers, &self.tls, self.patience, follow).await
    }

    fn connect(self: &Rc<Self>, list: &WatchHostsResponse) -> Result<JoinSet<Infallible>> {
        let mut connections = JoinSet::new();
        for (position, host) in list.hosts.iter().enumerate() {
            let (replica, schedules) = (host.address.parse()?, position == self.pod.number % list.hosts.len());
            for is_stream in (0..=self.streams).map(|number| number > 0) {
                let jobs = Rc::clone(self);
                connections.spawn_local(async move {
                    let converse = async |requests| {
                        let _served = Served::new(Need::Connection);
                        if is_stream { jobs.answer(requests).await } else { jobs.call(requests, schedules).await }
                    };
                    jobs.pod.persist(&[replica], &jobs.tls, jobs.patience, converse).await
                });
            }
        }
        Ok(connections)
    }

    async fn answer(&self, mut requests: SendRequest<Bytes>) -> Result<Infallible> {
        let (response, mut results) = grpc::call(&mut requests, WATCH_JOBS, &[USER_AGENT]).await?;
        let mut send = |message| results.send_data(grpc::frame(&request(message)), false);
        let (app_id, namespace, actor_types) = (self.pod.app_id(), self.pod.namespace.clone(), vec![self.pod.app_id()]);
        let initial = WatchJobsRequestInitial { app_id, namespace, actor_types, ..WatchJobsRequestInitial::default() };
        send(WatchJobRequestType::Initial(initial))?;
        let mut jobs = Answers::of(response, usize::MAX).await?;
        loop {
            let job = WatchJobsResponse::decode(jobs.next().await?.context("the stream of jobs has ended")?)?;
            send(WatchJobRequestType::Result(WatchJobsRequestResult { id: job.id, status: 0 }))?;
            tally().jobs += 1;
            self.delivered.notify_waiters();
        }
    }

    /// One connection of each sidecar `schedules` a job. Only its delivery shows that the scheduler serves the sidecar.
    async fn call(&self, mut requests: SendRequest<Bytes>, schedules: bool) -> Result<Infallible> {
        if !schedules {
            return std::future::pending().await;
        }
        let (delivered, first) = (self.delivered.notified(), Job { due_time: Some("0s".into()), ..Job::default() });
        grpc::unary(&mut requests, SCHEDULE_JOB, &[USER_AGENT], &self.request("first", first)).await?;
        delivered.await;
        let _served = Served::new(Need::Job);
        loop {
            WORK.notified().await;
            let due_time = Some(format!("{}ms", rand::random_range(..PERIOD.as_millis())));
            let schedule = Some(format!("@every {}s", PERIOD.as_secs()));
            let job = Job { due_time, schedule, repeats: Some(TICKS), ..Job::default() };
            grpc::unary(&mut requests, SCHEDULE_JOB, &[USER_AGENT], &self.request("work", job)).await?;
        }
    }

    fn request(&self, name: &str, job: Job) -> ScheduleJobRequest {
        let target = Some(JobTargetMetadata { r#type: Some(job_target_metadata::Type::Job(TargetJob {})) });
        let (app_id, namespace) = (self.pod.app_id(), self.pod.namespace.clone());
        let metadata = JobMetadata { app_id, namespace, target, concurrency_key: None }.encode_to_vec().into();
        ScheduleJobRequest { name: name.into(), job: Some(job), metadata, overwrite: true }
    }
}

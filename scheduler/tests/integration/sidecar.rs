//! A sidecar that schedules jobs and receives them.

use std::net::SocketAddr;
use std::time::Duration;

use prost::Message as _;
use proto::scheduler::v1::scheduler_client::SchedulerClient;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    Host, Job, JobMetadata, JobTargetMetadata, ListJobsRequest, ScheduleJobRequest, TargetActorReminder, TargetJob,
    WatchHostsRequest, WatchHostsResponse, WatchJobsRequest, WatchJobsRequestInitial, WatchJobsRequestResult,
    WatchJobsResponse, job_target_metadata,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// How long a test waits for anything. Long, because other tests may run at the same time.
pub const DEADLINE: Duration = Duration::from_mins(1);

#[derive(Clone)]
pub struct Sidecar {
    pub namespace: String,
    pub app_id: String,
    pub client: SchedulerClient<Channel>,
}

impl Sidecar {
    /// Connects a sidecar in the namespace `ns`.
    pub async fn connect(address: SocketAddr, app_id: &str) -> Result<Self, tonic::transport::Error> {
        let client = SchedulerClient::connect(format!("http://{address}")).await?.max_decoding_message_size(usize::MAX);
        Ok(Self { namespace: "ns".into(), app_id: app_id.into(), client })
    }

    fn metadata(&self, target: job_target_metadata::Type) -> JobMetadata {
        JobMetadata {
            app_id: self.app_id.clone(),
            namespace: self.namespace.clone(),
            target: Some(JobTargetMetadata { r#type: Some(target) }),
            concurrency_key: None,
        }
    }

    /// Returns the metadata of a job of the app.
    pub fn jobs(&self) -> JobMetadata {
        self.metadata(job_target_metadata::Type::Job(TargetJob {}))
    }

    /// Returns the metadata of a reminder.
    pub fn reminders(&self, kind: &str, id: &str) -> JobMetadata {
        self.metadata(job_target_metadata::Type::Actor(TargetActorReminder { id: id.into(), r#type: kind.into() }))
    }

    /// Fails if there is a job with this name.
    pub async fn schedule(&mut self, metadata: &JobMetadata, name: &str, job: Job) -> Result<(), Status> {
        let metadata = metadata.encode_to_vec().into();
        let request = ScheduleJobRequest { name: name.into(), job: Some(job), metadata, overwrite: false };
        self.client.schedule_job(request).await.map(|_| ())
    }

    pub async fn try_list(&mut self, metadata: JobMetadata) -> Result<Vec<String>, Status> {
        let listed = self.client.list_jobs(ListJobsRequest { metadata: Some(metadata) }).await?.into_inner();
        Ok(listed.jobs.into_iter().map(|job| job.name).collect())
    }

    /// Lists the names of jobs.
    pub async fn list(&mut self, metadata: JobMetadata) -> Vec<String> {
        self.try_list(metadata).await.expect("a list")
    }

    pub async fn try_watch(&mut self, actor_types: &[&str]) -> Result<Stream, Status> {
        let initial = WatchJobsRequestInitial {
            app_id: self.app_id.clone(),
            namespace: self.namespace.clone(),
            actor_types: actor_types.iter().map(|name| (*name).to_owned()).collect(),
            ..WatchJobsRequestInitial::default()
        };
        self.open(WatchJobRequestType::Initial(initial)).await
    }

    /// Opens a stream for jobs of the app and reminders of these actor types.
    pub async fn watch(&mut self, actor_types: &[&str]) -> Stream {
        self.try_watch(actor_types).await.expect("the stream opens")
    }

    /// Opens a stream with this first message.
    pub async fn open(&mut self, first: WatchJobRequestType) -> Result<Stream, Status> {
        let (results, queue) = mpsc::channel(64);
        results.send(WatchJobsRequest { watch_job_request_type: Some(first) }).await.expect("the queue is new");
        let jobs = self.client.watch_jobs(ReceiverStream::new(queue)).await?.into_inner();
        Ok(Stream { results: Some(results), jobs })
    }

    /// Watches the list of replicas.
    pub async fn hosts(&mut self) -> Hosts {
        Hosts(self.client.watch_hosts(WatchHostsRequest {}).await.expect("a stream").into_inner())
    }
}

/// Receives lists of replicas.
pub struct Hosts(Streaming<WatchHostsResponse>);

impl Hosts {
    pub async fn next(&mut self) -> Vec<String> {
        self.next_whole().await.into_iter().map(|host| host.address).collect()
    }

    pub async fn next_whole(&mut self) -> Vec<Host> {
        let list = tokio::time::timeout(DEADLINE, self.0.message()).await.expect("in time").expect("a list");
        list.expect("a list").hosts
    }

    /// Waits for a list with this number of replicas.
    pub async fn until(&mut self, count: usize) -> Vec<String> {
        loop {
            let hosts = self.next().await;
            if hosts.len() == count {
                return hosts;
            }
        }
    }
}

/// A stream of jobs.
pub struct Stream {
    results: Option<mpsc::Sender<WatchJobsRequest>>,
    jobs: Streaming<WatchJobsResponse>,
}

impl Stream {
    /// `None` if the stream has ended.
    pub async fn try_next(&mut self) -> Option<WatchJobsResponse> {
        self.jobs.message().await.ok().flatten()
    }

    pub async fn next(&mut self) -> WatchJobsResponse {
        let job = tokio::time::timeout(DEADLINE, self.jobs.message()).await.expect("a job in time");
        job.expect("the stream is open").expect("it goes on")
    }

    /// Waits for the end of the stream and returns its status.
    pub async fn end(&mut self) -> Option<Status> {
        let end = tokio::time::timeout(DEADLINE, self.jobs.message()).await.expect("an end in time");
        end.map(|job| assert_eq!(job, None)).err()
    }

    /// Sends the result of a delivery, 0 for success.
    pub async fn answer(&self, id: u64, status: i32) {
        let result = WatchJobRequestType::Result(WatchJobsRequestResult { id, status });
        let results = self.results.as_ref().expect("not half-closed");
        results.send(WatchJobsRequest { watch_job_request_type: Some(result) }).await.expect("it is open");
    }

    /// Sends another first message, which is not allowed.
    pub async fn begin_again(&self) {
        let initial = WatchJobRequestType::Initial(WatchJobsRequestInitial::default());
        let results = self.results.as_ref().expect("not half-closed");
        results.send(WatchJobsRequest { watch_job_request_type: Some(initial) }).await.expect("it is open");
    }

    /// Sends a message of a kind that the scheduler does not know.
    pub async fn send_unknown(&self) {
        self.results.as_ref().expect("not half-closed").send(WatchJobsRequest::default()).await.expect("it is open");
    }

    pub fn half_close(&mut self) {
        self.results = None;
    }
}

/// Makes a job that is due once.
pub fn once(due_time: &str) -> Job {
    Job { due_time: Some(due_time.into()), ..Job::default() }
}

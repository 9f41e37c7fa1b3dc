//! The gRPC service that sidecars call. It authorizes the caller, forwards unary requests to the leader, and hands job
//! streams to the hub, the task that owns this replica's streams. `WatchHosts`, which streams the list of replicas, is
//! answered locally and for any caller.

use futures::{StreamExt as _, TryStreamExt as _};
use identity::{Caller, Peer, peer};
use prost::Message as _;
use proto::scheduler::v1::scheduler_server::Scheduler;
use proto::scheduler::v1::watch_jobs_request::WatchJobRequestType;
use proto::scheduler::v1::{
    DeleteByMetadataRequest, DeleteByMetadataResponse, DeleteByNamePrefixRequest, DeleteByNamePrefixResponse,
    DeleteJobRequest, DeleteJobResponse, GetJobRequest, GetJobResponse, JobMetadata, ListJobsRequest, ListJobsResponse,
    PlacementOrder, ReportActorTypesRequest, ScheduleJobRequest, ScheduleJobResponse, WatchHostsRequest,
    WatchHostsResponse, WatchJobsRequest, WatchJobsResponse,
};
use tokio::sync::watch;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::budget::Reservation;
use super::deliveries::Messages;
use super::{Assigner, LeaderClient, LeaderService};
use crate::actors::Sidecars;
use crate::core::{ForeignType, HostList, SentHosts, is_activity_result};
use crate::grpc::status::{Refusal, like_bulk_deletion};
use crate::grpc::{caller, wire};
use crate::hub::outbox::outbox;
use crate::hub::{HubHandle, Input};
use crate::metrics::Metrics;

/// Bytes that each job stream is charged to its namespace's memory budget, in addition to the size of its first
/// message.
const STREAM_SIZE: usize = 2 << 10;

macro_rules! path {
    ($method:literal) => {
        concat!("/dapr.proto.scheduler.v1.Scheduler/", $method)
    };
}

/// `dapr.proto.scheduler.v1.Scheduler`, for sidecars.
#[derive(Clone)]
pub struct SidecarService {
    leader: LeaderClient,
    hub: HubHandle,
    /// Whether mTLS is on, so that callers are identified by their certificates.
    mtls: bool,
    metrics: Metrics,
    /// The registry of what sidecars say about actor placement. `None` without `--placement-enabled`.
    sidecars: Option<Sidecars>,
    /// Chooses one replica for each sidecar. `None` without `--one-replica-per-sidecar`.
    assigner: Option<Assigner>,
}

impl SidecarService {
    /// Creates the service. With `mtls`, the identity in a caller's certificate must match the app that its request
    /// names.
    pub fn new(leader: LeaderClient, hub: HubHandle, mtls: bool, metrics: Metrics) -> Self {
        Self { leader, hub, mtls, metrics, sidecars: None, assigner: None }
    }

    /// Sets the registry in which each job stream records whether its sidecar supports actor placement by the
    /// scheduler.
    #[must_use]
    pub fn with_sidecars(self, sidecars: Option<Sidecars>) -> Self {
        Self { sidecars, ..self }
    }

    /// With an `assigner`, `WatchHosts` gives each sidecar one replica for its jobs instead of all.
    #[must_use]
    pub fn with_assigner(self, assigner: Option<Assigner>) -> Self {
        Self { assigner, ..self }
    }

    fn authorize<T>(&self, request: &Request<T>, namespace: &str, app_id: &str) -> Result<(), Status> {
        let checked = caller::authorize(&Caller::of(peer::of(request), self.mtls), namespace, app_id);
        Ok(checked.inspect_err(|_| self.metrics.identity_refused())?)
    }

    /// Checks that the caller may access the jobs that `metadata` describes. Returns their namespace.
    fn authorize_job<T>(&self, request: &Request<T>, metadata: Option<&JobMetadata>) -> Result<String, Status> {
        let (namespace, app_id) = metadata.map_or(("", ""), |metadata| (&*metadata.namespace, &*metadata.app_id));
        self.authorize(request, namespace, app_id)?;
        let actor_type = metadata.and_then(wire::actor_type);
        actor_type.map_or(Ok(()), |name| ForeignType::check(name, namespace, app_id).map_err(|e| self.refuse(e)))?;
        Ok(namespace.to_owned())
    }

    /// Checks that the caller may schedule this job.
    ///
    /// Returns `Ok(Some(_))` for an activity result that is meant for another app. The caller may create such a job but
    /// not replace one, and the value is the error to report if it tries to.
    fn authorize_new_job(
        &self,
        request: &Request<ScheduleJobRequest>,
        metadata: &JobMetadata,
    ) -> Result<Option<ForeignType>, Status> {
        let JobMetadata { namespace, app_id, .. } = metadata;
        self.authorize(request, namespace, app_id)?;
        let Some(actor_type) = wire::actor_type(metadata) else { return Ok(None) };
        let Err(foreign) = ForeignType::check(actor_type, namespace, app_id) else { return Ok(None) };
        let ScheduleJobRequest { name, job, .. } = request.get_ref();
        let (timing, now) = (job.as_ref().and_then(|job| wire::timing(job).ok()), self.leader.jobs().now());
        if timing.is_some_and(|timing| is_activity_result(actor_type, namespace, name, &timing, now)) {
            Ok(Some(foreign))
        } else {
            Err(self.refuse(foreign))
        }
    }

    fn refuse(&self, foreign: ForeignType) -> Status {
        self.metrics.identity_refused();
        Refusal::from(foreign).into()
    }
}

/// The state of one `WatchHosts` stream.
struct HostsWatcher {
    lists: watch::Receiver<HostList>,
    sent: SentHosts,
    /// The registry of sidecars, and this stream's peer to look up in it. `None` without `--placement-enabled`.
    sidecar: Option<(Sidecars, Peer)>,
}

impl HostsWatcher {
    /// Waits until the sidecar needs a new list of replicas, and returns the message. `None` when the hub has stopped.
    async fn next(&mut self) -> Option<WatchHostsResponse> {
        loop {
            let older = self.sidecar.as_ref().and_then(|(sidecars, peer)| sidecars.while_older(peer));
            let due = self.sent.next(&self.lists.borrow_and_update(), older.is_some());
            if let Some(hosts) = due {
                return Some(WatchHostsResponse { hosts });
            }
            older.unwrap_or_default().run_until_cancelled(self.lists.changed()).await.transpose().ok()?;
        }
    }
}

#[tonic::async_trait]
impl Scheduler for SidecarService {
    async fn schedule_job(
        &self,
        request: Request<ScheduleJobRequest>,
    ) -> Result<Response<ScheduleJobResponse>, Status> {
        let metadata = wire::metadata(&request.get_ref().metadata)?;
        let if_exists = self.authorize_new_job(&request, &metadata)?.filter(|_| request.get_ref().overwrite);
        if Reservation::of(&request).is_some_and(|sent| sent.has_lost_fields(request.get_ref())) {
            self.metrics.unknown.ignore("a field of a job", &metadata.namespace, &metadata.app_id);
        }
        let mut request = request.into_inner();
        if request.job.as_ref().is_some_and(wire::has_unknown_policy) {
            let what = "a failure policy, so the job has the default one";
            self.metrics.unknown.ignore(what, &metadata.namespace, &metadata.app_id);
        }
        request.overwrite &= if_exists.is_none();
        let local = |jobs, request| async move { LeaderService(jobs).schedule_job(request).await };
        let answer = self.leader.schedule(path!("ScheduleJob"), &metadata.namespace, request, local).await;
        self.metrics.scheduled(wire::target(Some(&metadata)).ok().as_ref(), answer.is_err());
        answer.map_err(|status| match if_exists {
            Some(foreign) if status.code() == Code::AlreadyExists => self.refuse(foreign),
            _ => status,
        })
    }

    async fn get_job(&self, request: Request<GetJobRequest>) -> Result<Response<GetJobResponse>, Status> {
        let namespace = self.authorize_job(&request, request.get_ref().metadata.as_ref())?;
        if let Some(reservation) = Reservation::of(&request) {
            let GetJobRequest { name, metadata } = request.get_ref();
            let key = wire::target(metadata.as_ref())?.key(name).map_err(Refusal::Name)?;
            if let Some(size) = self.leader.jobs().upload_size(&key) {
                reservation.reserve_for_list(size).await?;
            }
        }
        let local = |jobs, request| async move { LeaderService(jobs).get_job(request).await };
        self.leader.call(path!("GetJob"), &namespace, request.into_inner(), local).await
    }

    async fn delete_job(&self, request: Request<DeleteJobRequest>) -> Result<Response<DeleteJobResponse>, Status> {
        let namespace = self.authorize_job(&request, request.get_ref().metadata.as_ref())?;
        let target = wire::target(request.get_ref().metadata.as_ref())?;
        let local = |jobs, request| async move { LeaderService(jobs).delete_job(request).await };
        let answer = self.leader.call(path!("DeleteJob"), &namespace, request.into_inner(), local).await;
        answer.inspect(|_| self.metrics.deleted(&target))
    }

    async fn list_jobs(&self, request: Request<ListJobsRequest>) -> Result<Response<ListJobsResponse>, Status> {
        let namespace = self.authorize_job(&request, request.get_ref().metadata.as_ref())?;
        if let Some(reservation) = Reservation::of(&request) {
            let target = wire::target(request.get_ref().metadata.as_ref())?;
            reservation.reserve_for_list(self.leader.jobs().size_of(&target.destination)).await?;
        }
        let local = |jobs, request| async move { LeaderService(jobs).list_jobs(request).await };
        self.leader.call(path!("ListJobs"), &namespace, request.into_inner(), local).await
    }

    async fn delete_by_metadata(
        &self,
        request: Request<DeleteByMetadataRequest>,
    ) -> Result<Response<DeleteByMetadataResponse>, Status> {
        let authorized = self.authorize_job(&request, request.get_ref().metadata.as_ref());
        let namespace = authorized.map_err(|status| like_bulk_deletion(&status))?;
        let local = |jobs, request| async move { LeaderService(jobs).delete_by_metadata(request).await };
        let answer = self.leader.call(path!("DeleteByMetadata"), &namespace, request.into_inner(), local).await;
        answer.inspect(|_| self.metrics.bulk_deleted())
    }

    async fn delete_by_name_prefix(
        &self,
        request: Request<DeleteByNamePrefixRequest>,
    ) -> Result<Response<DeleteByNamePrefixResponse>, Status> {
        let authorized = self.authorize_job(&request, request.get_ref().metadata.as_ref());
        let namespace = authorized.map_err(|status| like_bulk_deletion(&status))?;
        let local = |jobs, request| async move { LeaderService(jobs).delete_by_name_prefix(request).await };
        let answer = self.leader.call(path!("DeleteByNamePrefix"), &namespace, request.into_inner(), local).await;
        answer.inspect(|_| self.metrics.bulk_deleted())
    }

    async fn watch_jobs(
        &self,
        mut request: Request<Streaming<WatchJobsRequest>>,
    ) -> Result<Response<BoxStream<WatchJobsResponse>>, Status> {
        let first = request.get_mut().message().await?.unwrap_or_default();
        let has_lost_fields = Reservation::of(&request).is_some_and(|sent| sent.has_lost_fields(&first));
        let Some(WatchJobRequestType::Initial(initial)) = first.watch_job_request_type else {
            return Err(Refusal::NoInitial.into());
        };
        self.authorize(&request, &initial.namespace, &initial.app_id)?;
        for actor_type in wire::actor_types(&initial) {
            ForeignType::check(actor_type, &initial.namespace, &initial.app_id).map_err(|e| self.refuse(e))?;
        }
        let watch = wire::watch(&initial)?;
        if has_lost_fields {
            self.metrics.unknown.ignore("a setting or a limit of a job stream", &initial.namespace, &initial.app_id);
        }
        if let Some(memory) = Reservation::of(&request) {
            memory.reserve(STREAM_SIZE + initial.encoded_len())?;
            watch.destinations.iter().try_for_each(|destination| memory.reserve_name(destination))?;
            watch
                .limits
                .iter()
                .try_for_each(|limit| memory.reserve_name((&limit.destination, &limit.concurrency_key)))?;
        }
        let (outbox, deliveries) = outbox();
        let budget = Reservation::of(&request).map(Reservation::budget);
        let registration = self.sidecars.as_ref().map(|sidecars| sidecars.register(peer::of(&request), &initial));
        let counted = self.assigner.as_ref().map(|assigner| assigner.count_stream(peer::of(&request)));
        let (unknown, namespace, app_id) = (self.metrics.unknown.clone(), initial.namespace, initial.app_id);
        let is_known = move |message: &WatchJobsRequest| {
            if message.watch_job_request_type.is_none() {
                unknown.ignore("a message about jobs", &namespace, &app_id);
            }
            std::future::ready(message.watch_job_request_type.is_some())
        };
        let results = request.into_inner().try_filter(is_known).boxed();
        self.hub.send(Input::StreamOpened { watch: watch.into(), outbox, results }).await;
        let messages = Messages::stream(deliveries, self.leader.jobs().clone(), self.hub.clone(), budget);
        if registration.is_none() && counted.is_none() {
            return Ok(Response::new(messages));
        }
        Ok(Response::new(messages.inspect(move |_| _ = (&registration, &counted)).boxed()))
    }

    async fn watch_hosts(
        &self,
        request: Request<WatchHostsRequest>,
    ) -> Result<Response<BoxStream<WatchHostsResponse>>, Status> {
        let user_agent = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok());
        let namespace = match Caller::of(peer::of(&request), self.mtls) {
            Caller::Named(id) => Some(id.namespace().as_str().into()),
            Caller::Nameless | Caller::Unauthenticated => None,
        };
        let assignment = self.assigner.as_ref().map(|assigner| assigner.assign(peer::of(&request)));
        let watcher = HostsWatcher {
            lists: self.hub.hosts(),
            sent: SentHosts::new(user_agent.unwrap_or_default(), namespace).assigned_by(assignment),
            sidecar: self.sidecars.clone().zip(peer::of(&request).cloned()),
        };
        let next = |mut watcher: HostsWatcher| async move { Some((Ok(watcher.next().await?), watcher)) };
        Ok(Response::new(futures::stream::unfold(watcher, next).boxed()))
    }

    /// With `--placement-enabled` the [`SidecarServer`](super::SidecarServer) passes these calls to placement instead.
    async fn report_actor_types(
        &self,
        _request: Request<Streaming<ReportActorTypesRequest>>,
    ) -> Result<Response<BoxStream<PlacementOrder>>, Status> {
        Err(Status::unimplemented("placement is not enabled on this scheduler"))
    }
}

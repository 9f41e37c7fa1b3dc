//! Handles the requests of sidecars on the leader. The replica that a sidecar is connected to has authorized them.

use std::sync::Arc;

use prost::Message as _;
use proto::jobs::v1::forwarding_server::ForwardingServer;
use proto::scheduler::v1::scheduler_server::{Scheduler, SchedulerServer};
use proto::scheduler::v1::{
    DeleteByMetadataRequest, DeleteByMetadataResponse, DeleteByNamePrefixRequest, DeleteByNamePrefixResponse,
    DeleteJobRequest, DeleteJobResponse, GetJobRequest, GetJobResponse, ListJobsRequest, ListJobsResponse,
    ScheduleJobRequest, ScheduleJobResponse,
};
use tonic::{Request, Response, Status};

use super::request_id::request_id;
use crate::core::{Counter, Existing, InvalidJob, JobRecord, MAX_INLINE, RequestId, Selection};
use crate::grpc::status::Refusal;
use crate::grpc::wire;
use crate::job_store::JobStore;

/// `dapr.proto.scheduler.v1.Scheduler`, on the leader.
#[derive(Clone)]
pub struct LeaderService(pub JobStore);

impl LeaderService {
    /// Serves requests that other replicas forward.
    pub fn server(jobs: JobStore) -> SchedulerServer<Self> {
        // No size limit here: the follower has already checked the request against its own.
        SchedulerServer::new(Self(jobs)).max_decoding_message_size(usize::MAX).max_encoding_message_size(usize::MAX)
    }

    /// Serves the streams on which other replicas forward small jobs.
    pub fn stream_server(jobs: JobStore) -> ForwardingServer<Self> {
        ForwardingServer::new(Self(jobs))
    }

    /// Validates and stores a job. Nothing changes if a request with the same `id` has stored it recently. Without
    /// `overwrite` it fails if the job exists, with two exceptions: a job that is kept only for retries that upstream
    /// would not make is replaced, and a likely retry of the call that stored the job succeeds.
    pub async fn schedule(&self, id: Option<RequestId>, request: ScheduleJobRequest) -> Result<(), Status> {
        let now = self.0.now();
        let existing = if request.overwrite { Existing::Replace } else { Existing::Keep };
        let spec = if request.encoded_len() > MAX_INLINE {
            // Convert a large job on a blocking thread, because copying it would delay other requests.
            self.0.search(move |_| wire::spec(request, now)).await?
        } else {
            wire::spec(request, now)?
        };
        let progress = spec.plan.progress(Counter::default());
        let progress = progress.map_err(|error| Refusal::Job(InvalidJob::Schedule(error)))?;
        let spec = Arc::new(spec);
        let put = JobRecord::Put { spec: spec.clone(), progress, existing, request: id };
        let mut removal = None;
        loop {
            let results = self.0.write(removal.into_iter().chain([put.clone()]).collect()).await?;
            let Some(exists) = results.into_iter().find_map(Result::err) else { return Ok(()) };
            removal = self.0.removal_if_kept_for_retries(spec.key.clone()).await?;
            if removal.is_none() {
                return if self.0.is_repeated(&spec).await? { Ok(()) } else { Err(Refusal::Exists(exists).into()) };
            }
        }
    }
}

/// The streams of sidecars stay with the replica that they were opened to, so their methods are not implemented here.
#[tonic::async_trait]
impl Scheduler for LeaderService {
    async fn schedule_job(
        &self,
        request: Request<ScheduleJobRequest>,
    ) -> Result<Response<ScheduleJobResponse>, Status> {
        self.schedule(request_id(&request), request.into_inner()).await?;
        Ok(Response::new(ScheduleJobResponse {}))
    }

    async fn get_job(&self, request: Request<GetJobRequest>) -> Result<Response<GetJobResponse>, Status> {
        let GetJobRequest { name, metadata } = request.into_inner();
        let key = wire::target(metadata.as_ref())?.key(&name).map_err(Refusal::Name)?;
        let job = self.0.get(&key).await?.ok_or(Refusal::NotFound(name))?;
        Ok(Response::new(GetJobResponse { job: Some(wire::job(&job.spec)) }))
    }

    async fn delete_job(&self, request: Request<DeleteJobRequest>) -> Result<Response<DeleteJobResponse>, Status> {
        let jobs = self.0.once(request_id(&request));
        let DeleteJobRequest { name, metadata } = request.into_inner();
        let key = wire::target(metadata.as_ref())?.key(&name).map_err(Refusal::Name)?;
        jobs.write(vec![JobRecord::Delete(key)]).await?;
        Ok(Response::new(DeleteJobResponse {}))
    }

    async fn list_jobs(&self, request: Request<ListJobsRequest>) -> Result<Response<ListJobsResponse>, Status> {
        let target = wire::target(request.into_inner().metadata.as_ref())?;
        let jobs = self.0.list(Selection::of(&target), |job| wire::named_job(&job.spec)).await?;
        Ok(Response::new(ListJobsResponse { jobs }))
    }

    async fn delete_by_metadata(
        &self,
        request: Request<DeleteByMetadataRequest>,
    ) -> Result<Response<DeleteByMetadataResponse>, Status> {
        let jobs = self.0.once(request_id(&request));
        let DeleteByMetadataRequest { metadata, id_prefix_match } = request.into_inner();
        let target = wire::target(metadata.as_ref())?;
        let is_prefix = id_prefix_match.unwrap_or_default();
        let selection = if is_prefix { Selection::with_id_prefix(&target) } else { Selection::of(&target) };
        jobs.delete(&selection, drop).await?;
        Ok(Response::new(DeleteByMetadataResponse {}))
    }

    async fn delete_by_name_prefix(
        &self,
        request: Request<DeleteByNamePrefixRequest>,
    ) -> Result<Response<DeleteByNamePrefixResponse>, Status> {
        let jobs = self.0.once(request_id(&request));
        let DeleteByNamePrefixRequest { name_prefix, metadata } = request.into_inner();
        let selection = Selection::of(&wire::target(metadata.as_ref())?).with_name_prefix(&name_prefix);
        jobs.delete(&selection, drop).await?;
        Ok(Response::new(DeleteByNamePrefixResponse {}))
    }
}

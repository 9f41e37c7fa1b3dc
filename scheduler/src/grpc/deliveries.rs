//! Turns the deliveries of a stream into messages. The content of a stub or a large job is read only now, by the replica
//! that has the stream, and within the memory of its namespace.

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use proto::scheduler::v1::WatchJobsResponse;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;
use tonic::codegen::BoxStream;

use super::budget::Budget;
use crate::core::{Job, Outcome};
use crate::grpc::wire;
use crate::hub::outbox::{Deliveries, Delivery};
use crate::hub::{HubHandle, Input};
use crate::job_store::JobStore;

pub struct Messages {
    deliveries: Deliveries,
    jobs: JobStore,
    hub: HubHandle,
    budget: Option<Arc<Budget>>,
    /// For the last message. The connection asks for the next one when it has sent that.
    memory: Option<OwnedSemaphorePermit>,
}

impl Messages {
    pub fn stream(
        deliveries: Deliveries,
        jobs: JobStore,
        hub: HubHandle,
        budget: Option<Arc<Budget>>,
    ) -> BoxStream<WatchJobsResponse> {
        let next = |mut messages: Self| async move { Some((messages.next().await?, messages)) };
        stream::unfold(Self { deliveries, jobs, hub, budget, memory: None }, next).fuse().boxed()
    }

    async fn next(&mut self) -> Option<Result<WatchJobsResponse, Status>> {
        loop {
            self.memory = None;
            let Delivery { stream, id, job } = match self.deliveries.next().await? {
                Ok(delivery) => delivery,
                Err(end) => return Some(Err(end)),
            };
            let lacks_content = job.spec.upload.is_some() || job.omitted > 0;
            let whole = if lacks_content { Box::pin(self.fetch(job)).await } else { Ok(Some(job)) };
            match whole.transpose() {
                Some(job) => return Some(job.map(|job| wire::delivery(id, &job))),
                // The job was replaced or deleted, so the result changes nothing.
                None => self.hub.send(Input::StreamResult { stream, id, outcome: Outcome::Failed }).await,
            }
        }
    }

    async fn fetch(&mut self, job: Arc<Job>) -> Result<Option<Arc<Job>>, Status> {
        if let Some(budget) = &self.budget {
            self.memory = budget.for_delivery(job.spec.size() + job.omitted).await;
        }
        Ok(self.jobs.fetch(job).await?)
    }
}

//! Turns the deliveries that are queued for a sidecar's job stream into gRPC messages.
//!
//! A job may be queued without its content. The content is then read from this replica's store just before sending, and
//! is charged to the memory budget of the namespace.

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
    /// The memory reserved for the previous message. It is released when the connection polls for the next one, by when
    /// that message has been sent.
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
                // The job was replaced or deleted. A made-up failure ends the delivery, and changes nothing in the
                // store.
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

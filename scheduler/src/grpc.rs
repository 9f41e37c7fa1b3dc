//! The gRPC services on the port for sidecars and on the port for replicas.

mod assigner;
mod budget;
pub(crate) mod caller;
mod deliveries;
mod job_stream;
mod leader_client;
mod leader_service;
pub(crate) mod request_id;
mod sidecar_service;
pub mod status;
pub(crate) mod wire;

use std::sync::Arc;

use actor_placement::grpc::{PlacementService, RENDEZVOUS_PATH};
use grpc_server::{LastRead, RequestBody};
use http::{Request, Response};
use identity::Peer;
use proto::scheduler::v1::scheduler_server::SchedulerServer;
use runtime::CancellationToken;
use tonic::body::Body;
use tonic::codegen::Service as _;

pub use assigner::Assigner;
pub use budget::budget_for;
use budget::{BESIDES_CONTENT, Budget, Budgets, MeteredBody, Reservation};
pub use leader_client::{LEADER_WAIT_TIMEOUT, LeaderClient};
pub use leader_service::LeaderService;
pub use sidecar_service::SidecarService;

/// Size limit in bytes of a message from a sidecar on its job stream. A result has about ten bytes, and the limit
/// leaves room for a first message with a thousand actor types of usual length.
const MAX_STREAM_MESSAGE: usize = 256 << 10;

const WATCH_JOBS_PATH: &str = "/dapr.proto.scheduler.v1.Scheduler/WatchJobs";
/// The methods in which a sidecar sends a stream of messages.
pub const REQUEST_STREAMS: [&str; 2] = [WATCH_JOBS_PATH, RENDEZVOUS_PATH];

/// Serves the [`SidecarService`], and limits the memory that each namespace can use.
#[derive(Clone)]
pub struct SidecarServer {
    service: SchedulerServer<SidecarService>,
    /// The handler of actor placement streams. `None` without `--placement-enabled`.
    placement: Option<PlacementService>,
    budgets: Budgets,
    /// Size limit of a request, in bytes.
    longest: usize,
}

impl SidecarServer {
    /// Creates the server. `job` is the size limit of one job, in bytes.
    pub fn new(service: SidecarService, placement: Option<PlacementService>, job: usize) -> Self {
        let service = SchedulerServer::new(service).max_encoding_message_size(usize::MAX);
        Self { service, placement, budgets: Budgets::new(job), longest: job + BESIDES_CONTENT }
    }
}

/// Handles the requests of one connection.
pub struct Connection {
    service: SchedulerServer<SidecarService>,
    placement: Option<(PlacementService, LastRead)>,
    peer: Peer,
    budget: Arc<Budget>,
    longest: usize,
}

impl grpc_server::Service for SidecarServer {
    type Connection = Connection;

    fn connect(&self, peer: Peer, _stop: CancellationToken) -> Connection {
        let placement = self.placement.clone().map(|service| (service, LastRead::default()));
        Connection {
            service: self.service.clone(),
            placement,
            budget: self.budgets.of(&peer),
            peer,
            longest: self.longest,
        }
    }
}

impl grpc_server::Connection for Connection {
    type Body = Body;

    async fn call(self: Arc<Self>, request: Request<RequestBody>) -> Response<Body> {
        if let Some((placement, last_read)) =
            self.placement.as_ref().filter(|_| request.uri().path() == RENDEZVOUS_PATH)
        {
            // Boxed, because otherwise the future of every other call would be as large as this one.
            return Box::pin(placement.answer_rendezvous(&self.peer, request.into_body(), last_read.clone())).await;
        }
        let reservation = Arc::new(Reservation::new(self.budget.clone()));
        let is_stream = request.uri().path() == WATCH_JOBS_PATH;
        let longest = if is_stream { MAX_STREAM_MESSAGE } else { self.longest };
        let metered = if is_stream { MeteredBody::results } else { MeteredBody::request };
        let mut request = request.map(|body| metered(body, reservation.clone()));
        request.extensions_mut().insert(self.peer.clone());
        request.extensions_mut().insert(reservation.clone());
        let Ok(response) = self.service.clone().max_decoding_message_size(longest).call(request).await;
        response.map(|body| {
            if is_stream { MeteredBody::stream(body, reservation) } else { MeteredBody::answer(body, reservation) }
        })
    }

    fn last_read(&self) -> Option<LastRead> {
        self.placement.as_ref().map(|(_, last_read)| last_read.clone())
    }
}

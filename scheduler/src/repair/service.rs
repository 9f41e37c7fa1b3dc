//! The RPC of `scheduler repair`, which passes each call to the [`RepairTask`](super::RepairTask).

use proto::jobs::v1::repairs_server::{Repairs, RepairsServer};
use proto::jobs::v1::{RepairRequest, RepairStep};
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status};

pub struct Call {
    pub request: RepairRequest,
    /// Receives the answer. An error ends the command: its last line is the reason, and the lines before it are printed
    /// as context.
    pub reply: oneshot::Sender<Result<RepairStep, String>>,
}

/// The gRPC service for `scheduler repair`. It does not authorize its callers.
pub struct RepairService(mpsc::Sender<Call>);

impl RepairService {
    /// Returns the server, and the channel on which the repair task receives its calls.
    pub fn server() -> (RepairsServer<Self>, mpsc::Receiver<Call>) {
        let (calls, received) = mpsc::channel(1);
        (RepairsServer::new(Self(calls)), received)
    }
}

#[tonic::async_trait]
impl Repairs for RepairService {
    async fn repair(&self, request: Request<RepairRequest>) -> Result<Response<RepairStep>, Status> {
        let (reply, answer) = oneshot::channel();
        // If the task has ended, `reply` is dropped with the message, and the wait below fails.
        drop(self.0.send(Call { request: request.into_inner(), reply }).await);
        let step = answer.await.map_err(|_| Status::unavailable("the replica is restarting"))?;
        step.map(Response::new).map_err(Status::failed_precondition)
    }
}

//! The gRPC method by which the operator asks for *absent* sidecars, which have lost their stream to placement and not
//! reconnected. Only the leader can answer it.

use identity::{Peer, SpiffeId};
use proto::placement::absences::absences_server::{Absences, AbsencesServer};
use proto::placement::absences::{AbsenceList, ListAbsences};
use tonic::body::Body;
use tonic::codegen::Service as _;
use tonic::{Request, Response, Status};

use crate::hub::HubHandle;

pub const PATH: &str = "/daprcp.placement.v1.Absences/List";

struct AbsenceService(HubHandle);

/// Serves a request for [`PATH`]. `operator` is the only identity that may call it. Without mTLS it is `None`, and any
/// peer may.
pub async fn answer(
    hub: &HubHandle,
    (peer, operator): (&Peer, Option<&SpiffeId>),
    request: http::Request<Body>,
) -> http::Response<Body> {
    if operator.is_some_and(|operator| !peer.uri().is_some_and(|uri| operator.is_exactly(uri))) {
        return Status::permission_denied("only the operator may list absent sidecars").into_http();
    }
    let Ok(response) = AbsencesServer::new(AbsenceService(hub.clone())).call(request).await;
    response
}

#[tonic::async_trait]
impl Absences for AbsenceService {
    async fn list(&self, request: Request<ListAbsences>) -> Result<Response<AbsenceList>, Status> {
        let list = self.0.absences(request.into_inner()).await;
        list.map(Response::new).ok_or_else(|| Status::unavailable("this replica does not lead"))
    }
}

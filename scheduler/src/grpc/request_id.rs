//! The id by which the leader recognises a retried request, so that it takes effect only once.

use tonic::Request;

use crate::core::RequestId;

/// Header with the [`RequestId`].
pub(super) const REQUEST_ID: &str = "request-id";

/// The id that [`LeaderClient::call`](super::LeaderClient::call) gave to a request.
pub fn request_id<Q>(request: &Request<Q>) -> Option<RequestId> {
    request.metadata().get(REQUEST_ID)?.to_str().ok()?.parse().ok().map(RequestId)
}

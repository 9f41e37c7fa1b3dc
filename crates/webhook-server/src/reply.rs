//! Plain text responses, and the response body that keeps a request counted as in flight until it has been sent.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::StatusCode;
use hyper::body::{Body, Frame, SizeHint};

use crate::Counters;
use crate::budget::Reservation;
use crate::connection::Connection;
use crate::phase::Phase;

/// Maximum size of the chunks in which a response is passed to the connection, in bytes. The request's share of the
/// memory budget thus stays reserved until a slow client has read nearly all of the response.
const CHUNK: usize = 64 << 10;

/// Creates a response with a plain text.
pub fn text(status: StatusCode, text: &str) -> Response {
    (status, format!("{text}\n")).into_response()
}

/// A fallback handler for a router. It answers 404 with the same text as Go's `net/http`.
pub async fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "404 page not found")
}

/// Guard for a request in flight. Dropping it ends the request and marks the connection as idle again.
pub struct RunningRequest {
    connection: Connection,
    counters: Counters,
}

impl RunningRequest {
    pub fn new(connection: Connection, counters: Counters) -> Self {
        counters.requests.inc();
        counters.in_flight.inc();
        Self { connection, counters }
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        self.counters.in_flight.dec();
        self.connection.enter(Phase::Idle);
    }
}

/// The body of a response. Until it is dropped, its request counts as in flight and keeps its share of the memory
/// budget.
pub struct ResponseBody {
    rest: Bytes,
    _reservation: Option<Arc<Reservation>>,
    _request: RunningRequest,
}

impl ResponseBody {
    pub fn new(body: Bytes, reservation: Option<Arc<Reservation>>, request: RunningRequest) -> Self {
        Self { rest: body, _reservation: reservation, _request: request }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let length = self.rest.len().min(CHUNK);
        let chunk = self.rest.split_to(length);
        Poll::Ready((!chunk.is_empty()).then(|| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

//! Reads a request's body when its handler asks for it, within the limits on size and time.
//!
//! Before a body is read, its size is *reserved* in the server's memory budget for all request bodies.

use std::error::Error as _;
use std::iter::successors;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use tokio::time::{Instant, timeout_at};

use crate::budget::{Budget, Reservation};
use crate::connection::Connection;
use crate::phase::Phase;
use crate::reply::text;
use crate::{Counters, Limits};

/// Maximum time spent on reading and discarding the rest of a refused body. No more than the size limit of a body is
/// discarded.
const DISCARD_TIME: Duration = Duration::from_secs(1);

pub(crate) struct Reader {
    pub address: IpAddr,
    pub limits: Limits,
    pub budget: Budget,
    pub counters: Counters,
    pub connection: Connection,
    /// The request's deadline. Waiting for the budget and for the body ends by then.
    pub decide_by: Instant,
    /// Set to the body's reservation once it has one. The response holds that reservation until it has been sent.
    pub reservation: Arc<OnceLock<Arc<Reservation>>>,
}

/// A request body in memory. Its bytes stay reserved until it is dropped and the response has been sent.
struct Received {
    bytes: BytesMut,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for Received {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Why a body could not be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body exceeds the limit.
    #[error("body exceeds {limit} bytes")]
    TooLarge {
        /// Maximum size of a body, in bytes.
        limit: usize,
    },
    /// The body's size could not be reserved in time, because other requests use the memory budget of the server or of
    /// this client address.
    #[error("too many requests in flight, try again")]
    NoRoom,
    /// The body did not arrive in time.
    #[error("body was not received in time")]
    TooSlow,
    /// The client closed the connection, or sent invalid HTTP.
    #[error("body could not be read")]
    Broken,
}

impl IntoResponse for BodyError {
    fn into_response(self) -> Response {
        let status = match self {
            Self::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::NoRoom => StatusCode::SERVICE_UNAVAILABLE,
            Self::TooSlow => StatusCode::REQUEST_TIMEOUT,
            Self::Broken => StatusCode::BAD_REQUEST,
        };
        text(status, &self.to_string())
    }
}

/// Reads the whole body of a request, waiting for the memory budget if necessary. Use it instead of axum's extractors,
/// which would hide the [`BodyError`].
pub async fn read_body(body: Body) -> Result<Bytes, BodyError> {
    // Each layer of axum wraps the error again.
    let reason = |error: axum::Error| {
        let mut causes = successors(error.source(), |&cause| cause.source());
        causes.find_map(|cause| cause.downcast_ref().copied()).unwrap_or(BodyError::Broken)
    };
    Ok(body.collect().await.map_err(reason)?.to_bytes())
}

impl Reader {
    /// Wraps `body` so that the limits apply however a handler reads it. When it is first polled, the wrapper reads the
    /// whole body and yields it as one frame.
    pub fn limit(self, mut body: Incoming) -> Body {
        Body::from_stream(futures::stream::once(async move {
            let read = self.read(&mut body).await;
            if matches!(read, Err(BodyError::TooLarge { .. } | BodyError::NoRoom)) {
                self.discard(body).await;
            }
            match read {
                Err(BodyError::TooLarge { .. }) => self.counters.too_large.inc(),
                Err(BodyError::NoRoom) => self.counters.no_room.inc(),
                Ok(_) | Err(BodyError::TooSlow | BodyError::Broken) => 0,
            };
            self.connection.enter(Phase::Work);
            read.map(Bytes::from_owner)
        }))
    }

    async fn read(&self, body: &mut Incoming) -> Result<Received, BodyError> {
        let limit = self.limits.body;
        // The API server always sends a length. Without one, room for the largest allowed body is reserved.
        let size = body.size_hint().exact().map_or(Ok(limit), usize::try_from).unwrap_or(usize::MAX);
        if size > limit {
            return Err(BodyError::TooLarge { limit });
        }
        let until = self.decide_by.min(Instant::now() + self.limits.body_arrives);
        let room = self.budget.reserve(self.address, size, self.connection.task());
        let reservation = Arc::new(timeout_at(until, room).await.map_err(|_| BodyError::NoRoom)?);
        let _set_once = self.reservation.set(Arc::clone(&reservation));
        // A growing buffer would take up to twice the reserved bytes.
        let mut bytes = BytesMut::with_capacity(size);
        while let Some(frame) = timeout_at(until, body.frame()).await.map_err(|_| BodyError::TooSlow)? {
            let Ok(data) = frame.map_err(|_| BodyError::Broken)?.into_data() else { continue };
            if bytes.len() + data.len() > limit {
                return Err(BodyError::TooLarge { limit });
            }
            bytes.extend_from_slice(&data);
        }
        Ok(Received { bytes, _reservation: reservation })
    }

    /// Reads and discards the rest of the body. Otherwise a client that still sends would see a reset connection
    /// instead of the answer.
    async fn discard(&self, mut body: Incoming) {
        let until = self.decide_by.min(Instant::now() + DISCARD_TIME);
        let mut left = self.limits.body;
        while let Ok(Some(Ok(frame))) = timeout_at(until, body.frame()).await {
            let length = frame.data_ref().map_or(0, Bytes::len);
            match left.checked_sub(length) {
                Some(less) => left = less,
                None => return,
            }
        }
    }
}

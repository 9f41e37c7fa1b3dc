//! The gRPC server, and its limits for clients. Clients need no certificate to connect, so anybody can send requests.
//!
//! | what | limit | at the limit |
//! |---|---|---|
//! | handshakes, and connections | `--max-connections`; a quarter per IP address | the busiest address loses one |
//! | memory of requests in flight | `REQUEST_BYTES`, in total and per address | the busiest address loses a request |
//! | size of one request | `MESSAGE_LIMIT` | `ResourceExhausted` |
//! | time from a request's first byte to the answer | `CALL_TIMEOUT` | `Unavailable` |
//!
//! The busiest address is the client IP address that uses the most. If nothing can be evicted to make room, the new
//! connection or request is refused instead. `grpc_server` handles the connections. This module accounts for the memory
//! of requests, using the length prefix of each gRPC message.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit};
use grpc_server::{Admission, PREFIX, RequestBody, announced_length};
use http::request::Parts;
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt as _, Full};
use identity::Peer;
use identity::server::{Incoming, refusal_delay};
use proto::sentry::v1::ca_server::CaServer;
use runtime::{BoxError, CancellationToken};
use tokio::time::timeout_at;
use tonic::Status;
use tonic::body::Body;
use tower::Service as _;

use crate::call_context::{CALL_TIMEOUT, CallContext, Delivered};
use crate::grpc::CaService;
use crate::metrics::{Metrics, Reason};

/// Timeout of a TLS handshake, which normally takes milliseconds.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Max bytes that the requests in flight may reserve. The total is enough for about 1,300 normal requests.
const REQUEST_BYTES: Bounds = Bounds { total: 32 << 20, per_address: 8 << 20 };
/// Message size in bytes that every request's initial reservation covers. Typical messages have 3 KiB.
const NORMAL_MESSAGE: usize = 8 << 10;
/// Bytes that every request reserves on arrival, for a normal message and for its task. A larger message makes a second
/// reservation.
const NORMAL_REQUEST: usize = NORMAL_MESSAGE + (16 << 10);
/// Max size of a message in bytes, which leaves room for the largest allowed token and the other fields.
const MESSAGE_LIMIT: usize = 128 << 10;
/// Max bytes that are kept of a request's path and of its header `grpc-encoding`. All valid values are shorter.
const KEPT: usize = 128;

pub struct Server {
    shared: Arc<Shared>,
}

struct Shared {
    service: CaServer<CaService>,
    /// The memory reservations of the requests in flight. Each has a token that cancels its request if that is
    /// displaced (evicted) to make room for another.
    reserved: Limiter<Displaceable, CancellationToken>,
    metrics: Metrics,
}

pub struct Connection {
    shared: Arc<Shared>,
    address: IpAddr,
}

impl Server {
    pub fn new(service: CaService, metrics: Metrics) -> Self {
        let service = CaServer::new(service).max_decoding_message_size(MESSAGE_LIMIT);
        Self { shared: Arc::new(Shared { service, reserved: Limiter::new(REQUEST_BYTES), metrics }) }
    }

    /// Accepts connections until `stop`, then finishes the running calls.
    ///
    /// `total` is the max number of handshakes, and also of connections. A handshake needs up to 34 KiB. A connection
    /// needs about 25 KiB, plus up to 64 KiB for unread data.
    pub async fn serve(self, incoming: Incoming, total: usize, stop: CancellationToken) -> Result<(), BoxError> {
        // The per-address limit is generous, because all pods of a node may share the node's address.
        let bounds = Bounds { total, per_address: total / 4 };
        let incoming = incoming.handshakes(bounds).handshake_limit(HANDSHAKE_TIMEOUT);
        let admission = Admission::of_anonymous_clients(bounds);
        self.shared.metrics.show_server(incoming.counters(), admission.clone());
        grpc_server::serve(incoming, self, admission, stop).await
    }
}

impl grpc_server::Service for Server {
    type Connection = Connection;

    fn connect(&self, peer: Peer, _stop: CancellationToken) -> Connection {
        Connection { shared: Arc::clone(&self.shared), address: peer.remote_addr().ip().to_canonical() }
    }
}

impl grpc_server::Connection for Connection {
    type Body = Body;

    fn call(self: Arc<Self>, request: Request<RequestBody>) -> impl Future<Output = Response<Body>> + Send + 'static {
        // Shrink the headers now, not inside the future. Thousands of requests may be waiting for their tasks to start,
        // and have reserved no memory until then.
        let request = with_short_head(request);
        async move {
            let turned_away = match self.answer(request, CallContext::new(self.address)).await {
                Ok(response) => return response,
                Err(turned_away) => turned_away,
            };
            self.shared.metrics.turned_away.get_or_create(&Reason { reason: turned_away.reason() }).inc();
            if turned_away == TurnedAway::Overload {
                tokio::time::sleep(refusal_delay()).await;
            }
            Status::from(turned_away).into_http()
        }
    }
}

/// Copies the path and the header `grpc-encoding`, which are all that tonic reads, and drops the rest of the head.
/// Hundreds of short headers would take several times their wire size in memory.
fn with_short_head(request: Request<RequestBody>) -> Request<RequestBody> {
    const ENCODING: &str = "grpc-encoding";
    let kept = |bytes: &[u8]| Bytes::copy_from_slice(&bytes[..bytes.len().min(KEPT)]);
    let (head, body) = request.into_parts();
    let mut short = Request::new(body);
    *short.uri_mut() = Uri::from_maybe_shared(kept(head.uri.path().as_bytes())).unwrap_or_default();
    if let Some(Ok(encoding)) =
        head.headers.get(ENCODING).map(|value| HeaderValue::from_maybe_shared(kept(value.as_bytes())))
    {
        short.headers_mut().insert(ENCODING, encoding);
    }
    short
}

/// Why the server rejected a request itself, so that the client got no answer from the handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum TurnedAway {
    #[error("request has {found} bytes, allowed are {MESSAGE_LIMIT}")]
    TooLarge { found: usize },
    #[error("request is longer than its declared length")]
    TooLong,
    #[error("request did not arrive within {} ms", CALL_TIMEOUT.as_millis())]
    TooSlow,
    #[error("request broke off")]
    BrokenOff,
    #[error("too many requests in flight, try again")]
    Overload,
}

impl TurnedAway {
    fn reason(self) -> &'static str {
        match self {
            Self::TooLarge { .. } => "too_large",
            Self::TooLong => "too_long",
            Self::TooSlow => "too_slow",
            Self::BrokenOff => "broken_off",
            Self::Overload => "overload",
        }
    }
}

impl From<TurnedAway> for Status {
    fn from(turned_away: TurnedAway) -> Self {
        let text = turned_away.to_string();
        match turned_away {
            TurnedAway::TooLarge { .. } => Self::resource_exhausted(text),
            TurnedAway::TooLong => Self::invalid_argument(text),
            TurnedAway::BrokenOff => Self::cancelled(text),
            // Sidecars retry after `Unavailable`.
            TurnedAway::TooSlow | TurnedAway::Overload => Self::unavailable(text),
        }
    }
}

impl Connection {
    async fn answer(&self, request: Request<RequestBody>, context: CallContext) -> Result<Response<Body>, TurnedAway> {
        let displaced = CancellationToken::new();
        let reserved = self.reserve(NORMAL_REQUEST, &displaced)?;
        let (head, body) = request.into_parts();
        let answered = async {
            let received = timeout_at(context.deadline, self.receive(body, &displaced)).await;
            let Received { message, reserved: more } = received.unwrap_or(Err(TurnedAway::TooSlow))?;
            for reserved in [Some(&reserved), more.as_ref()].into_iter().flatten() {
                reserved.set_activity(Displaceable::ForFairness);
            }
            Ok(self.call_service(head, message, context).await)
        };
        tokio::select! {
            biased;
            () = displaced.cancelled() => Err(TurnedAway::Overload),
            answered = answered => answered,
        }
    }

    /// Reserves `bytes` of memory until the result is dropped, and cancels other requests if that is needed to make
    /// room. `displaced` is cancelled in turn if a later request evicts this one.
    fn reserve(&self, bytes: usize, displaced: &CancellationToken) -> Result<Reservation, TurnedAway> {
        let newcomer = Newcomer { address: self.address, amount: bytes, activity: Displaceable::Always };
        let reserved = self.shared.reserved.admit(newcomer).0.ok_or(TurnedAway::Overload)?;
        reserved.set_handle(displaced.clone());
        Ok(reserved)
    }

    async fn receive(&self, mut body: RequestBody, displaced: &CancellationToken) -> Result<Received, TurnedAway> {
        let (mut message, mut announced, mut reserved) = (BytesMut::new(), None, None);
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|_| TurnedAway::BrokenOff)?.into_data() else { continue };
            message.extend_from_slice(&data);
            if announced.is_none()
                && let Some(length) = announced_length(&message)
            {
                if length > MESSAGE_LIMIT {
                    return Err(TurnedAway::TooLarge { found: length });
                }
                if length > NORMAL_MESSAGE {
                    reserved = Some(self.reserve(length, displaced)?);
                }
                announced = Some(length + PREFIX);
            }
            if announced.is_some_and(|announced| message.len() > announced) {
                return Err(TurnedAway::TooLong);
            }
        }
        Ok(Received { message: message.freeze(), reserved })
    }

    async fn call_service(&self, head: Parts, message: Bytes, context: CallContext) -> Response<Body> {
        let mut request = Request::from_parts(head, Full::new(message));
        let delivered = Delivered::default();
        request.extensions_mut().insert(context);
        request.extensions_mut().insert(delivered.clone());
        let answer = self.shared.service.clone().call(request).await.unwrap_or_else(|never| match never {});
        if !delivered.is_set() {
            self.shared.metrics.turned_away.get_or_create(&Reason { reason: "unreadable" }).inc();
        }
        answer
    }
}

type Reservation = Permit<Displaceable, CancellationToken>;

struct Received {
    message: Bytes,
    /// The additional reservation for a message above `NORMAL_MESSAGE`.
    reserved: Option<Reservation>,
}

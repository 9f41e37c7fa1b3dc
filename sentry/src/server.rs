//! The gRPC server, and its limits for clients. Clients need no certificate to connect, so anybody can send requests.
//!
//! | what | limit | at the limit |
//! |---|---|---|
//! | handshakes and connections, in total and of one address | `--max-connections`, and a quarter of it | one of the address with most is closed |
//! | bytes of running requests, in total and of one address | `REQUEST_BYTES` | the same |
//! | one request | `MESSAGE_LIMIT` | `ResourceExhausted` |
//! | time from its first byte to the answer | `CALL_TIMEOUT` | `Unavailable` |
//!
//! `grpc_server` handles the connections. The bytes are counted here, from the length in front of each message.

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

/// A handshake normally takes milliseconds.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of all running requests, enough for about 1,300 normal ones.
const REQUEST_BYTES: Bounds = Bounds { total: 32 << 20, per_address: 8 << 20 };
/// Messages normally have 3 KiB.
const NORMAL_MESSAGE: usize = 8 << 10;
/// Memory for a request with a normal message, and for its task. Larger messages need more.
const NORMAL_REQUEST: usize = NORMAL_MESSAGE + (16 << 10);
/// Size limit of a message: the largest token and the other fields.
const MESSAGE_LIMIT: usize = 128 << 10;
/// Bytes that are kept of a path or a header. No known one has as many.
const KEPT: usize = 128;

pub struct Server {
    shared: Arc<Shared>,
}

struct Shared {
    service: CaServer<CaService>,
    /// Reserved bytes of the running requests. The tokens end requests that others displace.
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
    /// `total` limits handshakes, which need up to 34 KiB each, and connections, which need about 25 KiB and up to 64 KiB
    /// for unread data.
    pub async fn serve(self, incoming: Incoming, total: usize, stop: CancellationToken) -> Result<(), BoxError> {
        // All pods of a node may share its address.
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
        // Not in the future: thousands of requests may wait for their tasks to start, before they reserve anything.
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

    fn ended(&self, _end: grpc_server::End) {}
}

/// Copies what tonic reads of the head, and drops the rest. Hundreds of short headers take several times their bytes.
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

/// Why a request did not reach the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum TurnedAway {
    #[error("request has {found} bytes, allowed are {MESSAGE_LIMIT}")]
    TooLarge { found: usize },
    #[error("request is longer than it says")]
    TooLong,
    #[error("request did not arrive within {} ms", CALL_TIMEOUT.as_millis())]
    TooSlow,
    #[error("request broke off")]
    BrokenOff,
    #[error("too many requests under way, try again")]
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
            // Sidecars repeat these requests.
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

    /// Reserves memory until the result is dropped. If other requests must be ended for that, their tokens are
    /// cancelled. `displaced` is the token of this request.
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
    /// For a message that is larger than normal.
    reserved: Option<Reservation>,
}

//! Accepts the gRPC streams of sidecars: checks that there is a leader, then creates the send queue and the reader task
//! of the stream.
//!
//! It handles the HTTP requests itself instead of using a generated tonic service, because each message to sidecars is
//! encoded only once for all streams.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use grpc_server::{LastRead, UnknownMessages};
use http::{HeaderValue, Request, Response, header};
use identity::{Caller, Peer, SpiffeId};
use runtime::log_limiter::LogLimiter;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{Codec as _, Streaming};

use super::absences;
use super::reader::{Admitted, Messages, Reader, ReadersTask};
use crate::core::{LONGEST_NAME, MAX_TYPE_BYTES, MAX_TYPES, Protocol, StreamId};
use crate::hub::HubHandle;
use crate::metrics::Refused;
use crate::outbox::Outbox;
use crate::status::{Ending, status_in};
use crate::wire::rendezvous::Requests;

/// gRPC path of the placement service's protocol, in which sidecars find actors on a hash ring.
pub const RING_PATH: &str = "/dapr.proto.placement.v1.Placement/ReportDaprStatus";
/// gRPC path of the scheduler's protocol, in which sidecars find actors by rendezvous hashing.
pub const RENDEZVOUS_PATH: &str = "/dapr.proto.scheduler.v1.Scheduler/ReportActorTypes";
/// How long a new stream waits for a leader before it is refused. This also slows down sidecars that retry without
/// backoff.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum size of a sidecar's message in bytes: names and actor types at their size limits, plus the encoding
/// overhead.
const MAX_MESSAGE: usize = MAX_TYPE_BYTES + 4 * MAX_TYPES + 4 * LONGEST_NAME;

#[derive(Clone, Debug)]
pub struct ServiceOptions {
    /// Value of `--id`. The error for a stream that is refused for lack of a leader names it.
    pub node: String,
    /// Number of this replica in the ids of its streams.
    pub replica: u64,
    /// The identity of the operator; `None` without mTLS.
    pub operator: Option<SpiffeId>,
}

/// Implements `dapr.proto.placement.v1.Placement`, and the scheduler's `ReportActorTypes`.
#[derive(Clone)]
pub struct PlacementService {
    options: Arc<ServiceOptions>,
    hub: HubHandle,
    refused: Refused,
    unknown: UnknownMessages,
    readers: mpsc::Sender<Admitted>,
    /// Sequence number of the next stream.
    next: Arc<AtomicU64>,
    leaving: Arc<AtomicBool>,
    log_limiter: Arc<LogLimiter<IpAddr>>,
}

impl PlacementService {
    pub fn new(
        options: ServiceOptions,
        hub: HubHandle,
        refused: Refused,
        unknown: UnknownMessages,
    ) -> (Self, ReadersTask) {
        let (task, readers) = ReadersTask::new();
        let service = Self {
            options: Arc::new(options),
            hub,
            refused,
            unknown,
            readers,
            next: Arc::default(),
            leaving: Arc::default(),
            log_limiter: Arc::default(),
        };
        (service, task)
    }

    /// Refuses all new streams from now on, because the process is shutting down.
    pub fn leave(&self) {
        self.leaving.store(true, Ordering::Release);
    }

    /// Serves a request for [`RING_PATH`], or the operator's request for sidecars that have not reconnected.
    /// `last_read` tracks when the request's connection last received data.
    pub async fn answer(&self, peer: &Peer, request: Request<Body>, last_read: LastRead) -> Response<Body> {
        match request.uri().path() {
            RING_PATH => self.serve(peer, Messages::Ring { stream: read(request.into_body()), last_read }).await,
            // Boxed, so that this future does not add to the memory of every sidecar's stream.
            absences::PATH => {
                Box::pin(absences::answer(&self.hub, (peer, self.options.operator.as_ref()), request)).await
            }
            _ => Status::unimplemented("unknown method").into_http(),
        }
    }

    /// Serves a request for [`RENDEZVOUS_PATH`]. `last_read` tracks when the request's connection last received data.
    pub async fn answer_rendezvous(&self, peer: &Peer, body: Body, last_read: LastRead) -> Response<Body> {
        self.serve(peer, Messages::Rendezvous { stream: read(body), requests: Requests::default(), last_read }).await
    }

    async fn serve(&self, peer: &Peer, messages: Messages) -> Response<Body> {
        let protocol = messages.protocol();
        self.admit(peer, messages).await.unwrap_or_else(|ending| status_in(protocol, &ending).into_http())
    }

    async fn admit(&self, peer: &Peer, messages: Messages) -> Result<Response<Body>, Ending> {
        self.require_leader(messages.protocol()).await?;
        if self.leaving.load(Ordering::Acquire) {
            return Err(Ending::ShuttingDown);
        }
        let (outbox, orders, closed) = Outbox::new(messages.protocol());
        let reader = Reader {
            hub: self.hub.clone(),
            stream: StreamId { replica: self.options.replica, seq: self.next.fetch_add(1, Ordering::Relaxed) },
            caller: Caller::of(Some(peer), self.options.operator.is_some()),
            has_ed25519_key: peer.key_kind() == Some(identity::LeafKey::Ed25519),
            messages,
            closed,
            refused: self.refused.clone(),
            unknown: self.unknown.clone(),
            address: peer.remote_addr().ip(),
            log_limiter: self.log_limiter.clone(),
        };
        self.readers.send((Box::new(reader), outbox)).await.map_err(|_| Ending::ShuttingDown)?;
        let mut response = Response::new(orders);
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        Ok(response)
    }

    /// Waits up to [`LEADER_WAIT_TIMEOUT`] until this replica may serve `protocol`, and has a valid lease. A follower
    /// gets that lease from the leader, and the leader has it while a quorum confirms its leadership.
    async fn require_leader(&self, protocol: Protocol) -> Result<(), Ending> {
        let (mut accepts, mut gate) = (self.hub.accepts(), self.hub.gate());
        let is_ready = async {
            let is_open = gate.wait_for(|gate| gate.admits(protocol)).await.is_ok();
            is_open && accepts.wait_for(|accepts| *accepts).await.is_ok()
        };
        match tokio::time::timeout(LEADER_WAIT_TIMEOUT, is_ready).await {
            Ok(true) => Ok(()),
            // A channel is closed or the wait has timed out: there is no known leader.
            Ok(false) | Err(_) => Err(Ending::NotLeader { node: self.options.node.clone() }),
        }
    }
}

fn read<T: prost::Message + Default + 'static>(body: Body) -> Streaming<T> {
    let decoder = proto::Codec::<T, T>::default().decoder();
    Streaming::new_request(decoder, body, None, Some(MAX_MESSAGE))
}

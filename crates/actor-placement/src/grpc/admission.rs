//! Accepts the streams of sidecars: checks that there is a leader, then creates the queue and the reader of the stream.
//! Handles requests itself instead of using a generated service, because orders are already encoded.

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

/// gRPC paths of the two protocols.
pub const RING_PATH: &str = "/dapr.proto.placement.v1.Placement/ReportDaprStatus";
pub const RENDEZVOUS_PATH: &str = "/dapr.proto.scheduler.v1.Scheduler/ReportActorTypes";
/// How long a refusal waits for a leader to appear. Some sidecars retry without a pause.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_millis(500);
/// Largest status report: names and actor types at their bounds, and the fields around them.
const MAX_MESSAGE: usize = MAX_TYPE_BYTES + 4 * MAX_TYPES + 4 * LONGEST_NAME;

#[derive(Clone, Debug)]
pub struct ServiceOptions {
    /// Value of `--id`; part of refusals.
    pub node: String,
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

    /// New streams are refused from now on, because the process stops.
    pub fn leave(&self) {
        self.leaving.store(true, Ordering::Release);
    }

    /// The response contains the stream or a gRPC status. `last_read` is that of its connection.
    pub async fn answer(&self, peer: &Peer, request: Request<Body>, last_read: LastRead) -> Response<Body> {
        match request.uri().path() {
            RING_PATH => self.serve(peer, Messages::Ring { stream: read(request.into_body()), last_read }).await,
            // Boxed, so that the streams of sidecars do not need its memory.
            absences::PATH => {
                Box::pin(absences::answer(&self.hub, (peer, self.options.operator.as_ref()), request)).await
            }
            _ => Status::unimplemented("unknown method").into_http(),
        }
    }

    /// Answers a request for [`RENDEZVOUS_PATH`]. `last_read` is that of its connection.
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

    /// New streams need an open gate, and a leader: this replica or, with a lease, another one.
    async fn require_leader(&self, protocol: Protocol) -> Result<(), Ending> {
        let (mut accepts, mut gate) = (self.hub.accepts(), self.hub.gate());
        let is_ready = async {
            let is_open = gate.wait_for(|gate| gate.admits(protocol)).await.is_ok();
            is_open && accepts.wait_for(|accepts| *accepts).await.is_ok()
        };
        match tokio::time::timeout(LEADER_WAIT_TIMEOUT, is_ready).await {
            Ok(true) => Ok(()),
            // A channel is closed or the time is over: there is no known leader.
            Ok(false) | Err(_) => Err(Ending::NotLeader { node: self.options.node.clone() }),
        }
    }
}

fn read<T: prost::Message + Default + 'static>(body: Body) -> Streaming<T> {
    let decoder = proto::Codec::<T, T>::default().decoder();
    Streaming::new_request(decoder, body, None, Some(MAX_MESSAGE))
}

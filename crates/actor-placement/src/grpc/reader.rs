//! The reader task of one sidecar stream: it reads the sidecar's messages at a limited rate, checks them, and forwards
//! them to the hub, which is the task that owns all streams. A panic in a reader ends only its own stream.

use std::net::IpAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use grpc_server::{LastRead, UnknownMessages};
use identity::Caller;
use proto::placement::v1::Host as WireHost;
use proto::scheduler::v1::ReportActorTypesRequest;
use runtime::log_limiter::{LogLimiter, cut};
use runtime::{BoxError, CancellationToken};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::codec::Streaming;
use tonic::{Code, Status};

use crate::core::authorize;
use crate::core::{Cut, Operation, Protocol, SidecarVersion, StreamId};
use crate::hub::{HubHandle, Input, NamespaceHandle};
use crate::metrics::{OfReason, Refused};
use crate::outbox::Outbox;
use crate::readers::read_each;
use crate::status::{Ending, refusal_label};
use crate::wire;
use crate::wire::rendezvous::Requests;

/// Timeout for the first message of a stream. Sidecars send it within about a second.
const FIRST_MESSAGE: Duration = Duration::from_secs(10);
/// Capacity of the queue of accepted streams that wait for their reader task to be spawned.
const BACKLOG: usize = 64;

/// Rate limit of a stream, as the minimum average time between two messages. daprd 1.16 sends one a second, and later
/// versions send a few for each new table.
const PACE: Duration = Duration::from_millis(50);
/// Burst size of the rate limit: this many messages are read without delay before [`PACE`] applies.
const AT_ONCE: u32 = 32;

/// If a stream of the scheduler's protocol ends after its connection has been silent for this long, it is assumed that
/// the sidecar did not close it. This is less than the server's keepalive needs to end a silent connection.
const SILENCE: Duration = Duration::from_secs(4);
/// Like [`SILENCE`], for the placement service's protocol, whose keepalive can be set to end a connection after as
/// little as 2 s.
const SILENCE_ON_RING: Duration = Duration::from_millis(1900);

/// The incoming messages of a stream, in either protocol.
pub(super) enum Messages {
    Ring { stream: Streaming<WireHost>, last_read: LastRead },
    Rendezvous { stream: Streaming<ReportActorTypesRequest>, requests: Requests, last_read: LastRead },
}

impl Messages {
    pub fn protocol(&self) -> Protocol {
        if matches!(self, Self::Ring { .. }) { Protocol::Ring } else { Protocol::Rendezvous }
    }

    /// The next message, or why the stream ends.
    async fn next(&mut self) -> Result<WireHost, Ending> {
        match self {
            Self::Ring { stream, .. } => decoded(stream.message().await),
            Self::Rendezvous { stream, requests, .. } => requests.read(decoded(stream.message().await)?),
        }
    }

    /// Classifies the end of the stream. Returns `Some` if the sidecar may still run actors: the connection went silent
    /// or, with the scheduler's protocol only, broke.
    fn cut(&self, ending: &Ending) -> Option<Cut> {
        match self {
            Self::Rendezvous { last_read, .. } if last_read.elapsed() > SILENCE => Some(Cut::Silent),
            Self::Rendezvous { .. } => matches!(ending, Ending::Transport(..)).then_some(Cut::Broken),
            Self::Ring { last_read, .. } => (last_read.elapsed() > SILENCE_ON_RING).then_some(Cut::Silent),
        }
    }
}

fn decoded<T>(read: Result<Option<T>, Status>) -> Result<T, Ending> {
    match read {
        Ok(message) => message.ok_or(Ending::HalfClosed),
        Err(status) if status.code() == Code::OutOfRange => Err(Ending::TooLarge(status.message().to_owned())),
        Err(status) => Err(Ending::Transport(status.code(), status.message().to_owned())),
    }
}

pub(super) struct Reader {
    pub hub: HubHandle,
    pub stream: StreamId,
    pub caller: Caller,
    /// Whether the certificate of the client has an Ed25519 key, which tells `daprd` 1.18 from 1.17.
    pub has_ed25519_key: bool,
    pub messages: Messages,
    /// Resolves when placement has ended the stream.
    pub closed: oneshot::Receiver<()>,
    /// Counts streams that are refused.
    pub refused: Refused,
    pub unknown: UnknownMessages,
    /// IP address of the peer, which is its key in `log_limiter`.
    pub address: IpAddr,
    pub log_limiter: Arc<LogLimiter<IpAddr>>,
}

/// The reader and the send queue of an accepted stream. The reader is boxed, because a task allocates twice the size of
/// the values that are moved into it.
pub(super) type Admitted = (Box<Reader>, Outbox);

/// Runs the readers of all streams.
pub struct ReadersTask {
    accepted: mpsc::Receiver<Admitted>,
}

impl ReadersTask {
    pub(super) fn new() -> (Self, mpsc::Sender<Admitted>) {
        let (tx, accepted) = mpsc::channel(BACKLOG);
        (Self { accepted }, tx)
    }

    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        read_each(self.accepted, stop, |(reader, outbox)| reader.run(outbox)).await
    }
}

impl Reader {
    async fn run(mut self: Box<Self>, outbox: Outbox) {
        // Boxed, so that the memory for opening the stream is freed before the long time of reading it.
        let Some((hub, app)) = Box::pin(self.open(outbox)).await else { return };
        if AssertUnwindSafe(self.read(&hub, &app)).catch_unwind().await.is_err() {
            hub.send(Input::Closed { stream: self.stream, ending: Ending::Failed }).await;
        }
    }

    /// Reads the first message and registers the stream with the hub. Returns the handle for further inputs, and the
    /// sidecar's namespace and app id. Returns `None` if the stream was refused or has ended.
    async fn open(&mut self, outbox: Outbox) -> Option<(NamespaceHandle, [Arc<str>; 2])> {
        let first = match self.first().await {
            Ok(first) => first,
            Err(ending) => {
                self.refused.get_or_create(&OfReason { reason: refusal_label(&ending) }).inc();
                outbox.end(&ending);
                return None;
            }
        };
        let namespace: Arc<str> = first.namespace.as_str().into();
        if let Some(left_out) = self.log_limiter.next(self.address) {
            // Upstream's tests wait for this text.
            tracing::info!(
                left_out,
                "Received status report connection from new namespace={} id={} host={}",
                first.namespace,
                first.id,
                first.name
            );
        }
        let sidecar_version = match self.messages {
            Messages::Ring { .. } => {
                SidecarVersion::detect(wire::operation(&first), first.api_level, self.has_ed25519_key)
            }
            Messages::Rendezvous { .. } => SidecarVersion::V119,
        };
        let (stream, host) = (self.stream, wire::host(&first));
        let (hub, app) = (self.hub.of_namespace(namespace.clone()), [namespace.clone(), host.id.clone()]);
        hub.send(Input::Opened { stream, namespace, host, sidecar_version, outbox }).await;
        Some((hub, app))
    }

    /// Forwards messages until the stream ends.
    async fn read(&mut self, hub: &NamespaceHandle, [namespace, app_id]: &[Arc<str>; 2]) {
        let stream = self.stream;
        let mut paced = Instant::now();
        loop {
            // How far the stream is ahead of the allowed rate of one message per `PACE`.
            let ahead = paced.saturating_duration_since(Instant::now());
            paced = Instant::now() + ahead + PACE;
            let next = async {
                if let Some(pause) = ahead.checked_sub(PACE * AT_ONCE) {
                    tokio::time::sleep(pause).await;
                }
                self.messages.next().await
            };
            let read = tokio::select! {
                biased;
                _ = &mut self.closed => return,
                read = next => read,
            };
            if read.as_ref().is_ok_and(|message| wire::operation(message) == Operation::Other) {
                self.unknown.ignore("a message about actors", namespace, app_id);
                continue;
            }
            let (input, is_last) = match self.check(read) {
                Ok(message) => (Input::Received { stream, message: wire::message(message) }, false),
                Err(ending) => match self.messages.cut(&ending) {
                    Some(cut) => (Input::Cut { stream, cut, ending }, true),
                    None => (Input::Closed { stream, ending }, true),
                },
            };
            hub.send(input).await;
            if is_last {
                return;
            }
        }
    }

    async fn first(&mut self) -> Result<WireHost, Ending> {
        let read = tokio::time::timeout(FIRST_MESSAGE, self.messages.next()).await;
        self.check(read.map_err(|_elapsed| Ending::Silent)?)
    }

    /// Returns the message, or why the stream ends: nothing could be read, or the caller may not send this.
    fn check(&self, read: Result<WireHost, Ending>) -> Result<WireHost, Ending> {
        let message = read?;
        authorize(&self.caller, &wire::claim(&message)).map_err(|refusal| {
            if let Some(left_out) = self.log_limiter.next(self.address) {
                let (id, namespace) = (cut(&message.id), cut(&message.namespace));
                tracing::info!(%refusal, id, namespace, left_out, "message of a sidecar refused");
            }
            Ending::Refused(refusal)
        })?;
        Ok(message)
    }
}

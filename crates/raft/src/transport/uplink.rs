//! The *uplink*: a bidirectional gRPC stream from a follower to the current leader, for the service's own messages.
//!
//! Only the follower's side is implemented here, because the leader's side differs between the services. Placement's
//! leader sends orders for many sidecar streams and refuses followers that connect too early. The scheduler's leader
//! queues jobs separately from urgent messages.

use std::pin::pin;
use std::time::Duration;

use identity::client;
use openraft::async_runtime::WatchReceiver as _;
use runtime::{BoxError, CancellationToken};
use tokio::sync::{mpsc, oneshot};
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use crate::node::Node;
use crate::transport::credentials::Credentials;

/// Interval of checks whether the leader has changed. It is short because the sidecars' streams wait for the new
/// leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Pause before the next attempt, in milliseconds.
const RETRY_MS: std::ops::Range<u64> = 50..150;
/// Time limit for opening a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The follower's side of a service: opens the stream to the leader, and handles the events on it.
pub trait Follower: Send + Sync + 'static {
    /// A message to the leader.
    type ToLeader: Send + 'static;
    /// A message from the leader.
    type ToFollower: Send + 'static;
    /// Capacity of the queue of messages to the leader.
    const CAPACITY: usize;

    /// Makes the gRPC call to the leader, with the messages from `queue` as its request stream.
    fn dial(
        leader: Channel,
        queue: mpsc::Receiver<Self::ToLeader>,
    ) -> impl Future<Output = Result<Response<Streaming<Self::ToFollower>>, Status>> + Send;

    /// Called when a connection has been established.
    fn connected(&self, uplink: Uplink<Self::ToLeader>) -> impl Future<Output = ()> + Send;

    /// Called for each message from the leader. `number` identifies the connection, as in [`Uplink::number`].
    fn received(&self, number: u64, message: Self::ToFollower) -> impl Future<Output = ()> + Send;

    /// Called when the connection `number` has ended.
    fn disconnected(&self, number: u64) -> impl Future<Output = ()> + Send;
}

/// An open connection to the leader. Dropping it closes the connection.
#[derive(Debug)]
pub struct Uplink<M> {
    /// Sequence number that distinguishes this connection from earlier ones.
    pub number: u64,
    /// Queue of messages to the leader.
    pub to_leader: mpsc::Sender<M>,
    /// A guard that closes the connection when it is dropped. No value is ever sent on it.
    pub open: oneshot::Sender<()>,
}

/// Keeps a connection to the leader while another member leads.
pub struct UplinkTask<F> {
    node: Node,
    credentials: Credentials,
    follower: F,
}

impl<F: Follower> UplinkTask<F> {
    /// Creates the task. It does not connect until it [runs](Self::run).
    pub fn new(node: Node, credentials: Credentials, follower: F) -> Self {
        Self { node, credentials, follower }
    }

    /// Runs until stopped. Fails only if the task that renews this member's certificate ends before it has got one.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            ready = self.credentials.security.ready() => ready?,
        }
        let mut number = 0;
        loop {
            number += 1;
            let wait = Duration::from_millis(rand_10::random_range(RETRY_MS));
            let attempt = async {
                if let Some(leader) = self.node.leader()
                    && let Err(status) = self.connect(number, &leader).await
                {
                    tracing::debug!(error = %status, leader, "connection to the leader ended");
                }
                // Polls, because no event signals that a leader accepts followers.
                tokio::time::sleep(wait).await;
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                () = attempt => {}
            }
        }
    }

    /// Connects to the leader, and passes its messages on until the connection ends, or until `leader` is no longer the
    /// address of the known leader.
    async fn connect(&self, number: u64, leader: &str) -> Result<(), Status> {
        // Use a connection separate from Raft's, so that these messages do not delay heartbeats.
        let Credentials { security, identity } = &self.credentials;
        let channel = client::channel(leader, security.client(identity.clone()));
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let (to_leader, queue) = mpsc::channel(F::CAPACITY);
        let dial = async {
            if !self.node.reaches_leader().await {
                return Err(Status::unavailable("the leader does not answer at its address"));
            }
            let answer = tokio::time::timeout(DIAL_TIMEOUT, F::dial(channel, queue)).await;
            answer.map_err(|_elapsed| Status::deadline_exceeded("the leader does not answer"))?
        };
        let mut another_leads = pin!(self.until_another_leads(leader));
        let mut to_follower = tokio::select! {
            biased;
            () = &mut another_leads => return Ok(()),
            answer = dial => answer?.into_inner(),
        };
        let (open, mut closed) = oneshot::channel();
        self.follower.connected(Uplink { number, to_leader, open }).await;
        let ended = loop {
            tokio::select! {
                biased;
                _ = &mut closed => break Ok(()),
                () = &mut another_leads => break Ok(()),
                message = to_follower.message() => match message {
                    Ok(Some(_)) if self.node.leader().as_deref() != Some(leader) => break Ok(()),
                    Ok(Some(message)) => self.follower.received(number, message).await,
                    Ok(None) => break Ok(()),
                    Err(status) => break Err(status),
                },
            }
        };
        self.follower.disconnected(number).await;
        ended
    }

    async fn until_another_leads(&self, leader: &str) {
        let mut roles = self.node.raft().server_metrics();
        while self.node.leader().as_deref() == Some(leader) {
            tokio::select! {
                biased;
                Ok(()) = roles.changed() => {}
                // Polls, because no event signals that the same leader has a new address.
                () = self.node.tick(CHECK_INTERVAL) => {}
            }
        }
    }
}

//! A follower's connection to the leader, for the messages of a service.
//!
//! Only this side is shared. The leader's sides differ: placement sends orders for many streams and refuses followers
//! that come too early, the scheduler queues jobs apart from urgent messages.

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

/// Interval of checks whether the leader is still the same. Streams of sidecars wait for a new leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Pause before the next attempt, in milliseconds.
const RETRY_MS: std::ops::Range<u64> = 50..150;
/// Time limit for opening a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// A service whose replicas send messages to the leader and get some back.
pub trait Follower: Send + Sync + 'static {
    /// A message to the leader.
    type ToLeader: Send + 'static;
    /// A message of the leader.
    type ToFollower: Send + 'static;
    /// Messages that may wait for the leader.
    const CAPACITY: usize;

    /// Opens the stream to the leader, which sends the messages of `queue`.
    fn dial(
        leader: Channel,
        queue: mpsc::Receiver<Self::ToLeader>,
    ) -> impl Future<Output = Result<Response<Streaming<Self::ToFollower>>, Status>> + Send;

    /// The connection is open.
    fn connected(&self, uplink: Uplink<Self::ToLeader>) -> impl Future<Output = ()> + Send;

    /// A message of the leader arrived on the connection with this number.
    fn received(&self, number: u64, message: Self::ToFollower) -> impl Future<Output = ()> + Send;

    /// The connection with this number has ended.
    fn disconnected(&self, number: u64) -> impl Future<Output = ()> + Send;
}

/// An open connection to the leader. Dropping it closes the connection.
#[derive(Debug)]
pub struct Uplink<M> {
    /// Distinguishes it from earlier connections.
    pub number: u64,
    /// Queue of messages to the leader.
    pub to_leader: mpsc::Sender<M>,
    /// Closes the connection when it is dropped. Nothing is sent.
    pub open: oneshot::Sender<()>,
}

/// Keeps a connection to the leader while another member leads.
pub struct UplinkTask<F> {
    node: Node,
    credentials: Credentials,
    follower: F,
}

impl<F: Follower> UplinkTask<F> {
    /// Connects only once it [runs](Self::run).
    pub fn new(node: Node, credentials: Credentials, follower: F) -> Self {
        Self { node, credentials, follower }
    }

    /// Runs until stopped. Fails only if the identity task ends before there is an SVID.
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
                // No event signals that a leader accepts followers.
                tokio::time::sleep(wait).await;
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                () = attempt => {}
            }
        }
    }

    /// Connects to the leader, and passes its messages on until the connection ends or another member leads.
    async fn connect(&self, number: u64, leader: &str) -> Result<(), Status> {
        // Raft has its own connection, so that these messages do not delay heartbeats.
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
                // Nothing announces another address of the same leader.
                () = self.node.tick(CHECK_INTERVAL) => {}
            }
        }
    }
}

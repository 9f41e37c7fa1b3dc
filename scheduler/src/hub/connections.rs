//! Opens the connections between the leader and its followers, and passes their messages to the hub, the task that owns
//! a replica's job streams.
//!
//! A follower keeps one gRPC stream to the leader, on the port for replicas. It first reports all streams of its
//! sidecars, then forwards their events, and the leader sends deliveries. As a heartbeat, the follower asks whether the
//! leader still leads, and closes the connection if it gets no reply. Each new connection begins with a full report.

use proto::jobs::v1::links_client::LinksClient;
use proto::jobs::v1::links_server::{Links, LinksServer};
use proto::jobs::v1::{ToFollower, ToLeader};
use raft::Follower;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::follower_queue::FollowerQueue;
use super::input::{HubHandle, Input, Uplink};

/// Maximum number of messages that a follower queues for the leader. If the queue overflows, the connection is closed.
/// It is large because a follower reports all its streams at once, with every result that the log lacks.
const TO_LEADER_CAPACITY: usize = 1 << 20;
/// Size limit of a message in bytes. The largest messages carry one job with its content, or a thousand jobs without
/// content.
const MAX_MESSAGE: usize = 8 << 20;

/// Accepts the connections of followers.
pub struct LinksService(HubHandle);

impl LinksService {
    pub fn server(hub: HubHandle) -> LinksServer<Self> {
        LinksServer::new(Self(hub)).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE)
    }
}

#[tonic::async_trait]
impl Links for LinksService {
    async fn carry(&self, request: Request<Streaming<ToLeader>>) -> Result<Response<BoxStream<ToFollower>>, Status> {
        let (queue, to_follower) = FollowerQueue::new();
        self.0.send(Input::FollowerConnecting { to_leader: Box::pin(request.into_inner()), queue }).await;
        Ok(Response::new(to_follower))
    }
}

/// The task that keeps a connection to the leader while this replica is a follower.
pub type UplinkTask = raft::UplinkTask<HubHandle>;

impl Follower for HubHandle {
    type ToLeader = ToLeader;
    type ToFollower = ToFollower;
    const CAPACITY: usize = TO_LEADER_CAPACITY;

    async fn dial(leader: Channel, queue: mpsc::Receiver<ToLeader>) -> Result<Response<Streaming<ToFollower>>, Status> {
        let client = LinksClient::new(leader).max_decoding_message_size(MAX_MESSAGE);
        client.max_encoding_message_size(MAX_MESSAGE).carry(ReceiverStream::new(queue)).await
    }

    async fn connected(&self, uplink: Uplink) {
        self.send(Input::LeaderConnected(uplink)).await;
    }

    async fn received(&self, number: u64, ToFollower { leader_message }: ToFollower) {
        if let Some(message) = leader_message {
            self.send(Input::LeaderMessage { connection: number, message: Box::new(message) }).await;
        }
    }

    async fn disconnected(&self, number: u64) {
        self.send(Input::LeaderDisconnected { connection: number }).await;
    }
}

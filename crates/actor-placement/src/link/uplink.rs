//! The follower's side of links.

use http::uri::PathAndQuery;
use raft::{Follower, Uplink as LeaderLink};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::server::PATH;
use super::{MAX_MESSAGE, TO_LEADER_CAPACITY};
use crate::hub::messages::{ToFollower, ToLeader};
use crate::hub::{HubHandle, Input, Uplink};

/// Keeps a link to the leader while another replica leads.
pub type UplinkTask = raft::UplinkTask<HubHandle>;

impl Follower for HubHandle {
    type ToLeader = ToLeader;
    type ToFollower = ToFollower;
    const CAPACITY: usize = TO_LEADER_CAPACITY;

    async fn dial(leader: Channel, queue: mpsc::Receiver<ToLeader>) -> Result<Response<Streaming<ToFollower>>, Status> {
        let mut grpc = Grpc::new(leader).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE);
        grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let codec = ProstCodec::<ToLeader, ToFollower>::default();
        grpc.streaming(Request::new(ReceiverStream::new(queue)), PathAndQuery::from_static(PATH), codec).await
    }

    async fn connected(&self, LeaderLink { number, to_leader, open }: LeaderLink<ToLeader>) {
        self.send(Input::LeaderConnected(Uplink::new(number, to_leader, open))).await;
    }

    async fn received(&self, link: u64, ToFollower { message }: ToFollower) {
        if let Some(message) = message {
            self.send(Input::LeaderMessage { link, message }).await;
        }
    }

    async fn disconnected(&self, link: u64) {
        self.send(Input::LeaderDisconnected { link }).await;
    }
}

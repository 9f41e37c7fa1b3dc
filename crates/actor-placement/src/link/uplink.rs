//! The follower's side of its *link*, the gRPC stream over which it forwards the streams of its sidecars to the leader.
//! The crate `raft` keeps the link connected; this module makes the call and passes what arrives to placement's hub.

use proto::placement::links::links_client::LinksClient;
use raft::{Follower, Uplink as LeaderLink};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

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
        let client = LinksClient::new(leader).max_decoding_message_size(MAX_MESSAGE);
        client.max_encoding_message_size(MAX_MESSAGE).carry(ReceiverStream::new(queue)).await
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

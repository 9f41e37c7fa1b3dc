//! The leader's side of *links*, the gRPC streams over which followers forward the streams of their sidecars. It reads
//! each link in a task of its own, and passes the messages to the hub, the task that decides about all streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use proto::placement::links::links_server::{self, LinksServer};
use runtime::{BoxError, CancellationToken};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::{MAX_MESSAGE, TO_FOLLOWER_CAPACITY};
use crate::consensus::Leadership;
use crate::hub::messages::{FollowerMessage, ToFollower, ToLeader};
use crate::hub::{HubHandle, Input};
use crate::readers::read_each;

/// Timeout for the first message of a link, in which the follower announces its sidecar streams.
const FIRST_MESSAGE: Duration = Duration::from_secs(5);
/// How long a new link waits for this replica to become leader before it is refused. A follower may learn of the leader
/// slightly before the leader itself does.
const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(1);
/// Capacity of the queue of accepted links that wait for their reader task to be spawned.
const BACKLOG: usize = 16;

struct Link {
    to_leader: BoxStream<ToLeader>,
    to_follower: mpsc::Sender<Result<ToFollower, Status>>,
}

/// Passes links from the Raft port to [`LinksTask`].
#[derive(Clone)]
pub struct Links {
    accepted: mpsc::Sender<Link>,
}

impl Links {
    /// The service for the Raft port.
    pub fn server(self) -> LinksServer<Self> {
        LinksServer::new(self).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE)
    }

    /// Accepts a link: takes the stream of messages from a follower, and returns the queue of messages to send back.
    pub async fn accept(
        &self,
        to_leader: BoxStream<ToLeader>,
    ) -> Result<mpsc::Receiver<Result<ToFollower, Status>>, Status> {
        let (to_follower, queue) = mpsc::channel(TO_FOLLOWER_CAPACITY);
        self.accepted.send(Link { to_leader, to_follower }).await.map_err(|_| Status::unavailable("shutting down"))?;
        Ok(queue)
    }
}

#[tonic::async_trait]
impl links_server::Links for Links {
    async fn carry(&self, request: Request<Streaming<ToLeader>>) -> Result<Response<BoxStream<ToFollower>>, Status> {
        Ok(Response::new(ReceiverStream::new(self.accept(request.into_inner().boxed()).await?).boxed()))
    }
}

/// Runs the readers of all links.
pub struct LinksTask {
    accepted: mpsc::Receiver<Link>,
    reader: Reader,
}

impl LinksTask {
    pub fn new(hub: HubHandle, leadership: watch::Receiver<Leadership>) -> (Self, Links) {
        let (tx, accepted) = mpsc::channel(BACKLOG);
        (Self { accepted, reader: Reader { hub, leadership, next: Arc::default() } }, Links { accepted: tx })
    }

    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        let reader = self.reader;
        read_each(self.accepted, stop, |link| reader.clone().read(link)).await
    }
}

#[derive(Clone)]
struct Reader {
    hub: HubHandle,
    leadership: watch::Receiver<Leadership>,
    /// Number of the next link.
    next: Arc<AtomicU64>,
}

impl Reader {
    async fn read(mut self, link: Link) {
        let Link { mut to_leader, to_follower } = link;
        let refuse = |to_follower: mpsc::Sender<_>, status| drop(to_follower.try_send(Err(status)));
        // If the wait times out or the channel is closed, this replica does not lead.
        drop(timeout(LEADER_WAIT_TIMEOUT, self.leadership.wait_for(Leadership::is_leading)).await);
        if !self.leadership.borrow().is_leading() {
            return refuse(to_follower, Status::failed_precondition("this replica does not lead"));
        }
        let first = timeout(FIRST_MESSAGE, to_leader.try_next()).await;
        let Ok(Ok(Some(ToLeader { message: Some(FollowerMessage::Announce(announce)) }))) = first else {
            return refuse(to_follower, Status::invalid_argument("a link begins with an announcement"));
        };
        let link = self.next.fetch_add(1, Ordering::Relaxed);
        let replica = announce.replica;
        self.hub.send(Input::FollowerConnected { link, announce, to_follower }).await;
        while let Ok(Some(up)) = to_leader.try_next().await {
            if let Some(message) = up.message {
                self.hub.send(Input::FollowerMessage { replica, link, message }).await;
            }
        }
        self.hub.send(Input::FollowerDisconnected { replica, link }).await;
    }
}

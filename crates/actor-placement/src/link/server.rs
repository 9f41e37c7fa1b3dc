//! The leader's side of links.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures::{Stream, StreamExt};
use runtime::{BoxError, CancellationToken};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codec::Streaming;
use tonic::server::{Grpc, StreamingService};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use super::{MAX_MESSAGE, TO_FOLLOWER_CAPACITY};
use crate::hub::messages::{Announce, FollowerMessage, ToFollower, ToLeader};
use crate::hub::{HubHandle, Input};
use crate::member::Leadership;
use crate::readers::read_each;

/// gRPC path of the only method.
pub const PATH: &str = "/daprcp.placement.raft.v1.Links/Carry";
/// A follower must announce its streams within this time.
const FIRST_MESSAGE: Duration = Duration::from_secs(5);
/// A follower may know of the leader a little earlier than the leader itself.
const LEADER_WAIT_LIMIT: Duration = Duration::from_secs(1);
/// Links that wait for their reader task.
const BACKLOG: usize = 16;

struct Link {
    to_leader: Streaming<ToLeader>,
    to_follower: mpsc::Sender<Result<ToFollower, Status>>,
}

/// Passes links from the Raft port to [`LinksTask`].
#[derive(Clone)]
pub struct Links {
    accepted: mpsc::Sender<Link>,
}

impl Links {
    /// The service for the Raft port.
    pub fn routes(self) -> Router {
        let link = |request: axum::extract::Request| async move { self.serve(request.map(Body::new)).await };
        Router::new().route(PATH, post(link))
    }

    /// Handles a request for [`PATH`].
    pub async fn serve(self, request: http::Request<Body>) -> http::Response<Body> {
        let codec = ProstCodec::<ToFollower, ToLeader>::default();
        let mut grpc = Grpc::new(codec).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE);
        grpc.streaming(self, request).await
    }
}

type ToFollowerStream = Pin<Box<dyn Stream<Item = Result<ToFollower, Status>> + Send>>;

impl StreamingService<ToLeader> for Links {
    type Response = ToFollower;
    type ResponseStream = ToFollowerStream;
    type Future = Pin<Box<dyn Future<Output = Result<Response<ToFollowerStream>, Status>> + Send>>;

    fn call(&mut self, request: Request<Streaming<ToLeader>>) -> Self::Future {
        let accepted = self.accepted.clone();
        Box::pin(async move {
            let (to_follower, queue) = mpsc::channel(TO_FOLLOWER_CAPACITY);
            let link = Link { to_leader: request.into_inner(), to_follower };
            accepted.send(link).await.map_err(|_| Status::unavailable("shutting down"))?;
            Ok(Response::new(ReceiverStream::new(queue).boxed()))
        })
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
    next: Arc<AtomicU64>,
}

impl Reader {
    async fn read(mut self, link: Link) {
        let Link { mut to_leader, to_follower } = link;
        let refuse = |to_follower: mpsc::Sender<_>, status| drop(to_follower.try_send(Err(status)));
        // If the time is over or the channel is closed, this replica does not lead.
        drop(tokio::time::timeout(LEADER_WAIT_LIMIT, self.leadership.wait_for(Leadership::is_leading)).await);
        if !self.leadership.borrow().is_leading() {
            return refuse(to_follower, Status::failed_precondition("this replica does not lead"));
        }
        let Ok(Some(announce)) = first(&mut to_leader).await else {
            return refuse(to_follower, Status::invalid_argument("a link begins with an announcement"));
        };
        let link = self.next.fetch_add(1, Ordering::Relaxed);
        let replica = announce.replica;
        self.hub.send(Input::FollowerConnected { link, announce, to_follower }).await;
        while let Ok(Some(up)) = to_leader.message().await {
            if let Some(message) = up.message {
                self.hub.send(Input::FollowerMessage { replica, link, message }).await;
            }
        }
        self.hub.send(Input::FollowerDisconnected { replica, link }).await;
    }
}

async fn first(to_leader: &mut Streaming<ToLeader>) -> Result<Option<Announce>, Status> {
    let first = tokio::time::timeout(FIRST_MESSAGE, to_leader.message()).await;
    let first = first.map_err(|_elapsed| Status::deadline_exceeded("nothing was announced"))??;
    Ok(first
        .and_then(|up| up.message)
        .and_then(|message| if let FollowerMessage::Announce(a) = message { Some(a) } else { None }))
}

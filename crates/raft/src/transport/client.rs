//! The gRPC client for one member's address. Small appends reuse long-lived streams, because a unary call costs more
//! than the few entries in it.
//!
//! A stream carries one request at a time, and the caller owns it until the reply arrives. A cancelled caller drops the
//! stream, so a late reply can never reach the next caller.

use futures::FutureExt as _;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use parking_lot::Mutex;
use prost::Message as _;
use proto::raft::v1::raft_client::RaftClient;
use proto::raft::v1::{Reply, Request, request};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::MAX_MESSAGE;

/// Maximum number of idle streams to keep: one for entries, and one for heartbeats.
const IDLE_STREAMS: usize = 2;
/// Maximum size of an append on a stream, in bytes. A larger one gets a unary call, because a stream would keep the
/// buffers of its largest message.
const MAX_STREAMED: usize = 64 << 10;

pub struct Client {
    calls: RaftClient<Channel>,
    idle: Mutex<Vec<Stream>>,
}

struct Stream {
    requests: UnboundedSender<Request>,
    replies: Streaming<Reply>,
}

impl Client {
    pub fn new(channel: Channel) -> Self {
        let calls =
            RaftClient::new(channel).max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE);
        Self { calls, idle: Mutex::default() }
    }

    pub async fn send(&self, request: Request) -> Result<Reply, Status> {
        let is_streamed =
            matches!(request.body, Some(request::Body::Append(_))) && request.encoded_len() <= MAX_STREAMED;
        if !is_streamed {
            return Box::pin(self.call(request)).await;
        }
        let Some(stream) = self.idle_stream() else { return Box::pin(self.open_with(request)).await };
        stream.requests.unbounded_send(request).map_err(|_| ended())?;
        self.reply_on(stream).await
    }

    async fn call(&self, request: Request) -> Result<Reply, Status> {
        Ok(self.calls.clone().deliver(request).await?.into_inner())
    }

    /// Takes an idle stream from the pool, discarding any that have ended in the meantime.
    fn idle_stream(&self) -> Option<Stream> {
        let mut idle = std::iter::from_fn(|| self.idle.lock().pop());
        idle.find_map(|mut stream| stream.replies.message().now_or_never().is_none().then_some(stream))
    }

    /// Opens a stream and sends `first` along with the call, which saves a round trip.
    async fn open_with(&self, first: Request) -> Result<Reply, Status> {
        let (requests, outgoing) = unbounded();
        requests.unbounded_send(first).map_err(|_| ended())?;
        let replies = self.calls.clone().deliver_each(outgoing).await?.into_inner();
        self.reply_on(Stream { requests, replies }).await
    }

    async fn reply_on(&self, mut stream: Stream) -> Result<Reply, Status> {
        let reply = stream.replies.message().await?.ok_or_else(ended)?;
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_STREAMS {
            idle.push(stream);
        }
        Ok(reply)
    }
}

fn ended() -> Status {
    Status::unavailable("the peer has ended the stream")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::{StreamExt as _, TryStreamExt as _};
    use identity::server::Incoming;
    use proto::raft::v1::raft_server::{Raft, RaftServer};
    use proto::raft::v1::{AppendRequest, ProbeReply, reply};
    use runtime::CancellationToken;
    use tokio::sync::Notify;
    use tokio::task::JoinSet;
    use tonic::codegen::BoxStream;
    use tonic::service::Routes;
    use tonic::{Code, Response};

    use super::*;

    const HELD: u64 = 100;
    const REFUSED: u64 = 101;

    /// Replies with the number in the request.
    #[derive(Clone, Default)]
    struct Echo {
        calls: Arc<Mutex<Vec<&'static str>>>,
        holds: Arc<Notify>,
        release: CancellationToken,
    }

    impl Echo {
        async fn answer(self, request: Request) -> Result<Reply, Status> {
            if request.to_node == HELD {
                self.holds.notify_one();
                self.release.cancelled().await;
            }
            let body = Some(reply::Body::Probe(ProbeReply { node: request.to_node, ..ProbeReply::default() }));
            if request.to_node == REFUSED { Err(Status::not_found("another member")) } else { Ok(Reply { body }) }
        }

        async fn serve(&self) -> (Client, JoinSet<()>) {
            let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), None).await.unwrap();
            let channel = identity::client::channel(&incoming.local_addr().unwrap().to_string(), None).unwrap();
            let served = crate::serve(Routes::new(RaftServer::new(self.clone())), incoming, CancellationToken::new());
            (Client::new(channel), JoinSet::from_iter([served.map(drop)]))
        }
    }

    #[tonic::async_trait]
    impl Raft for Echo {
        async fn deliver(&self, request: tonic::Request<Request>) -> Result<Response<Reply>, Status> {
            self.calls.lock().push("call");
            self.clone().answer(request.into_inner()).await.map(Response::new)
        }

        async fn deliver_each(
            &self,
            all: tonic::Request<Streaming<Request>>,
        ) -> Result<Response<BoxStream<Reply>>, Status> {
            self.calls.lock().push("stream");
            let echo = self.clone();
            let replies = all.into_inner().and_then(move |request| echo.clone().answer(request));
            Ok(Response::new(replies.boxed()))
        }
    }

    async fn append(client: &Client, to_node: u64) -> Result<u64, Code> {
        let body = Some(request::Body::Append(AppendRequest::default()));
        match client.send(Request { to_node, body, ..Request::default() }).await.map_err(|status| status.code())?.body {
            Some(reply::Body::Probe(echo)) => Ok(echo.node),
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn appends_share_a_stream_until_one_fails() {
        let echo = Echo::default();
        let (client, _server) = echo.serve().await;
        for (number, expected) in [(1, Ok(1)), (2, Ok(2)), (REFUSED, Err(Code::NotFound)), (3, Ok(3))] {
            assert_eq!(append(&client, number).await, expected);
        }
        assert_eq!(*echo.calls.lock(), ["stream", "stream"]);
    }

    #[tokio::test]
    async fn a_slow_append_delays_no_other_and_its_late_reply_reaches_nobody() {
        let echo = Echo::default();
        let (client, _server) = echo.serve().await;
        assert_eq!(append(&client, 1).await, Ok(1));
        tokio::select! {
            held = append(&client, HELD) => panic!("{held:?}"),
            beside = echo.holds.notified().then(|()| append(&client, 2)) => assert_eq!(beside, Ok(2)),
        }
        echo.release.cancel();
        assert_eq!(tokio::join!(append(&client, 3), append(&client, 4)), (Ok(3), Ok(4)));
    }
}

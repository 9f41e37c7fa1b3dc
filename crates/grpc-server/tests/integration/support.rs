//! A server that answers as the path of a request says, and its clients.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use grpc_server::{Admission, Connection, End, RequestBody, Service};
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use http::{Request, Response, StatusCode};
use http_body::{Body, Frame};
use http_body_util::BodyExt as _;
use identity::Peer;
use identity::server::Incoming;
use runtime::CancellationToken;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub const DEADLINE: Duration = Duration::from_secs(10);

/// A server that runs until it is dropped.
pub struct Server {
    pub address: SocketAddr,
    pub admission: Admission,
    pub stop: CancellationToken,
    /// Answers all requests for `/held`.
    pub release: CancellationToken,
    calls: mpsc::UnboundedReceiver<String>,
    ended: mpsc::UnboundedReceiver<End>,
    running: JoinSet<()>,
}

/// The service, and the handler of each connection.
#[derive(Clone)]
struct Answers {
    calls: mpsc::UnboundedSender<String>,
    ended: mpsc::UnboundedSender<End>,
    release: CancellationToken,
    stop: CancellationToken,
}

/// Sends the same bytes again and again until `end`.
struct Reply {
    data: Bytes,
    end: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Server {
    pub async fn start(admission: Admission) -> Self {
        let incoming = Incoming::bind(([127, 0, 0, 1], 0).into(), None).await.expect("a free port");
        let address = incoming.local_addr().expect("it listens");
        let (stop, release) = (CancellationToken::new(), CancellationToken::new());
        let (to_calls, calls) = mpsc::unbounded_channel();
        let (to_ended, ended) = mpsc::unbounded_channel();
        let answers = Answers { calls: to_calls, ended: to_ended, release: release.clone(), stop: stop.clone() };
        let serving = grpc_server::serve(incoming, answers, admission.clone(), stop.clone());
        let mut running = JoinSet::new();
        running.spawn(async { serving.await.expect("it only stops") });
        Self { address, admission, stop, release, calls, ended, running }
    }

    /// Waits until the service handles a request for this path.
    pub async fn until_called(&mut self, path: &str) {
        let call = timeout(DEADLINE, self.calls.recv()).await.expect("a call in time");
        assert_eq!(call.as_deref(), Some(path));
    }

    /// Waits until a connection has ended.
    pub async fn next_end(&mut self) -> End {
        timeout(DEADLINE, self.ended.recv()).await.expect("an end in time").expect("the server runs")
    }

    /// Waits until the server has stopped.
    pub async fn until_stopped(&mut self) {
        let stopped = timeout(DEADLINE, self.running.join_next()).await.expect("it stops in time");
        stopped.expect("it ran").expect("no panic");
    }
}

impl Service for Answers {
    type Connection = Self;

    fn connect(&self, _: Peer, stop: CancellationToken) -> Self {
        Self { stop, ..self.clone() }
    }
}

impl Connection for Answers {
    type Body = Reply;

    async fn call(self: Arc<Self>, request: Request<RequestBody>) -> Response<Reply> {
        let path = request.uri().path().to_owned();
        drop(self.calls.send(path.clone()));
        let mut response = Response::new(Reply { data: Bytes::new(), end: Box::pin(std::future::ready(())) });
        match path.as_str() {
            "/held" => self.release.cancelled().await,
            "/stream" => response.body_mut().end = Box::pin(self.stop.clone().cancelled_owned()),
            "/endless" => {
                let data = Bytes::from_static(&[0; 16 << 10]);
                *response.body_mut() = Reply { data, end: Box::pin(std::future::pending::<()>()) };
            }
            "/read" => drop(request.into_body().collect().await),
            _ => {}
        }
        response
    }

    fn ended(&self, end: End) {
        self.ended.send(end).ok();
    }
}

impl Body for Reply {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.end.as_mut().poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        if self.data.is_empty() { Poll::Pending } else { Poll::Ready(Some(Ok(Frame::data(self.data.clone())))) }
    }
}

pub fn request(path: &str) -> Request<()> {
    Request::post(format!("http://server{path}")).body(()).expect("a request")
}

/// A connection of a client.
pub struct Client {
    requests: SendRequest<Bytes>,
    connection: JoinSet<Result<(), h2::Error>>,
}

/// Clients connect from 127.0.0.3: not from 127.0.0.1, to which the limits for one address do not apply.
pub const ADDRESS: u8 = 3;

impl Client {
    /// Connects from [`ADDRESS`].
    pub async fn connect(server: &Server) -> Self {
        Self::connect_from(ADDRESS, server).await
    }

    pub async fn connect_from(address: u8, server: &Server) -> Self {
        let tcp = testkit::tcp_from(address, server.address).await.expect("it listens");
        let (requests, serving) = h2::client::handshake(tcp).await.expect("it accepts bytes");
        let mut connection = JoinSet::new();
        connection.spawn(serving);
        Self { requests, connection }
    }

    /// Sends a request whose body ends when the caller says so.
    pub async fn begin(&self, path: &str) -> Result<(ResponseFuture, SendStream<Bytes>), h2::Error> {
        self.requests.clone().ready().await?.send_request(request(path), false)
    }

    /// Sends a request without a body.
    pub async fn send(&self, path: &str) -> Result<ResponseFuture, h2::Error> {
        let (response, _) = self.requests.clone().ready().await?.send_request(request(path), true)?;
        Ok(response)
    }

    /// Returns the answer to a request without a body.
    pub async fn call(&self, path: &str) -> Result<StatusCode, h2::Error> {
        Ok(self.send(path).await?.await?.status())
    }

    /// Waits until the connection has ended, in order or not.
    pub async fn until_closed(&mut self) {
        timeout(DEADLINE, self.connection.join_next()).await.expect("the server closes it");
    }
}

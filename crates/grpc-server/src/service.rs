//! The traits that a gRPC service implements to run on this server.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use identity::Peer;
use runtime::{BoxError, CancellationToken};

pub use tonic::body::Body as RequestBody;

use crate::LastRead;

/// How a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The connection was closed regularly, so the peer is assumed to have received everything.
    InOrder,
    /// The connection broke, so the peer may not have received the last messages.
    Broken,
}

/// Handles the requests of one connection.
pub trait Connection: Send + Sync + 'static {
    /// The body of its responses.
    type Body: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static;

    /// Answers a request. Called in the order of the requests, but the returned futures run concurrently.
    fn call(
        self: Arc<Self>,
        request: Request<RequestBody>,
    ) -> impl Future<Output = Response<Self::Body>> + Send + 'static;

    /// Resolves when the service wants to abort the connection. The server then closes it immediately, even if calls
    /// are running, and reports [`End::Broken`]. By default it never resolves.
    fn given_up(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Returns a timestamp that the server should update whenever the peer sends something. `None` by default.
    fn last_read(&self) -> Option<LastRead> {
        None
    }

    /// Called after the connection has ended, when nothing more is sent on it. Not called for a connection that is
    /// still open when the server's time for shutting down runs out.
    fn ended(&self, _end: End) {}
}

/// Creates the handler of each connection.
pub trait Service: Send + 'static {
    /// Handles the requests of one connection.
    type Connection: Connection;

    /// Whether a peer may connect. If not, its connection is closed before HTTP/2 begins. By default all may.
    fn admits(&self, _peer: &Peer) -> bool {
        true
    }

    /// Called for each new connection. Its streams must end when `stop` is cancelled.
    fn connect(&self, peer: Peer, stop: CancellationToken) -> Self::Connection;
}

//! Type erasure: the connections of all services as one type.
//!
//! Most code of hyper and h2 is generic, and is compiled with the options of the crate that names the types. Without
//! this module that would be each service, which is optimised for size. This crate is optimised for speed.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use http::{Request, Response};
use http_body_util::BodyExt as _;
use tonic::Status;
use tonic::body::Body;

use crate::LastRead;
use crate::anonymous::RunningCall;
use crate::service::{Connection, End, RequestBody};
use crate::unfinished::Unfinished;

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A [`Connection`] of any service.
pub trait ErasedConnection: Send + Sync {
    /// Passes a request to the service. `running` is held until the response begins, and `unfinished` until the
    /// response body is dropped.
    fn answer(
        self: Arc<Self>,
        request: Request<RequestBody>,
        unfinished: Unfinished,
        running: Option<RunningCall>,
    ) -> BoxFuture<'static, Result<Response<Body>, Infallible>>;

    /// Resolves when the service wants to abort the connection. See [`Connection::given_up`].
    fn given_up(&self) -> BoxFuture<'_, ()>;

    /// The timestamp to update whenever the peer sends something. See [`Connection::last_read`].
    fn last_read(&self) -> Option<LastRead>;

    /// Tells the service how the connection has ended. See [`Connection::ended`].
    fn ended(&self, end: End);
}

/// Rejects a request with `status`, without calling the service.
pub fn refuse(status: Status) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
    Box::pin(std::future::ready(Ok(status.into_http())))
}

impl<C: Connection> ErasedConnection for C {
    fn answer(
        self: Arc<Self>,
        request: Request<RequestBody>,
        unfinished: Unfinished,
        running: Option<RunningCall>,
    ) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
        let response = self.call(request);
        // hyper would keep the memory of an unboxed future until the response ends, and streams stay open.
        Box::pin(async move {
            let _running = running;
            // The body owns this closure, so the request counts until the end of the stream.
            let counting = move |error| {
                let _counted = &unfinished;
                error
            };
            Ok(response.await.map(|body| Body::new(body.map_err(counting))))
        })
    }

    fn given_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(Connection::given_up(self))
    }

    fn last_read(&self) -> Option<LastRead> {
        Connection::last_read(self)
    }

    fn ended(&self, end: End) {
        Connection::ended(self, end);
    }
}

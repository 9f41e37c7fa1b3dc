//! The HTTP body of a gRPC response to a sidecar: either one message with objects, or a stream of update events.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{HeaderMap, header};
use http_body::{Body, Frame};
use runtime::CancellationToken;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Status;

use super::policies::Policies;
use crate::core::distribution::object_version::Event;
use crate::core::encoding::frame::{self, Chunks};
use crate::resource_store::event_stream::EventStream;
use crate::resource_store::send_tracker::SendTracker;
use crate::status::Refusal;

#[derive(Default)]
pub enum Reply {
    /// An empty body. The gRPC status is in the headers, or the trailers were already sent.
    #[default]
    Nothing,
    /// One message with objects, followed by trailers with the status OK.
    Objects(Chunks, SendTracker),
    /// Update events, until one side closes the stream.
    Stream(Stream),
}

pub struct Stream {
    events: EventStream,
    /// Adapts each event to the sidecar's release. Set only for streams of WorkflowAccessPolicies.
    policies: Option<Arc<Policies>>,
    /// An event of a policy that waits while the sidecar's version is looked up. Later events stay in their queue
    /// meanwhile.
    next: Option<BoxFuture<'static, Event>>,
    sending: SendTracker,
    /// The second chunk of a large event, which is sent next.
    rest: Option<Bytes>,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Stream {
    /// Creates the body of an update stream. When `stop` is cancelled, the stream ends with the status `Unavailable`.
    pub fn new(
        events: EventStream,
        policies: Option<Arc<Policies>>,
        sending: SendTracker,
        stop: CancellationToken,
    ) -> Self {
        Self { events, policies, next: None, sending, rest: None, stop: Box::pin(stop.cancelled_owned()) }
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Event> {
        loop {
            if let Some(next) = &mut self.next {
                let event = ready!(next.poll_unpin(cx));
                self.next = None;
                return Poll::Ready(event);
            }
            let event = ready!(self.events.poll_next(cx));
            match self.policies.as_ref().filter(|_| !event.version.object.forms.is_empty()) {
                Some(policies) => self.next = Some(Arc::clone(policies).event(event).boxed()),
                None => return Poll::Ready(event),
            }
        }
    }
}

impl Body for Reply {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = match &mut *self {
            Self::Nothing => return Poll::Ready(None),
            Self::Objects(chunks, sending) => match chunks.next() {
                Some(chunk) => Frame::data(sending.track(chunk)),
                None => Frame::trailers(trailers(Status::ok(""))),
            },
            Self::Stream(stream) => {
                if let Some(rest) = stream.rest.take() {
                    Frame::data(stream.sending.track(rest))
                } else if stream.stop.poll_unpin(cx).is_ready() {
                    Frame::trailers(trailers(Refusal::ShuttingDown.into()))
                } else {
                    let event = ready!(stream.poll_event(cx));
                    let (message, rest) = frame::event(stream.events.kind(), &event, stream.sending.memory());
                    stream.rest = rest;
                    Frame::data(stream.sending.track(message))
                }
            }
        };
        if frame.is_trailers() {
            *self = Self::Nothing;
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Nothing)
    }
}

fn trailers(status: Status) -> HeaderMap {
    let mut headers = status.into_http::<()>().into_parts().0.headers;
    headers.remove(header::CONTENT_TYPE);
    headers
}

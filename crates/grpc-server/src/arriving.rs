//! Limits the memory for requests that are still arriving.
//!
//! A service holds a request's headers and message in memory until the last byte has arrived, and a client may take
//! arbitrarily long to send it. So these bytes count toward a quota per namespace. The end of each message is found
//! from gRPC's length prefix.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame, SizeHint};
use identity::Peer;
use parking_lot::Mutex;
use runtime::BoxError;
use tonic::Status;

use crate::counters::Counters;
use crate::pool::{Pool, Tenant};
use crate::service::RequestBody;
use crate::unfinished::refusal;

/// Bytes of each request that are exempt from the quota. Most requests are smaller, so the quota never refuses them.
const FREE: usize = 1 << 10;
/// Size of the prefix of a gRPC message, in bytes: the compression flag and the length.
pub const PREFIX: usize = 5;

/// Length of the message that begins with these bytes; `None` until its [prefix](PREFIX) is complete.
pub fn announced_length(begin: &[u8]) -> Option<usize> {
    let [_compressed, length @ ..] = *begin.first_chunk::<PREFIX>()?;
    Some(usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX - PREFIX))
}

/// Counts the arriving requests of a peer for its namespace.
#[derive(Debug)]
pub struct ArrivingRequests {
    pool: Arc<Mutex<Pool>>,
    tenant: Tenant,
    counters: Arc<Counters>,
}

impl ArrivingRequests {
    pub fn new(pool: Arc<Mutex<Pool>>, peer: &Peer, counters: Arc<Counters>) -> Self {
        Self { pool, tenant: Tenant::of(peer), counters }
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Wraps the request's body so that its bytes count toward the namespace's quota while they arrive. Reading the
    /// body fails if the quota is exceeded.
    pub fn count<B>(self: &Arc<Self>, request: Request<B>) -> Request<RequestBody>
    where
        B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin + Send + 'static,
    {
        let head = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        request.map(|body| RequestBody::new(Arriving::new(Arc::clone(self), head, body)))
    }
}

/// The bytes that one arriving request has reserved from the quota. Dropping it releases them.
#[derive(Debug)]
pub struct Reservation {
    requests: Arc<ArrivingRequests>,
    bytes: usize,
}

impl Reservation {
    pub fn new(requests: Arc<ArrivingRequests>) -> Self {
        Self { requests, bytes: 0 }
    }

    /// Resizes the reservation to `bytes`, less the free ones. If they do not fit, releases the reservation and returns
    /// false.
    pub fn set(&mut self, bytes: usize) -> bool {
        let bytes = bytes.saturating_sub(FREE);
        if bytes == self.bytes {
            return true;
        }
        let ArrivingRequests { pool, tenant, counters } = &*self.requests;
        let mut pool = pool.lock();
        pool.release(tenant, std::mem::take(&mut self.bytes));
        match pool.take(tenant, bytes) {
            Ok(()) => self.bytes = bytes,
            Err(held) => counters.refuse_request(tenant, Some(held)),
        }
        self.bytes == bytes
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// How much of the current message has arrived.
#[derive(Debug, Default)]
struct Message {
    prefix: [u8; PREFIX],
    /// Bytes of the message so far, including the prefix.
    received: usize,
}

impl Message {
    /// Returns the expected size of the message including its prefix, or only the size of the prefix while that is
    /// incomplete.
    fn length(&self) -> usize {
        PREFIX + announced_length(&self.prefix[..self.received.min(PREFIX)]).unwrap_or(0)
    }

    /// Accounts for newly received `data`. Returns whether it completed at least one message.
    fn extend(&mut self, mut data: &[u8]) -> bool {
        let mut is_complete = false;
        while !data.is_empty() {
            let (part, rest) = data.split_at(data.len().min(self.length() - self.received));
            if self.received < PREFIX {
                self.prefix[self.received..][..part.len()].copy_from_slice(part);
            }
            self.received += part.len();
            data = rest;
            if self.received == self.length() {
                (self.received, is_complete) = (0, true);
            }
        }
        is_complete
    }
}

/// The body of an arriving request.
struct Arriving<B> {
    body: B,
    /// Size of the request's headers in bytes. It is reset to 0 once the first message is complete.
    head: usize,
    message: Message,
    reserved: Reservation,
    has_room: bool,
}

impl<B> Arriving<B> {
    fn new(requests: Arc<ArrivingRequests>, head: usize, body: B) -> Self {
        let reserved = Reservation::new(requests);
        let mut arriving = Self { body, head, message: Message::default(), reserved, has_room: true };
        arriving.count(&[]);
        arriving
    }

    fn count(&mut self, data: &[u8]) {
        if self.message.extend(data) {
            self.head = 0;
        }
        self.has_room = self.reserved.set(self.head + self.message.received);
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for Arriving<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut frame = None;
        if self.has_room {
            frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
            if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
                self.count(data);
            }
        }
        if !self.has_room {
            return Poll::Ready(Some(Err(refusal())));
        }
        Poll::Ready(frame.map(|frame| frame.map_err(|error| Status::from_error(error.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.has_room && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Empty, Full};
    use tonic::Code;

    use super::*;

    fn message(length: u8) -> Vec<u8> {
        [&[0, 0, 0, 0, length][..], &vec![7; length.into()]].concat()
    }

    #[test]
    fn messages_end_where_their_length_says_however_they_are_divided() {
        let messages = [message(0), message(3), message(200)].concat();
        for size in 1..messages.len() {
            let mut arriving = Message::default();
            assert!(messages.chunks(size).filter(|part| arriving.extend(part)).count() > 0);
            assert_eq!(arriving.received, 0);
            assert!(!arriving.extend(&message(200)[..9]));
            assert_eq!(arriving.received, 9);
        }
    }

    #[tokio::test]
    async fn a_namespace_with_many_unfinished_requests_leaves_room_for_others() {
        const BYTES: usize = 10 << 10;
        let (pool, counters) = (Arc::new(Mutex::new(Pool::new(90 << 10))), Arc::new(Counters::default()));
        let requests = |last: u8| {
            let peer = Peer::anonymous(([10, 0, 0, last], 1).into());
            Arc::new(ArrivingRequests::new(Arc::clone(&pool), &peer, Arc::clone(&counters)))
        };
        let begun = async |last: u8| {
            let begin = [&[0, 0, 1, 0, 0][..], &vec![7; BYTES + FREE - PREFIX]].concat();
            let mut body = Arriving::new(requests(last), 0, Full::new(Bytes::from(begin)));
            let frame = body.frame().await.expect("a frame or an error");
            frame.is_ok().then_some(body)
        };
        let mut reserved = Vec::new();
        while let Some(body) = begun(1).await {
            reserved.push(body);
        }
        assert_eq!(reserved.len(), 6);
        assert!(begun(2).await.is_some(), "another one has room");
        let mut with_headers = Arriving::new(requests(1), BYTES + FREE, Empty::<Bytes>::new());
        let refusal = with_headers.frame().await.and_then(Result::err);
        assert_eq!(refusal.map(|status| status.code()), Some(Code::Unavailable), "headers count as well");
        reserved.pop();
        assert!(begun(1).await.is_some(), "it was released");
        reserved.clear();
        assert_eq!((pool.lock().taken(), counters.refused_requests()), (0, 2));
    }
}

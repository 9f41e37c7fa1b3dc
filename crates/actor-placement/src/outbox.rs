//! The sending side of one sidecar stream: a bounded queue of encoded *orders* (LOCK, UPDATE, UNLOCK), and the final
//! gRPC status.
//!
//! Nothing ever waits for a sidecar: if the queue is full, the caller ends the stream. Dropping the [`Outbox`] ends the
//! stream and its reader too. This is not a tokio channel, which always allocates a block of 32 slots: there are
//! thousands of queues and nearly all are empty, so a queue allocates only as orders are added.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::core::Protocol;
use crate::status::{Ending, status_in};

/// Capacity of the queue, which is enough for ten table changes, or five if the sidecar also gets lease renewals. A
/// sidecar that reads cannot fall that far behind, because each change waits for its acknowledgements.
const ORDERS: usize = 32;

/// Maximum size of the chunks in which an order is passed to the connection, in bytes. The connection takes a chunk
/// only when it has room, so an empty queue means that all but the last chunk have been written.
const PIECE: usize = 64 << 10;

#[derive(Debug)]
pub struct Outbox {
    queue: Arc<Mutex<Queue>>,
    protocol: Protocol,
    /// Dropped with the outbox, which tells the reader to stop.
    _open: oneshot::Sender<()>,
}

/// An order could not be queued, because the stream has ended or the queue is full.
#[derive(Debug, PartialEq, Eq)]
pub struct NotQueued;

#[derive(Debug, Default)]
struct Queue {
    orders: VecDeque<Bytes>,
    end: Option<Status>,
    /// Whether the connection has taken the final status, or has dropped the stream.
    is_over: bool,
    connection: Option<Waker>,
}

impl Outbox {
    /// Returns the outbox, the response body that it feeds, and a receiver that resolves when the outbox is dropped,
    /// which tells the stream's reader to stop.
    pub fn new(protocol: Protocol) -> (Self, Body, oneshot::Receiver<()>) {
        let queue: Arc<Mutex<Queue>> = Arc::default();
        let (open, closed) = oneshot::channel();
        (Self { queue: queue.clone(), protocol, _open: open }, Body::new(Orders(queue)), closed)
    }

    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub fn send(&self, frame: Bytes) -> Result<(), NotQueued> {
        self.send_all([frame])
    }

    /// Queues the frames so that a sidecar which has read the first one has the others too, even if this replica fails
    /// or is partitioned in the middle of sending them. The others must be small.
    ///
    /// The other frames share one chunk with the last byte of the first. A chunk becomes one DATA frame of HTTP/2,
    /// which Go's client passes on only when it is whole. The chunk is split only if a flow-control window ends within
    /// these few bytes.
    pub fn send_together(&self, mut frames: impl Iterator<Item = Bytes>) -> Result<(), NotQueued> {
        let mut first = frames.next().unwrap_or_default();
        let mut last = BytesMut::from(&first.split_off(first.len().saturating_sub(1))[..]);
        last.extend(frames);
        self.send_all([first, last.freeze()])
    }

    /// Queues all of the chunks or none.
    fn send_all(&self, frames: impl IntoIterator<Item = Bytes>) -> Result<(), NotQueued> {
        let mut queue = self.queue.lock();
        if queue.is_over || queue.orders.len() >= ORDERS {
            return Err(NotQueued);
        }
        queue.orders.extend(frames);
        queue.wake();
        Ok(())
    }

    /// Whether the connection has not taken all orders yet.
    pub fn is_behind(&self) -> bool {
        !self.queue.lock().orders.is_empty()
    }

    /// Ends the stream after the queued orders.
    pub fn end(self, ending: &Ending) {
        self.queue.lock().end = Some(status_in(self.protocol, ending));
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        queue.end.get_or_insert_with(|| Status::new(Code::Unavailable, "stream ended"));
        queue.wake();
    }
}

impl Queue {
    fn wake(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.wake();
        }
    }

    fn next(&mut self, cx: &Context<'_>) -> Poll<Option<Frame<Bytes>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        if let Some(order) = self.orders.front_mut() {
            let piece = order.split_to(order.len().min(PIECE));
            if order.is_empty() {
                self.orders.pop_front();
            }
            return Poll::Ready(Some(Frame::data(piece)));
        }
        if let Some(status) = self.end.take() {
            self.is_over = true;
            return Poll::Ready(Some(Frame::trailers(trailers(&status))));
        }
        self.connection = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// The response body: orders, then the final status.
struct Orders(Arc<Mutex<Queue>>);

impl hyper::body::Body for Orders {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.lock().next(cx).map(|frame| frame.map(Ok))
    }
}

impl Drop for Orders {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.is_over = true;
        queue.orders.clear();
    }
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    if let Err(unprintable) = status.add_header(&mut trailers) {
        tracing::warn!(error = %unprintable, "gRPC status cannot be sent");
    }
    trailers
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use http_body_util::BodyExt as _;
    use tokio::time::timeout;

    use super::*;

    /// The next frame of the connection: an order or a status; `None` if nothing is ready.
    fn sent(body: &mut Body) -> Option<Result<Bytes, String>> {
        let frame = body.frame().now_or_never()?.unwrap().unwrap();
        Some(frame.into_data().map_err(|trailers| {
            let trailers = trailers.into_trailers().unwrap();
            format!("{:?} {:?}", trailers["grpc-status"], trailers.get("grpc-message"))
        }))
    }

    fn order(number: u8) -> Bytes {
        Bytes::copy_from_slice(&[number])
    }

    #[test]
    fn a_stream_gets_its_orders_in_sequence_and_then_its_status() {
        let (outbox, mut body, _) = Outbox::new(Protocol::Ring);
        assert_eq!(sent(&mut body), None);
        assert_eq!((outbox.send(order(1)), outbox.send(order(2))), (Ok(()), Ok(())));
        outbox.end(&Ending::HalfClosed);
        assert_eq!(sent(&mut body), Some(Ok(order(1))));
        assert_eq!(sent(&mut body), Some(Ok(order(2))));
        assert_eq!(sent(&mut body), Some(Err(r#""2" Some("EOF")"#.into())));
        assert!(body.frame().now_or_never().unwrap().is_none());
    }

    #[test]
    fn a_table_of_any_size_ends_in_the_same_small_chunk_as_the_orders_after_it() {
        for size in [2, 16 << 10, PIECE, PIECE + 1, 3 * PIECE] {
            let (outbox, mut body, _) = Outbox::new(Protocol::Ring);
            outbox.send_together([vec![7; size].into(), order(1), order(2)].into_iter()).unwrap();
            let chunks: Vec<_> = std::iter::from_fn(|| sent(&mut body)?.ok()).collect();
            assert_eq!(chunks.concat(), [vec![7; size], vec![1, 2]].concat());
            assert_eq!(chunks.last().unwrap()[..], [7, 1, 2], "{size}");
        }
    }

    #[test]
    fn an_outbox_is_behind_until_the_last_piece_of_a_long_order_is_taken() {
        let (outbox, mut body, _) = Outbox::new(Protocol::Ring);
        outbox.send(vec![7; PIECE + 1].into()).unwrap();
        assert_eq!((sent(&mut body).unwrap().unwrap().len(), outbox.is_behind()), (PIECE, true));
        assert_eq!((sent(&mut body).unwrap().unwrap().len(), outbox.is_behind()), (1, false));
    }

    #[test]
    fn a_queue_takes_as_many_orders_as_it_may_hold_and_its_status_still_comes() {
        let (outbox, mut body, _) = Outbox::new(Protocol::Ring);
        for number in 0..32 {
            assert_eq!(outbox.send(order(number)), Ok(()));
        }
        assert_eq!(outbox.send(order(32)), Err(NotQueued));
        assert_eq!(sent(&mut body), Some(Ok(order(0))));
        assert_eq!(outbox.send(order(32)), Ok(()));
        outbox.end(&Ending::Overflow);
        let last = (0..33).map_while(|_| sent(&mut body)).last();
        assert!(last.unwrap().unwrap_err().starts_with(r#""8""#));
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_waits_is_woken_by_an_order_and_by_the_end() {
        const TIMEOUT: Duration = Duration::from_secs(1);
        let (outbox, mut body, _) = Outbox::new(Protocol::Ring);
        let (first, ()) = tokio::join!(timeout(TIMEOUT, body.frame()), async { outbox.send(order(1)).unwrap() });
        assert_eq!(first.unwrap().unwrap().unwrap().into_data().unwrap(), order(1));
        let (last, ()) = tokio::join!(timeout(TIMEOUT, body.frame()), async { drop(outbox) });
        assert!(last.unwrap().unwrap().unwrap().is_trailers());
    }

    #[test]
    fn an_outbox_that_is_dropped_ends_its_stream_and_its_reader() {
        let (outbox, mut body, closed) = Outbox::new(Protocol::Ring);
        drop(outbox);
        assert_eq!(sent(&mut body), Some(Err(r#""14" Some("stream%20ended")"#.into())));
        assert!(closed.now_or_never().is_some());
    }

    #[test]
    fn nothing_is_queued_for_a_stream_that_is_gone() {
        let (outbox, body, _) = Outbox::new(Protocol::Ring);
        drop(body);
        assert_eq!(outbox.send(order(1)), Err(NotQueued));
    }
}

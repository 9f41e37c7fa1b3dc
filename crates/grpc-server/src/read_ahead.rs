//! Reads the messages of a stream as soon as they arrive, also while the service is busy.
//!
//! h2 keeps each unread frame in about 256 bytes, however short it is, and nothing counts them toward a quota. That is
//! harmless with the smallest window, but a server that takes bursts has a large one. Here the same messages take only
//! their own bytes, which count for their namespace.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http_body::{Body, Frame};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::rt::Executor as _;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use runtime::BoxError;
use tokio::sync::oneshot;

use crate::arriving::Reservation;
use crate::unfinished::refusal;

/// Maximum bytes that the service gets at once. tonic copies them into a buffer that it never shrinks.
const PIECE: usize = 4 << 10;

/// What has arrived, and waits for the service.
struct Unread {
    bytes: VecDeque<u8>,
    reserved: Reservation,
    /// How the body ends after `bytes`, once that is known.
    end: Option<Result<(), BoxError>>,
    reader: Option<Waker>,
}

/// The body that the service reads.
pub struct ReadAhead {
    unread: Arc<Mutex<Unread>>,
    /// Dropping it ends the task that reads ahead.
    _is_read: oneshot::Sender<Infallible>,
}

impl ReadAhead {
    pub fn start(body: Incoming, reserved: Reservation) -> Self {
        let unread = Arc::new(Mutex::new(Unread { bytes: VecDeque::new(), reserved, end: None, reader: None }));
        let (is_read, dropped) = oneshot::channel();
        TokioExecutor::new().execute(fill(body, Arc::clone(&unread), dropped));
        Self { unread, _is_read: is_read }
    }
}

async fn fill(mut body: Incoming, unread: Arc<Mutex<Unread>>, mut dropped: oneshot::Receiver<Infallible>) {
    loop {
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame,
            _ = &mut dropped => return,
        };
        let mut unread = unread.lock();
        unread.end = match frame {
            Some(Ok(frame)) => frame.data_ref().and_then(|data| unread.push(data).err()).map(Err),
            Some(Err(error)) => Some(Err(error.into())),
            None => Some(Ok(())),
        };
        unread.reader.take().into_iter().for_each(Waker::wake);
        if unread.end.is_some() {
            return;
        }
    }
}

impl Unread {
    /// Adds bytes. If the namespace has no room for them, it drops all.
    fn push(&mut self, data: &[u8]) -> Result<(), BoxError> {
        self.bytes.extend(data);
        if self.reserved.set(self.bytes.capacity()) {
            return Ok(());
        }
        self.bytes = VecDeque::new();
        Err(refusal().into())
    }

    fn take_piece(&mut self) -> Bytes {
        let piece: Vec<u8> = self.bytes.drain(..self.bytes.len().min(PIECE)).collect();
        if self.bytes.is_empty() {
            self.bytes = VecDeque::new();
            self.reserved.set(0);
        }
        piece.into()
    }
}

impl Body for ReadAhead {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut unread = self.unread.lock();
        if !unread.bytes.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(unread.take_piece()))));
        }
        if let Some(end) = &mut unread.end {
            return Poll::Ready(std::mem::replace(end, Ok(())).err().map(Err));
        }
        unread.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

//! The outgoing queue of a sidecar's job stream: deliveries that the connection has not taken yet, and the final
//! status.
//!
//! The connection takes a delivery only when it can send it. While a sidecar does not read, its deliveries stay here,
//! and can be taken back for other streams. The memory for queued job content is limited by a *credit*. Beyond it, a
//! job is queued without its content, which is read from the store when the job is sent.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_stream::Stream;
use tonic::Status;

use crate::core::{Job, QueueState, StreamId};

/// Maximum bytes of job content in the queue of one stream.
const CREDIT: usize = 1 << 20;
/// Maximum bytes of job content in all queues of a replica together.
const CREDIT_OF_ALL: usize = 32 << 20;

/// The unused part of `CREDIT_OF_ALL`, shared by all queues, with one permit per byte.
#[derive(Debug)]
pub struct Credit(Arc<Semaphore>);

impl Default for Credit {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(CREDIT_OF_ALL)))
    }
}

#[derive(Debug)]
pub struct Delivery {
    pub stream: StreamId,
    pub id: u64,
    pub job: Arc<Job>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<(Delivery, Option<OwnedSemaphorePermit>)>,
    /// The bytes of credit that the entries in `waiting` hold.
    charged: usize,
    /// Number of deliveries that the connection has taken.
    taken: u64,
    end: Option<Status>,
    is_over: bool,
    /// The connection's waker. It is set while the connection waits for deliveries, and so shows that the queue is
    /// drained.
    connection: Option<Waker>,
}

/// The sending half of the queue. Dropping it ends the stream.
#[derive(Debug)]
pub struct Outbox(Arc<Mutex<Queue>>);

/// The receiving half of the queue, which the connection polls.
#[derive(Debug)]
pub struct Deliveries(Arc<Mutex<Queue>>);

pub fn outbox() -> (Outbox, Deliveries) {
    let queue: Arc<Mutex<Queue>> = Arc::default();
    (Outbox(queue.clone()), Deliveries(queue))
}

impl Outbox {
    pub fn push(&self, mut delivery: Delivery, Credit(credit): &Credit) {
        let (mut queue, size) = (self.0.lock(), delivery.job.spec.content.len());
        let permits = u32::try_from(size).ok().filter(|_| queue.charged + size <= CREDIT);
        let charge = permits.and_then(|permits| credit.clone().try_acquire_many_owned(permits).ok());
        match &charge {
            Some(_) => queue.charged += size,
            None => delivery.job = delivery.job.stub(),
        }
        queue.waiting.push_back((delivery, charge));
        queue.wake();
    }

    /// Removes the deliveries that the connection has not taken, and returns their ids.
    pub fn take_back(&self) -> Vec<u64> {
        let mut queue = self.0.lock();
        queue.charged = 0;
        queue.waiting.drain(..).map(|(delivery, _)| delivery.id).collect()
    }

    pub fn state(&self) -> QueueState {
        let queue = self.0.lock();
        if queue.connection.is_some() { QueueState::Empty } else { QueueState::Waiting(queue.taken) }
    }

    /// Ends the stream with this status. Deliveries that wait are dropped.
    pub fn end(self, status: impl Into<Status>) {
        self.0.lock().end = Some(status.into());
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.end.get_or_insert_with(|| Status::cancelled("context canceled"));
        queue.waiting.clear();
        queue.wake();
    }
}

impl Queue {
    fn wake(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.wake();
        }
    }
}

impl Stream for Deliveries {
    type Item = Result<Delivery, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut queue = self.0.lock();
        if queue.is_over {
            return Poll::Ready(None);
        }
        if let Some(status) = queue.end.take() {
            queue.is_over = true;
            return Poll::Ready(Some(Err(status)));
        }
        let Some((delivery, charge)) = queue.waiting.pop_front() else {
            queue.connection = Some(cx.waker().clone());
            return Poll::Pending;
        };
        queue.taken += 1;
        queue.charged -= charge.map_or(0, |charge| charge.num_permits());
        Poll::Ready(Some(Ok(delivery)))
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;
    use crate::core::sample;

    #[test]
    fn deliveries_that_a_connection_has_not_taken_can_be_taken_back() {
        let (outbox, mut deliveries) = outbox();
        let mut next = || deliveries.next().now_or_never().flatten().map(|next| next.map(|delivery| delivery.id).ok());
        assert_eq!((outbox.state(), next(), outbox.state()), (QueueState::Waiting(0), None, QueueState::Empty));
        let delivery = |id| Delivery { stream: StreamId { replica: 1, number: 1 }, id, job: sample::job(0) };
        (1..4).for_each(|id| outbox.push(delivery(id), &Credit::default()));
        assert_eq!((next(), outbox.state()), (Some(Some(1)), QueueState::Waiting(1)));
        assert_eq!((outbox.take_back(), next(), outbox.state()), (vec![2, 3], None, QueueState::Empty));
        outbox.push(delivery(4), &Credit::default());
        drop(outbox);
        assert_eq!((next(), next()), (Some(None), None), "a stream that ends delivers nothing more");
    }

    #[test]
    fn content_waits_only_within_the_credit_of_its_queue_and_that_of_all() {
        let (credit, job) = (Credit::default(), sample::job(CREDIT / 4));
        let delivery = |id| Delivery { stream: StreamId { replica: 1, number: 1 }, id, job: job.clone() };
        let kept = |outbox: &Outbox| {
            (0..10).for_each(|id| outbox.push(delivery(id), &credit));
            outbox.0.lock().waiting.iter().filter(|(delivery, _)| delivery.job.omitted == 0).count()
        };
        let queues: Vec<_> = (0..33).map(|_| outbox().0).collect();
        assert_eq!(queues.iter().map(kept).collect::<Vec<_>>(), [[4; 32].as_slice(), &[0]].concat());
        queues[0].take_back();
        assert_eq!(kept(&queues[0]), 4);
    }
}

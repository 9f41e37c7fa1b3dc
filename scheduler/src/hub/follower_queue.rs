//! The leader's outgoing queue for one follower: job deliveries, and control messages that take priority over them.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::{PollNext, select_with_strategy};
use proto::jobs::v1::ToFollower;
use proto::jobs::v1::to_follower::LeaderMessage;
use raft::MAX_RECORD;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tonic::codegen::BoxStream;

use super::messages;
use crate::core::{Job, SIZE_AT_ONCE};

/// Maximum bytes of queued jobs. If the queue overflows, the connection is closed. Above half of this, the connection
/// counts as congested, and the leader uses the streams of other replicas. The other half leaves room for the
/// deliveries of one dispatcher step.
const JOBS_CAPACITY: usize = 16 << 20;
const _: () = assert!(JOBS_CAPACITY / 2 > SIZE_AT_ONCE + MAX_RECORD);
/// Maximum number of queued control messages. The leader sends a few per second.
const URGENT_CAPACITY: usize = 64;

/// A job for a stream. It is encoded when the connection takes it, so that its content is in memory only once.
#[derive(Debug)]
struct Delivery {
    stream: u64,
    job: Arc<Job>,
    /// Holds the job's share of [`JOBS_CAPACITY`] until the connection takes it.
    _room: OwnedSemaphorePermit,
}

/// The leader's end of the connection to a follower. Dropping it closes the connection.
#[derive(Debug)]
pub struct FollowerQueue {
    jobs: mpsc::UnboundedSender<Delivery>,
    /// The unused part of `JOBS_CAPACITY`, with one permit per byte.
    room: Arc<Semaphore>,
    /// Control messages. They overtake jobs, because a follower closes the connection if it does not hear from the
    /// leader in time.
    urgent: mpsc::Sender<LeaderMessage>,
}

impl FollowerQueue {
    /// Returns the queue, and the messages that the connection takes from it.
    pub fn new() -> (Self, BoxStream<ToFollower>) {
        let (jobs, waiting_jobs) = mpsc::unbounded_channel::<Delivery>();
        let (urgent, waiting_urgent) = mpsc::channel(URGENT_CAPACITY);
        let deliveries = UnboundedReceiverStream::new(waiting_jobs)
            .map(|delivery| messages::delivery(delivery.stream, &delivery.job));
        let messages =
            select_with_strategy(ReceiverStream::new(waiting_urgent), deliveries, |(): &mut ()| PollNext::Left);
        let messages = messages.map(|message| Ok(ToFollower { leader_message: Some(message) })).boxed();
        (Self { jobs, room: Arc::new(Semaphore::new(JOBS_CAPACITY)), urgent }, messages)
    }

    /// Queues a job for the follower's stream with this number. Returns false if the queue is full or closed.
    pub fn deliver(&self, stream: u64, job: Arc<Job>) -> bool {
        let size = job.spec.inline_size().try_into().unwrap_or(u32::MAX);
        let room = self.room.clone().try_acquire_many_owned(size);
        room.is_ok_and(|room| self.jobs.send(Delivery { stream, job, _room: room }).is_ok())
    }

    /// Queues a control message. Returns false if the queue is full or closed.
    pub fn send(&self, message: LeaderMessage) -> bool {
        self.urgent.try_send(message).is_ok()
    }

    /// Total bytes of the jobs that the connection has not taken yet.
    fn waiting(&self) -> usize {
        JOBS_CAPACITY - self.room.available_permits()
    }

    /// Whether too many bytes of jobs are queued. Congestion begins above half of the capacity and ends at a quarter,
    /// so that the state does not flap.
    pub fn is_congested(&self, was_congested: bool) -> bool {
        let limit = if was_congested { JOBS_CAPACITY / 4 } else { JOBS_CAPACITY / 2 };
        self.waiting() > limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample;

    #[tokio::test]
    async fn the_size_of_jobs_that_wait_for_a_follower_is_limited() {
        let (queue, mut messages) = FollowerQueue::new();
        let large = sample::job(1 << 20);
        let fit = (0..100).take_while(|stream| queue.deliver(*stream, large.clone())).count();
        assert_eq!((fit, queue.waiting()), (15, 15 * large.spec.size()));
        for _ in 0..fit {
            messages.next().await.expect("the connection is open").expect("a job");
        }
        assert_eq!(queue.waiting(), 0);
        assert!(queue.deliver(0, large));
    }

    #[tokio::test]
    async fn a_congested_connection_needs_more_room_to_count_as_free_again() {
        let (queue, mut messages) = FollowerQueue::new();
        let large = sample::job(1 << 20);
        while !queue.is_congested(false) {
            assert!(queue.deliver(0, large.clone()), "there is room for a whole step");
        }
        messages.next().await.expect("the connection is open").expect("a job");
        assert!(!queue.is_congested(false) && queue.is_congested(true));
        while queue.is_congested(true) {
            messages.next().await.expect("the connection is open").expect("a job");
        }
        assert!(queue.waiting() > 0, "it does not run empty");
    }

    /// A follower closes its streams if it does not hear from the leader in time.
    #[tokio::test]
    async fn other_messages_overtake_jobs() {
        let (queue, mut messages) = FollowerQueue::new();
        assert!(queue.deliver(0, sample::job(0)) && queue.send(LeaderMessage::Leads(7)));
        let first = messages.next().await.expect("the connection is open").expect("a message");
        assert_eq!(first.leader_message, Some(LeaderMessage::Leads(7)));
    }
}

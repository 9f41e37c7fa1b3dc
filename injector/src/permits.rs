//! A fair semaphore for the expensive steps of an admission review, such as a lookup at the API server. Reviews that get
//! no permit at once wait in a [`FairQueue`].
//!
//! The queue is small, because a waiting review holds on to its connection and its request body, which count against
//! the limits that all requests share.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::fair_queue::FairQueue;

/// Max total bytes of the waiting requests. This is enough for the largest pod, and is a third of the request bytes
/// that one client address may have in flight.
const ROOM: usize = 4 << 20;
const MAX_WAITING: usize = 256;

/// Describes a review that asks for a permit. Its client address and namespace determine its place in the fair queue.
#[derive(Debug, Clone, Copy)]
pub struct Waiter<'a> {
    pub address: IpAddr,
    pub namespace: &'a str,
    /// Size of the request body, which is its weight in the queue.
    pub bytes: usize,
    /// When the review must be answered, and so stops waiting.
    pub deadline: Instant,
}

/// A fixed number of permits, and the queue of reviews that wait for one.
#[derive(Debug)]
pub struct Permits {
    state: Arc<Mutex<State>>,
    /// Min weight of a waiting request, in bytes. It makes the limit on bytes also limit the number of waiters.
    smallest: usize,
}

#[derive(Debug)]
struct State {
    /// One entry for each unused permit: the earliest time at which it may begin, after the pause of its last holder.
    free: VecDeque<Instant>,
    waiting: FairQueue<oneshot::Sender<Permit>>,
}

/// A permit for the expensive step. Dropping it, also by cancelling the review, passes it to the next waiter.
#[derive(Debug)]
pub struct Permit {
    state: Arc<Mutex<State>>,
    begins: Instant,
    /// How long the next holder must wait after this permit is dropped.
    pub pause: Duration,
}

impl Permits {
    /// Allows `at_once` concurrent permits. `connections` is the server's max number of connections. A quarter of them
    /// may wait, but no more than `MAX_WAITING`.
    pub fn new(at_once: usize, connections: usize) -> Self {
        let state = State { free: vec![Instant::now(); at_once].into(), waiting: FairQueue::new(ROOM) };
        Self { state: Arc::new(Mutex::new(state)), smallest: ROOM / (connections / 4).clamp(1, MAX_WAITING) }
    }

    /// Waits for a permit. Returns `None` if the deadline passes first, or if the waiter is dropped from a full queue.
    pub async fn take(&self, waiter: Waiter<'_>) -> Option<Permit> {
        let given = self.enqueue(waiter);
        let begun = async {
            let permit = given.await.ok()?;
            if permit.begins > Instant::now() {
                sleep_until(permit.begins).await;
            }
            Some(permit)
        };
        timeout_at(waiter.deadline, begun).await.ok().flatten()
    }

    fn enqueue(&self, Waiter { address, namespace, bytes, .. }: Waiter<'_>) -> oneshot::Receiver<Permit> {
        let (give, given) = oneshot::channel();
        let mut state = self.state.lock();
        if let Some(begins) = state.free.pop_front() {
            drop(state);
            Permit::give(&self.state, begins, give);
        } else {
            state.waiting.add(address, namespace, give, bytes.max(self.smallest));
        }
        given
    }
}

impl Permit {
    /// Sends a permit to a waiter. The caller must not hold the lock on `state`: if the waiter is gone, the permit is
    /// dropped here, and its `Drop` takes that lock.
    fn give(state: &Arc<Mutex<State>>, begins: Instant, to: oneshot::Sender<Self>) {
        drop(to.send(Self { state: Arc::clone(state), begins, pause: Duration::ZERO }));
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let begins = self.begins.max(Instant::now() + self.pause);
        let mut state = self.state.lock();
        let next = std::iter::from_fn(|| state.waiting.take_next()).find(|waiter| !waiter.is_closed());
        if let Some(waiter) = next {
            drop(state);
            Self::give(&self.state, begins, waiter);
        } else {
            state.free.push_back(begins);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn waiter() -> Waiter<'static> {
        Waiter { address: [10, 0, 0, 1].into(), namespace: "shop", bytes: 0, deadline: Instant::now() + 10 * SECOND }
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_waiters_neither_lose_a_turn_nor_skip_its_pause() {
        let (permits, begun) = (Permits::new(1, 1024), Instant::now());
        let mut first = permits.take(waiter()).await.unwrap();
        first.pause = SECOND;
        let [mut early, mut late] = [(); 2].map(|()| Box::pin(permits.take(waiter())));
        assert!(poll!(&mut early).is_pending() && poll!(&mut late).is_pending());
        drop(early);
        drop(first);
        drop(late);
        let last = permits.take(waiter()).await;
        assert_eq!((last.is_some(), begun.elapsed()), (true, SECOND));
        assert!(permits.take(waiter()).await.is_none(), "there is only one permit");
    }
}

//! Lets few reviews at a time do something that costs more than their request, while the others wait in a [`FairQueue`].
//!
//! A waiting review holds its connection and its body, which the server cannot take back for the API server. So only few
//! may wait.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::fair_queue::FairQueue;

/// Bytes of all waiting requests. It suffices for the largest pod, and is a third of what one address may send at once.
const ROOM: usize = 4 << 20;
const MAX_WAITING: usize = 256;

/// A review that wants a turn.
#[derive(Debug, Clone, Copy)]
pub struct Waiter<'a> {
    pub address: IpAddr,
    pub namespace: &'a str,
    /// Size of its request.
    pub bytes: usize,
    /// When it must be answered.
    pub deadline: Instant,
}

#[derive(Debug)]
pub struct Turns {
    state: Arc<Mutex<State>>,
    /// A smaller request counts as this many bytes.
    smallest: usize,
}

#[derive(Debug)]
struct State {
    /// When each free turn may begin.
    free: VecDeque<Instant>,
    waiting: FairQueue<oneshot::Sender<Turn>>,
}

/// Passes to the next waiter when it is dropped, also if its review is cancelled.
#[derive(Debug)]
pub struct Turn {
    state: Arc<Mutex<State>>,
    begins: Instant,
    /// Time between the end of this turn and the next one.
    pub pause: Duration,
}

impl Turns {
    /// `connections`: the server's limit, of which a quarter may wait.
    pub fn new(at_once: usize, connections: usize) -> Self {
        let state = State { free: vec![Instant::now(); at_once].into(), waiting: FairQueue::new(ROOM) };
        Self { state: Arc::new(Mutex::new(state)), smallest: ROOM / (connections / 4).clamp(1, MAX_WAITING) }
    }

    /// `None` if the deadline passes first, or if the waiter must give way to others.
    pub async fn take(&self, waiter: Waiter<'_>) -> Option<Turn> {
        let given = self.enqueue(waiter);
        let begun = async {
            let turn = given.await.ok()?;
            if turn.begins > Instant::now() {
                sleep_until(turn.begins).await;
            }
            Some(turn)
        };
        timeout_at(waiter.deadline, begun).await.ok().flatten()
    }

    fn enqueue(&self, Waiter { address, namespace, bytes, .. }: Waiter<'_>) -> oneshot::Receiver<Turn> {
        let (give, given) = oneshot::channel();
        let mut state = self.state.lock();
        if let Some(begins) = state.free.pop_front() {
            drop(state);
            Turn::give(&self.state, begins, give);
        } else {
            state.waiting.add(address, namespace, give, bytes.max(self.smallest));
        }
        given
    }
}

impl Turn {
    /// `state` must not be locked, because a turn whose waiter has left is dropped here.
    fn give(state: &Arc<Mutex<State>>, begins: Instant, to: oneshot::Sender<Self>) {
        drop(to.send(Self { state: Arc::clone(state), begins, pause: Duration::ZERO }));
    }
}

impl Drop for Turn {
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
        let (turns, begun) = (Turns::new(1, 1024), Instant::now());
        let mut first = turns.take(waiter()).await.unwrap();
        first.pause = SECOND;
        let [mut early, mut late] = [(); 2].map(|()| Box::pin(turns.take(waiter())));
        assert!(poll!(&mut early).is_pending() && poll!(&mut late).is_pending());
        drop(early);
        drop(first);
        drop(late);
        let last = turns.take(waiter()).await;
        assert_eq!((last.is_some(), begun.elapsed()), (true, SECOND));
        assert!(turns.take(waiter()).await.is_none(), "there is only one turn");
    }
}

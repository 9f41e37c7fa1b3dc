//! Decides whose handshake may compute next.

use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::fair_queue::FairQueue;

/// A semaphore that serves client addresses round-robin.
#[derive(Clone)]
pub struct Turns(Arc<Mutex<Queue>>);

/// A permit of [`Turns`]. Dropping it passes it on.
pub struct Turn(Option<Turns>);

struct Queue {
    /// Number of permits that nobody holds. It is 0 while anybody waits.
    free: usize,
    waiting: FairQueue<oneshot::Sender<Turn>>,
}

impl Turns {
    pub fn new(permits: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { free: permits, waiting: FairQueue::new() })))
    }

    /// The number of addresses that wait for a permit.
    pub fn addresses(&self) -> usize {
        self.0.lock().waiting.addresses()
    }

    /// Waits for a permit for a client at `address`. Cancel-safe.
    pub async fn take(&self, address: IpAddr) -> Turn {
        let turn = {
            let Queue { free, waiting } = &mut *self.0.lock();
            if *free > 0 {
                *free -= 1;
                return Turn(Some(self.clone()));
            }
            let (waiter, turn) = oneshot::channel();
            waiting.push(address, waiter);
            turn
        };
        turn.await.unwrap_or(Turn(None))
    }
}

impl Queue {
    /// Removes the next waiter. If there is none, the caller's permit becomes free.
    fn next(&mut self) -> Option<oneshot::Sender<Turn>> {
        let next = self.waiting.pop(|waiter| !waiter.is_closed());
        self.free += usize::from(next.is_none());
        next
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(turns) = self.0.take() else { return };
        let next = turns.0.lock().next();
        // If the waiter has just left, the permit is dropped again, and goes to another.
        drop(next.map(|waiter| waiter.send(Self(Some(turns)))));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn addresses_take_turns_and_those_that_have_left_take_none() {
        let turns = Turns::new(1);
        let take = |last: u8| (last, turns.take([10, 0, 0, last].into()).boxed());
        let mut held = take(9).1.await;
        let mut waiting = Vec::from([1, 1, 1, 2, 3, 3, 4].map(take));
        assert!(waiting.iter_mut().all(|(_, turn)| turn.now_or_never().is_none()));
        waiting.retain(|(last, _)| *last != 2);
        let mut served = Vec::new();
        while !waiting.is_empty() {
            drop(held);
            let mut polled =
                waiting.iter_mut().enumerate().filter_map(|(at, it)| Some((at, (&mut it.1).now_or_never()?)));
            let (at, turn) = polled.next().unwrap();
            assert!(polled.next().is_none(), "there is one permit");
            served.push(waiting.remove(at).0);
            held = turn;
        }
        assert_eq!(served, [1, 3, 4, 1, 3, 1]);
    }

    #[tokio::test]
    async fn a_permit_that_its_waiter_never_took_is_not_lost() {
        let (turns, address) = (Turns::new(1), [10, 0, 0, 1].into());
        let (held, mut waiter) = (turns.take(address).await, turns.take(address).boxed());
        assert!((&mut waiter).now_or_never().is_none());
        drop((held, waiter));
        assert!(turns.take(address).now_or_never().is_some());
    }
}

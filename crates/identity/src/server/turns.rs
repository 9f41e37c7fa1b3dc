//! Decides whose handshake may compute next, so that a crowd of clients is served at full speed however large it is.
//!
//! A queue in the order of arrival would collapse: under overload, its first client is always the one that is about to
//! give up. So the waiting addresses are served round-robin, whatever the age of their connections, and the connection
//! of an address is drawn by lot. A flood then also delays mainly its own address.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A semaphore that serves client addresses round-robin.
#[derive(Clone)]
pub struct Turns(Arc<Mutex<Queue>>);

/// A permit of [`Turns`]. Dropping it passes it on.
pub struct Turn(Option<Turns>);

struct Queue {
    /// Number of permits that nobody holds. It is 0 while anybody waits.
    free: usize,
    /// The keys of `waiting`, in the order in which they are served.
    order: VecDeque<IpAddr>,
    /// Includes those that have stopped waiting, until they are drawn.
    waiting: HashMap<IpAddr, Vec<oneshot::Sender<Turn>>>,
}

impl Turns {
    pub fn new(permits: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { free: permits, order: VecDeque::new(), waiting: HashMap::new() })))
    }

    /// Waits for a permit for a client at `address`. Cancel-safe.
    pub async fn take(&self, address: IpAddr) -> Turn {
        let turn = {
            let Queue { free, order, waiting } = &mut *self.0.lock();
            if *free > 0 {
                *free -= 1;
                return Turn(Some(self.clone()));
            }
            let (waiter, turn) = oneshot::channel();
            let of_address = waiting.entry(address).or_default();
            order.extend(of_address.is_empty().then_some(address));
            of_address.push(waiter);
            turn
        };
        turn.await.unwrap_or(Turn(None))
    }
}

impl Queue {
    /// Removes the next waiter. If there is none, the caller's permit becomes free.
    fn next(&mut self) -> Option<oneshot::Sender<Turn>> {
        while let Some(address) = self.order.pop_front() {
            let mut waiters = self.waiting.remove(&address).unwrap_or_default();
            let mut draw = || (!waiters.is_empty()).then(|| waiters.swap_remove(rand::random_range(..waiters.len())));
            let drawn = std::iter::from_fn(&mut draw).find(|waiter| !waiter.is_closed());
            if !waiters.is_empty() {
                self.order.push_back(address);
                self.waiting.insert(address, waiters);
            }
            if drawn.is_some() {
                return drawn;
            }
        }
        self.free += 1;
        None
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

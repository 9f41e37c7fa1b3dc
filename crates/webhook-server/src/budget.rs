//! The memory budget for request bodies: limits the total bytes of all bodies that a server holds.
//!
//! One client address gets at most half of the budget, unless it is that of a proxy in the server's own pod. A body
//! that does not fit waits for a short time. Then connections of addresses that hold more bytes are closed to make
//! room, so a few slow clients cannot keep others out.

use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::timeout;

/// How long a body waits for free bytes before other connections are closed to make room for it. Normal requests
/// release their bytes within milliseconds.
const MAKE_ROOM_AFTER: Duration = Duration::from_millis(250);

/// The memory budget of one server. Clones share it.
#[derive(Debug, Clone)]
pub struct Budget {
    total: usize,
    bodies: Limiter<Displaceable, AbortHandle>,
    released: Arc<Notify>,
    displaced: Counter,
}

/// Reserved bytes. Dropping this releases them.
#[derive(Debug)]
pub struct Reservation {
    // Dropped first, so that waiting bodies find the bytes released.
    _permit: Permit<Displaceable, AbortHandle>,
    _release: Release,
}

#[derive(Debug)]
struct Release(Arc<Notify>);

impl Drop for Release {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

impl Budget {
    /// Creates a budget of `total` bytes. `displaced` counts the connections that are closed to make room.
    pub fn new(total: usize, displaced: Counter) -> Self {
        let bodies = Limiter::new(Bounds { total, per_address: total / 2 });
        Self { total, bodies, released: Arc::default(), displaced }
    }

    /// Waits until `address` can reserve `bytes`. `connection` is the task that holds the reservation; it is aborted if
    /// an address that holds fewer bytes needs the room. Cancel-safe.
    pub async fn reserve(&self, address: IpAddr, bytes: usize, connection: Option<AbortHandle>) -> Reservation {
        let room = self.after_releases(|| (self.bodies.held() + bytes <= self.total).then_some(()));
        let _in_time = timeout(MAKE_ROOM_AFTER, room).await;
        let permit = self.after_releases(|| self.make_room(address, bytes)).await;
        if let Some(connection) = connection {
            permit.set_handle(connection);
        }
        Reservation { _permit: permit, _release: Release(Arc::clone(&self.released)) }
    }

    /// Tries `attempt` at once and after each release, until it returns a value.
    async fn after_releases<T>(&self, attempt: impl Fn() -> Option<T>) -> T {
        loop {
            let mut released = pin!(self.released.notified());
            // Register before the attempt, so that a release between the attempt and the wait is not missed.
            released.as_mut().enable();
            if let Some(done) = attempt() {
                return done;
            }
            released.await;
        }
    }

    fn make_room(&self, address: IpAddr, bytes: usize) -> Option<Permit<Displaceable, AbortHandle>> {
        let (permit, displaced) =
            self.bodies.admit(Newcomer { address, amount: bytes, activity: Displaceable::ForFairness });
        self.displaced.inc_by(displaced);
        permit
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;
    use tokio::time::Instant;

    use super::*;

    const LONG: Duration = Duration::from_secs(10);

    /// 100 bytes, and connections that stay open until they are closed for others.
    struct Run {
        budget: Budget,
        connections: JoinSet<()>,
    }

    impl Run {
        fn new() -> Self {
            Self { budget: Budget::new(100, Counter::default()), connections: JoinSet::new() }
        }

        /// `None` if there is no room for long.
        async fn take(&mut self, last: u8, bytes: usize) -> Option<Reservation> {
            let connection = self.connections.spawn(std::future::pending());
            timeout(LONG, self.budget.reserve(IpAddr::from([10, 0, 0, last]), bytes, Some(connection))).await.ok()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_address_gets_half_and_waits_for_more() {
        let mut run = Run::new();
        let half = run.take(1, 50).await;
        assert!(half.is_some() && run.take(1, 1).await.is_none());
        drop(half);
        assert!(run.take(1, 50).await.is_some());
        assert_eq!(run.budget.displaced.get(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_waits_for_others_that_end_soon() {
        let mut run = Run::new();
        let [first, second] = [run.take(1, 50).await, run.take(2, 50).await];
        let budget = run.budget.clone();
        let ends = async {
            tokio::time::sleep(MAKE_ROOM_AFTER / 2).await;
            drop(first);
        };
        let ((), _third) = tokio::join!(ends, budget.reserve(IpAddr::from([10, 0, 0, 3]), 10, None));
        assert!(second.is_some());
        assert_eq!(budget.displaced.get(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_address_with_most_gives_way_to_one_with_less() {
        let mut run = Run::new();
        let held = [run.take(1, 50).await, run.take(2, 30).await, run.take(3, 20).await];
        let start = Instant::now();
        assert!(run.take(4, 10).await.is_some());
        assert_eq!(start.elapsed(), MAKE_ROOM_AFTER);
        let closed = run.connections.join_next().await.unwrap();
        assert!(closed.unwrap_err().is_cancelled());
        assert_eq!((run.budget.displaced.get(), run.connections.len()), (1, 3));
        drop(held);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_displaces_none_that_holds_as_much() {
        let mut run = Run::new();
        let held = [run.take(1, 50).await, run.take(2, 50).await];
        assert!(run.take(3, 50).await.is_none());
        assert_eq!(run.budget.displaced.get(), 0);
        drop(held);
        assert!(run.take(3, 50).await.is_some());
    }
}

//! A thread-safe wrapper of [`Holders`]. Each admitted client (a *holder*) gets a permit, which frees the client's
//! share when it is dropped. Holders that are displaced (evicted for a new client) are terminated through their
//! handles.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::holders::{Activity, Bounds, Holders, Id, Newcomer, Outcome};

/// Terminates a holder, such as a connection or a request, that was displaced or has timed out.
pub trait Handle {
    /// Signals the holder to terminate. Must not wait until it has done so.
    fn end(&self);
}

impl Handle for AbortHandle {
    fn end(&self) {
        self.abort();
    }
}

impl Handle for CancellationToken {
    fn end(&self) {
        self.cancel();
    }
}

/// [`Holders`] behind a lock, for use from several tasks. Clones share the same state.
#[derive(Debug)]
pub struct Limiter<A, H>(Arc<Mutex<Holders<A, H>>>);

impl<A, H> Clone for Limiter<A, H> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// Proof that a client was admitted. Dropping the permit removes the holder and frees its amount.
#[derive(Debug)]
pub struct Permit<A: Activity, H> {
    limiter: Limiter<A, H>,
    id: Id,
}

impl<A: Activity, H: Handle> Limiter<A, H> {
    /// Creates a limiter with these limits and no holders.
    pub fn new(bounds: Bounds) -> Self {
        Self(Arc::new(Mutex::new(Holders::new(bounds))))
    }

    /// Total amount that all holders hold, in the unit of [`Bounds`].
    pub fn held(&self) -> usize {
        self.0.lock().held()
    }

    /// Whether this address has reached its per-address limit. See [`Holders::is_at_limit`].
    pub fn is_at_limit(&self, address: IpAddr) -> bool {
        self.0.lock().is_at_limit(address)
    }

    /// Whether this address is at its limit and has no holder that can be displaced. See [`Holders::refuses`].
    pub fn refuses(&self, address: IpAddr) -> bool {
        self.0.lock().refuses(address, Instant::now())
    }

    /// Admits a client, and terminates the holders that it displaces. Returns the client's permit, or `None` if it was
    /// refused, and the number of terminated holders.
    pub fn admit(&self, newcomer: Newcomer<A>) -> (Option<Permit<A, H>>, u64) {
        let Outcome { id, displaced } = self.0.lock().admit(newcomer, Instant::now());
        (id.map(|id| Permit { limiter: self.clone(), id }), Self::end(&displaced))
    }

    /// Terminates the holders that have timed out, and returns their number. `limit` gives the timeout of each state,
    /// or `None` for no timeout.
    pub fn end_overdue(&self, limit: impl Fn(A) -> Option<Duration>) -> u64 {
        let overdue = self.0.lock().remove_overdue(Instant::now(), limit);
        Self::end(&overdue)
    }

    fn end(handles: &[H]) -> u64 {
        handles.iter().for_each(H::end);
        handles.len() as u64
    }
}

impl<A: Activity, H> Permit<A, H> {
    /// Sets the handle that terminates this holder if it is displaced or times out.
    pub fn set_handle(&self, handle: H) {
        self.limiter.0.lock().set_handle(self.id, handle);
    }

    /// Sets the holder's state, such as idle or busy, and restarts the timer for its grace period and its timeout.
    pub fn set_activity(&self, activity: A) {
        self.limiter.0.lock().set_activity(self.id, activity, Instant::now());
    }

    /// The holder's current state and when it entered that state; `None` if the holder was displaced or has timed out.
    pub fn activity(&self) -> Option<(A, Instant)> {
        self.limiter.0.lock().activity(self.id)
    }
}

impl<A: Activity, H> Drop for Permit<A, H> {
    fn drop(&mut self) {
        self.limiter.0.lock().release(self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::Displaceable;

    #[test]
    fn a_dropped_permit_is_free_again() {
        let limiter: Limiter<Displaceable, AbortHandle> = Limiter::new(Bounds { total: 1, per_address: 1 });
        let newcomer = Newcomer { address: IpAddr::from([10, 0, 0, 1]), amount: 1, activity: Displaceable::Never };
        let (permit, _) = limiter.admit(newcomer);
        assert!(permit.is_some() && limiter.admit(newcomer).0.is_none());
        drop(permit);
        assert!(limiter.admit(newcomer).0.is_some());
    }
}

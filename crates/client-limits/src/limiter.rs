//! Admits clients from several tasks, with permits that end when they are dropped.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::holders::{Activity, Bounds, Holders, Id, Newcomer, Outcome};

/// Ends a holder that is displaced or overdue.
pub trait Handle {
    /// Must not wait for the end.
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

/// [`Holders`] that tasks share. Clones share them too.
#[derive(Debug)]
pub struct Limiter<A, H>(Arc<Mutex<Holders<A, H>>>);

impl<A, H> Clone for Limiter<A, H> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// Allows a holder to hold its amount. Dropping the permit removes the holder.
#[derive(Debug)]
pub struct Permit<A: Activity, H> {
    limiter: Limiter<A, H>,
    id: Id,
}

impl<A: Activity, H: Handle> Limiter<A, H> {
    /// Starts without holders.
    pub fn new(bounds: Bounds) -> Self {
        Self(Arc::new(Mutex::new(Holders::new(bounds))))
    }

    /// The sum of what is held.
    pub fn held(&self) -> usize {
        self.0.lock().held()
    }

    /// See [`Holders::is_at_limit`].
    pub fn is_at_limit(&self, address: IpAddr) -> bool {
        self.0.lock().is_at_limit(address)
    }

    /// See [`Holders::refuses`].
    pub fn refuses(&self, address: IpAddr) -> bool {
        self.0.lock().refuses(address, Instant::now())
    }

    /// Ends the holders that the client displaces. Returns `None` if it was refused, and the number of those ended.
    pub fn admit(&self, newcomer: Newcomer<A>) -> (Option<Permit<A, H>>, u64) {
        let Outcome { id, displaced } = self.0.lock().admit(newcomer, Instant::now());
        (id.map(|id| Permit { limiter: self.clone(), id }), Self::end(&displaced))
    }

    /// Ends the holders whose activity lasts longer than `limit` allows, and returns their number.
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
    /// Sets the handle that ends the holder.
    pub fn set_handle(&self, handle: H) {
        self.limiter.0.lock().set_handle(self.id, handle);
    }

    /// Starts a new activity of the holder.
    pub fn set_activity(&self, activity: A) {
        self.limiter.0.lock().set_activity(self.id, activity, Instant::now());
    }

    /// Current activity and its beginning; `None` if the holder was displaced.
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

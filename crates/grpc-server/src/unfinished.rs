//! Limits each namespace's *unfinished* requests, which are calls in flight and open streams.
//!
//! Each needs memory even while nothing is sent, and a client may have many on each of many connections. The first few
//! of a connection are exempt from the limit, so a hostile pod cannot get the streams of other sidecars refused. Some
//! sidecars would retry a refused stream without backoff, and others would exit.

use std::sync::Arc;
use std::time::Duration;

use identity::Peer;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::Status;

use crate::counters::Counters;
use crate::pool::{Pool, Tenant};

/// Counts the unfinished requests of a connection for its namespace.
#[derive(Debug)]
pub struct UnfinishedRequests {
    of_connection: Mutex<usize>,
    /// Notified when the connection's number of unfinished requests rises from zero, or falls to zero.
    turned: Notify,
    free: usize,
    pool: Arc<Mutex<Pool>>,
    tenant: Tenant,
    counters: Arc<Counters>,
}

/// An unfinished request. It counts until this is dropped.
#[derive(Debug)]
pub struct Unfinished(Arc<UnfinishedRequests>);

impl UnfinishedRequests {
    pub fn new(free: usize, pool: Arc<Mutex<Pool>>, peer: &Peer, counters: Arc<Counters>) -> Self {
        Self { of_connection: Mutex::new(0), turned: Notify::new(), free, pool, tenant: Tenant::of(peer), counters }
    }

    /// Counts a request until the returned guard is dropped. If the connection's exempt requests are used up and the
    /// namespace is at its limit, returns the status to answer with.
    pub fn begin(self: &Arc<Self>) -> Result<Unfinished, Status> {
        let mut of_connection = self.of_connection.lock();
        if *of_connection >= self.free && self.pool.lock().take(&self.tenant, 1).is_err() {
            self.counters.refuse_request(&self.tenant, None);
            return Err(refusal());
        }
        *of_connection += 1;
        if *of_connection == 1 {
            self.turned.notify_one();
        }
        Ok(Unfinished(Arc::clone(self)))
    }

    /// Returns once the connection has had no unfinished request for `time`.
    pub async fn until_none_for(&self, time: Duration) {
        loop {
            if *self.of_connection.lock() > 0 {
                self.turned.notified().await;
            } else if tokio::time::timeout(time, self.turned.notified()).await.is_err() {
                return;
            }
        }
    }

    /// After [`Self::until_none_for`], returns when a request has begun.
    pub async fn until_next(&self) {
        self.turned.notified().await;
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let UnfinishedRequests { of_connection, turned, free, pool, tenant, .. } = &*self.0;
        let mut of_connection = of_connection.lock();
        *of_connection -= 1;
        if *of_connection == 0 {
            turned.notify_one();
        }
        if *of_connection >= *free {
            pool.lock().release(tenant, 1);
        }
    }
}

/// Returns the status for a refused request. It is `Unavailable`, one of the few codes after which workflows retry a
/// call (docs/compatibility/scheduler.md#what-sidecars-do).
pub fn refusal() -> Status {
    Status::unavailable("namespace has too many unfinished requests")
}

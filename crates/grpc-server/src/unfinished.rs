//! Limits the unfinished requests of each namespace: calls without an answer, and open streams.
//!
//! Each needs memory, even if nothing is sent, and a client may have many on each of many connections. The first ones
//! of a connection are free: they do not count, and are accepted in any case. So a hostile pod cannot cause the refusal
//! of other sidecars' streams. Some sidecars would repeat such a stream without a pause, and others would exit.

use std::sync::Arc;

use identity::Peer;
use parking_lot::Mutex;
use tonic::Status;

use crate::counters::Counters;
use crate::pool::{Pool, Tenant};

/// Counts the unfinished requests of a connection for its namespace.
#[derive(Debug)]
pub struct UnfinishedRequests {
    of_connection: Mutex<usize>,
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
        Self { of_connection: Mutex::new(0), free, pool, tenant: Tenant::of(peer), counters }
    }

    /// Counts a request until the result is dropped. The error is the answer if the namespace has too many.
    pub fn begin(self: &Arc<Self>) -> Result<Unfinished, Status> {
        let mut of_connection = self.of_connection.lock();
        if *of_connection >= self.free && self.pool.lock().take(&self.tenant, 1).is_err() {
            self.counters.refuse_request(&self.tenant, None);
            return Err(refusal());
        }
        *of_connection += 1;
        Ok(Unfinished(Arc::clone(self)))
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let UnfinishedRequests { of_connection, free, pool, tenant, .. } = &*self.0;
        let mut of_connection = of_connection.lock();
        *of_connection -= 1;
        if *of_connection >= *free {
            pool.lock().release(tenant, 1);
        }
    }
}

/// Answers a refused request. Workflows repeat a call only after few codes
/// (docs/compatibility/scheduler.md#what-sidecars-do).
pub fn refusal() -> Status {
    Status::unavailable("namespace has too many unfinished requests")
}

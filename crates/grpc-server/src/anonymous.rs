//! Connections of clients without certificates, which anyone who reaches the port can open in any number.
//!
//! Their number is limited per address and in total. At a limit, a new connection evicts an older one. It is refused
//! only if all connections that it could evict have running calls, or have been idle for less than a second.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use client_limits::{Activity, Bounds, Displaceable, Limiter, Newcomer, Permit};
use identity::Peer;
use runtime::CancellationToken;

use crate::counters::Counters;

#[derive(Debug, Clone, Copy)]
enum Phase {
    Idle,
    Calling,
}

impl Activity for Phase {
    const GRACE_PERIOD: Duration = Duration::from_secs(1);

    fn displaceable(self) -> Displaceable {
        match self {
            Self::Idle => Displaceable::Always,
            Self::Calling => Displaceable::ForFairness,
        }
    }
}

#[derive(Debug, Clone)]
pub struct AnonymousClients(Limiter<Phase, CancellationToken>);

#[derive(Debug)]
pub struct AnonymousConnection {
    permit: Permit<Phase, CancellationToken>,
    /// Cancelled when a newer connection replaces this one.
    stop: CancellationToken,
    calls: AtomicUsize,
}

impl AnonymousClients {
    pub fn new(bounds: Bounds) -> Self {
        Self(Limiter::new(bounds))
    }

    pub fn connections(&self) -> usize {
        self.0.held()
    }

    pub fn refuses(&self, address: IpAddr) -> bool {
        self.0.refuses(address)
    }

    pub fn admit(&self, peer: &Peer, counters: &Counters) -> Option<AnonymousConnection> {
        let address = peer.remote_addr().ip().to_canonical();
        let (permit, displaced) = self.0.admit(Newcomer { address, amount: 1, activity: Phase::Idle });
        for _ in 0..displaced {
            counters.displace(address);
        }
        let Some(permit) = permit else {
            counters.refuse_for_peer(None, address);
            return None;
        };
        let stop = CancellationToken::new();
        permit.set_handle(stop.clone());
        Some(AnonymousConnection { permit, stop, calls: AtomicUsize::new(0) })
    }
}

impl AnonymousConnection {
    /// Returns when a newer connection replaces this one.
    pub async fn displaced(&self) {
        self.stop.cancelled().await;
    }

    /// Marks the connection as busy until the result is dropped. Meanwhile only clients of an address with fewer
    /// connections can replace it.
    pub fn call(self: &Arc<Self>) -> RunningCall {
        if self.calls.fetch_add(1, Ordering::Relaxed) == 0 {
            self.permit.set_activity(Phase::Calling);
        }
        RunningCall(Arc::clone(self))
    }
}

/// The connection counts as busy until this is dropped.
#[derive(Debug)]
pub struct RunningCall(Arc<AnonymousConnection>);

impl Drop for RunningCall {
    fn drop(&mut self) {
        if self.0.calls.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.permit.set_activity(Phase::Idle);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_with_a_running_call_is_the_last_to_be_replaced() {
        let (clients, counters) = (AnonymousClients::new(Bounds { total: 9, per_address: 2 }), Counters::default());
        let peer = Peer::anonymous("[::ffff:10.0.0.1]:1".parse().unwrap());
        let admit = || clients.admit(&peer, &counters).map(Arc::new);
        let (first, second) = (admit().unwrap(), admit().unwrap());
        let calls = [first.call(), first.call()];
        assert!(admit().is_none(), "the second may be about to call");
        tokio::time::advance(Phase::GRACE_PERIOD).await;
        let third = admit().unwrap();
        assert!(second.stop.is_cancelled() && !first.stop.is_cancelled());
        let _busy = third.call();
        assert!(admit().is_none());
        drop(calls);
        tokio::time::advance(Phase::GRACE_PERIOD).await;
        assert!(admit().is_some() && first.stop.is_cancelled());
    }
}

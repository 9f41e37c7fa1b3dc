//! Limits concurrent work, such as token reviews and slow signatures, and divides it fairly among client addresses.
//!
//! A request first waits for a permit of its IP address, and then for one of the shared pool. So an address with many
//! requests cannot fill the shared queue, and delays other addresses only briefly.

use std::net::IpAddr;
use std::sync::Arc;

use client_limits::{Bounds, KeyedSemaphores, is_local_proxy};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

#[derive(Debug)]
pub struct FairSemaphore {
    all: Arc<Semaphore>,
    of_address: KeyedSemaphores<IpAddr>,
}

/// Allows one unit of concurrent work. Dropping it releases the permits of both the address and the shared pool.
#[derive(Debug)]
pub struct Permit {
    _of_all: OwnedSemaphorePermit,
    /// `None` if the address is that of a proxy in this pod. All clients come through such a proxy, so the per-address
    /// limit does not apply.
    _of_address: Option<OwnedSemaphorePermit>,
}

impl FairSemaphore {
    pub fn new(permits: Bounds) -> Self {
        Self { all: Arc::new(Semaphore::new(permits.total)), of_address: KeyedSemaphores::new(permits.per_address) }
    }

    /// Waits for a permit for a client at `address`. Returns `None` if the deadline passes first.
    pub async fn acquire(&self, address: IpAddr, deadline: Instant) -> Option<Permit> {
        let own = self.of_address.of(address);
        let permit = async {
            let of_address = if is_local_proxy(address) { None } else { Some(own.acquire_owned().await.ok()?) };
            let of_all = Arc::clone(&self.all).acquire_owned().await.ok()?;
            Some(Permit { _of_all: of_all, _of_address: of_address })
        };
        timeout_at(deadline, permit).await.ok().flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_with_many_requests_leaves_permits_to_others() {
        let semaphore = FairSemaphore::new(Bounds { total: 3, per_address: 2 });
        let deadline = Instant::now() + Duration::from_secs(1);
        let held = [semaphore.acquire(address(1), deadline).await, semaphore.acquire(address(1), deadline).await];
        assert!(held.iter().all(Option::is_some));
        assert!(semaphore.acquire(address(1), deadline).await.is_none(), "the deadline has passed");
        let deadline = Instant::now() + Duration::from_secs(1);
        let other = semaphore.acquire(address(2), deadline).await;
        assert!(other.is_some() && Instant::now() < deadline);
        assert!(semaphore.acquire(address(3), deadline).await.is_none(), "the total limit is reached");
        drop(held);
        assert!(semaphore.acquire(address(1), Instant::now() + Duration::from_secs(1)).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_clients_behind_a_mesh_proxy_can_have_all_permits() {
        let semaphore = FairSemaphore::new(Bounds { total: 2, per_address: 1 });
        let acquire = || semaphore.acquire([127, 0, 0, 6].into(), Instant::now() + Duration::from_secs(1));
        let permits = [acquire().await, acquire().await, acquire().await];
        assert_eq!(permits.each_ref().map(Option::is_some), [true, true, false]);
    }
}

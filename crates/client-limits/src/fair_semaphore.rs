//! Limits concurrent work, such as token reviews and slow signatures, and divides it fairly among client addresses.
//!
//! A request first waits for a permit of its IP address, and then for one of the shared pool. So an address with many
//! requests cannot fill the shared queue, and delays other addresses only briefly.

use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{Bounds, KeyedSemaphores, is_local_proxy};

/// A semaphore with a limit for all clients, and one for each address.
#[derive(Debug)]
pub struct FairSemaphore {
    all: Arc<Semaphore>,
    of_address: KeyedSemaphores<IpAddr>,
}

/// Allows one unit of concurrent work. Dropping it releases the permits of both the address and the shared pool.
#[derive(Debug)]
pub struct FairPermit {
    _of_all: OwnedSemaphorePermit,
    /// `None` if the address is that of a proxy in this pod. All clients come through such a proxy, so the per-address
    /// limit does not apply.
    _of_address: Option<OwnedSemaphorePermit>,
}

impl FairSemaphore {
    /// Creates a semaphore with these numbers of permits.
    pub fn new(permits: Bounds) -> Self {
        Self { all: Arc::new(Semaphore::new(permits.total)), of_address: KeyedSemaphores::new(permits.per_address) }
    }

    /// Waits for a permit for a client at `address`.
    #[expect(clippy::missing_panics_doc, reason = "the semaphores are never closed")]
    pub async fn acquire(&self, address: IpAddr) -> FairPermit {
        let take = async |semaphore: Arc<Semaphore>| semaphore.acquire_owned().await.expect("it is never closed");
        let of_address = if is_local_proxy(address) { None } else { Some(take(self.of_address.of(address)).await) };
        FairPermit { _of_all: take(Arc::clone(&self.all)).await, _of_address: of_address }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn permit(semaphore: &FairSemaphore, address: [u8; 4]) -> Option<FairPermit> {
        tokio::time::timeout(Duration::from_secs(1), semaphore.acquire(address.into())).await.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_with_many_requests_leaves_permits_to_others() {
        let semaphore = FairSemaphore::new(Bounds { total: 3, per_address: 2 });
        let mut held = Vec::new();
        for (last, gets_one) in [(1, true), (1, true), (1, false), (2, true), (3, false)] {
            held.push(permit(&semaphore, [10, 0, 0, last]).await);
            assert_eq!(held.last().is_some_and(Option::is_some), gets_one, "request {}", held.len());
        }
        drop(held);
        assert!(permit(&semaphore, [10, 0, 0, 1]).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn the_clients_behind_a_mesh_proxy_can_have_all_permits() {
        let semaphore = FairSemaphore::new(Bounds { total: 2, per_address: 1 });
        let acquire = || permit(&semaphore, [127, 0, 0, 6]);
        let permits = [acquire().await, acquire().await, acquire().await];
        assert_eq!(permits.each_ref().map(Option::is_some), [true, true, false]);
    }
}

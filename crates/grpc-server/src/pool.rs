//! Shares a limited resource, such as connections or bytes, fairly among *tenants*. A tenant is a namespace, or the IP
//! address of a peer without one.

use std::collections::HashMap;
use std::net::IpAddr;

use identity::{Namespace, Peer};

/// A tenant may hold at most this multiple of what remains free. So a single tenant can have two thirds of the total.
/// Each further one gets less, so a few greedy tenants still leave room for others.
const SHARE: usize = 2;

/// A group of peers that share one quota.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Tenant {
    /// The namespace in the certificates of the peers.
    Namespace(Namespace),
    /// The IP address of peers that have no certificate, or no namespace in it.
    Address(IpAddr),
}

impl Tenant {
    /// The tenant that a peer belongs to.
    pub fn of(peer: &Peer) -> Self {
        peer.id().map_or_else(|_| Self::Address(peer.remote_addr().ip()), |id| Self::Namespace(id.namespace().clone()))
    }
}

/// A map with one value per tenant, which exists only while it is in use.
pub type PerTenant<V> = client_limits::InUse<Tenant, V>;

#[derive(Debug)]
pub struct Pool {
    total: usize,
    taken: usize,
    by_tenant: HashMap<Tenant, usize>,
}

impl Pool {
    pub fn new(total: usize) -> Self {
        Self { total, taken: 0, by_tenant: HashMap::new() }
    }

    pub fn taken(&self) -> usize {
        self.taken
    }

    /// Returns the utilization from 0 to 1, either of the whole pool or of the largest tenant's share, whichever is
    /// higher. At 1, that tenant is refused.
    #[expect(clippy::cast_precision_loss, reason = "the amounts are far below 2^52")]
    pub fn used_ratio(&self) -> f64 {
        let held = self.by_tenant.values().copied().max().unwrap_or_default();
        let of_share = (held * (SHARE + 1)) as f64 / ((held + self.total - self.taken) * SHARE) as f64;
        // Many small tenants fill the pool long before one of them comes near its share.
        of_share.max(self.taken as f64 / self.total as f64).min(1.0)
    }

    /// Reserves `amount` for the tenant. Fails if that would exceed its share, with the amount that it already holds.
    pub fn take(&mut self, tenant: &Tenant, amount: usize) -> Result<(), usize> {
        if amount == 0 {
            return Ok(());
        }
        let held = self.by_tenant.get(tenant).copied().unwrap_or_default();
        let free = (self.total - self.taken).checked_sub(amount).ok_or(held)?;
        if held + amount > SHARE * free {
            return Err(held);
        }
        self.taken += amount;
        *self.by_tenant.entry(tenant.clone()).or_default() += amount;
        Ok(())
    }

    pub fn release(&mut self, tenant: &Tenant, amount: usize) {
        self.taken -= amount;
        if let Some(held) = self.by_tenant.get_mut(tenant) {
            *held -= amount;
            if *held == 0 {
                self.by_tenant.remove(tenant);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(last: u8) -> Tenant {
        Tenant::Address([10, 0, 0, last].into())
    }

    #[test]
    fn one_tenant_cannot_take_all() {
        let mut pool = Pool::new(90);
        let mut greedy = |last: u8| std::iter::from_fn(|| pool.take(&tenant(last), 1).ok()).count();
        assert_eq!([greedy(1), greedy(2)], [60, 20]);
        assert_eq!((pool.take(&tenant(3), 1), pool.take(&tenant(3), 90)), (Ok(()), Err(1)));
        for (last, amount) in [(1, 60), (2, 20), (3, 1)] {
            pool.release(&tenant(last), amount);
        }
        assert!(pool.taken() == 0 && pool.by_tenant.is_empty());
    }

    #[test]
    fn the_used_ratio_passes_four_fifths_well_before_the_first_refusal() {
        for tenants in [1, 2, 5, 250] {
            let (mut pool, mut ratios) = (Pool::new(3000), Vec::new());
            let mut turns = (0..tenants).map(|number| Tenant::Address([10, 0, 0, number].into())).cycle();
            while pool.take(&turns.next().unwrap(), 1).is_ok() {
                ratios.push(pool.used_ratio());
            }
            let at = |percent: usize| ratios[(ratios.len() - 1) * percent / 100];
            assert!(at(70) < 0.8 && at(90) > 0.8 && at(100) > 0.99, "{tenants}: {:?}", [70, 90, 100].map(at));
        }
    }
}

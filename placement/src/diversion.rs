//! Notices whether the hooks of an upgrade have diverted the headless Service to the address of the stable one.
//!
//! Sidecars of older pods then dial the same address as all others, and keep that connection after the upgrade. The
//! hooks divert the Service before they replace the pods, so a replica only has to look when it starts.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::sleep;

/// For how long clusters cache a name. A pod has left its Service before its successor tells its address.
pub const DNS_CACHE: Duration = Duration::from_secs(30);
pub const HEADLESS_SERVICE: &str = "dapr-placement-server";
const STABLE_SERVICE: &str = "dapr-placement-server-api";
const ASK_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Diversion(AtomicBool);

impl Diversion {
    /// Whether DNS may still answer the name of the headless Service with the stable address.
    pub fn lasts(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns when there is no diversion, or no cache has it any more.
    pub async fn follow<Answer: Future<Output = Vec<IpAddr>>>(&self, resolve: impl Fn(&'static str) -> Answer) {
        loop {
            let (headless, stable) = tokio::join!(resolve(HEADLESS_SERVICE), resolve(STABLE_SERVICE));
            if !stable.iter().any(|address| headless.contains(address)) {
                break;
            }
            if !self.0.swap(true, Ordering::Relaxed) {
                tracing::info!("an upgrade has diverted the headless Service, so any new sidecar may depend on DNS");
            }
            sleep(ASK_EVERY).await;
        }
        if self.lasts() {
            sleep(DNS_CACHE).await;
            self.0.store(false, Ordering::Relaxed);
        }
    }
}

/// The addresses of a Service in this pod's namespace. There are none if DNS does not know it, or fails.
pub async fn resolve(service: &'static str) -> Vec<IpAddr> {
    lookup_host((service, 0)).await.into_iter().flatten().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// Whether the diversion lasts after 1, 49 and 51 s, if DNS has these addresses and those of a pod from 20 s on.
    async fn lasts(headless: &[[u8; 4]], stable: &[[u8; 4]]) -> Vec<bool> {
        let (diversion, began) = (Diversion::default(), Instant::now());
        let dns = |name| async move {
            let addresses = match name {
                STABLE_SERVICE => stable,
                _ if began.elapsed() < Duration::from_secs(20) => headless,
                _ => &[[10, 244, 1, 7]],
            };
            addresses.iter().copied().map(IpAddr::from).collect()
        };
        let at = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            diversion.lasts()
        };
        tokio::join!(diversion.follow(dns), futures::future::join_all([1, 49, 51].map(at))).1
    }

    #[tokio::test(start_paused = true)]
    async fn a_diversion_lasts_until_caches_have_forgotten_the_stable_address() {
        let (pod, stable) = ([10, 244, 1, 7], [10, 96, 3, 3]);
        assert_eq!(lasts(&[stable], &[stable]).await, [true, true, false]);
        assert_eq!(lasts(&[pod, stable], &[stable]).await, [true, true, false]);
        assert_eq!(lasts(&[pod], &[stable]).await, [false; 3]);
        assert_eq!(lasts(&[], &[]).await, [false; 3]);
    }
}

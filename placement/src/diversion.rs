//! Detects a *diversion*: during an upgrade, the Helm hooks can make the name of placement's headless Service resolve
//! to the address of its ClusterIP Service, the *stable* one.
//!
//! Sidecars of older pods, which use the headless name, then dial the same address as all others and cannot be told
//! from them. They keep that connection after the upgrade. The hooks divert the Service before they replace placement's
//! pods, so a replica only has to check when it starts.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::{Instant, sleep};

/// How long cluster DNS caches an answer. A pod leaves its Service before its replacement announces its address, so
/// this long after that announcement no cache has the old pod.
pub const DNS_CACHE: Duration = Duration::from_secs(30);
pub const HEADLESS_SERVICE: &str = "dapr-placement-server";
const STABLE_SERVICE: &str = "dapr-placement-server-api";
/// Interval between DNS lookups.
const ASK_EVERY: Duration = Duration::from_secs(5);
/// How long lookups are retried while one of the two names has no address. DNS may be failing, but the name may also
/// never resolve, because upstream's chart has no stable Service.
const RETRY_PERIOD: Duration = Duration::from_mins(1);

#[derive(Default)]
pub struct Diversion {
    was_seen: AtomicBool,
    is_over: AtomicBool,
}

impl Diversion {
    /// Whether the name of the headless Service has resolved to the stable address at any time since this process
    /// started.
    pub fn was_seen(&self) -> bool {
        self.was_seen.load(Ordering::Relaxed)
    }

    /// Whether a diversion may still be in effect. Also true while `follow` has not found out yet.
    pub fn may_last(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    /// Polls both names with `resolve`. Returns when they resolve to different addresses, or when one of them has had
    /// no address for a minute. If it has seen a diversion, it first waits for that to expire from DNS caches.
    pub async fn follow<Answer: Future<Output = Vec<IpAddr>>>(&self, resolve: impl Fn(&'static str) -> Answer) {
        let mut until = Instant::now() + RETRY_PERIOD;
        while Instant::now() < until {
            let (headless, stable) = tokio::join!(resolve(HEADLESS_SERVICE), resolve(STABLE_SERVICE));
            if stable.iter().any(|address| headless.contains(address)) {
                until = Instant::now() + RETRY_PERIOD;
                if !self.was_seen.swap(true, Ordering::Relaxed) {
                    tracing::info!(
                        "an upgrade has diverted the headless Service to the ClusterIP Service, so any new sidecar is \
                         assumed to depend on DNS"
                    );
                }
            } else if !headless.is_empty() && !stable.is_empty() {
                break;
            }
            sleep(ASK_EVERY).await;
        }
        if self.was_seen() {
            sleep(DNS_CACHE).await;
            tracing::info!("the headless Service no longer points at the ClusterIP Service");
        }
        self.is_over.store(true, Ordering::Relaxed);
    }
}

/// The addresses of a Service in this pod's namespace. There are none if DNS does not know it, or fails.
pub async fn resolve(service: &'static str) -> Vec<IpAddr> {
    lookup_host((service, 0)).await.into_iter().flatten().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const POD: [u8; 4] = [10, 244, 1, 7];
    const STABLE: [u8; 4] = [10, 96, 3, 3];

    /// Whether a diversion was seen, and after how many seconds it is over. The headless Service has these addresses,
    /// and that of a pod from 100 s on. The `failing` names have none `during` these seconds.
    async fn follow(headless: &[[u8; 4]], failing: &[&str], during: Range<u64>) -> (bool, u64) {
        let (diversion, began) = (Diversion::default(), Instant::now());
        let dns = async |name| {
            assert!(diversion.may_last());
            let addresses = match began.elapsed().as_secs() {
                now if failing.contains(&name) && during.contains(&now) => &[][..],
                _ if name == STABLE_SERVICE => &[STABLE],
                ..100 => headless,
                _ => &[POD],
            };
            addresses.iter().copied().map(IpAddr::from).collect()
        };
        diversion.follow(&dns).await;
        assert!(!diversion.may_last());
        (diversion.was_seen(), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_diversion_lasts_until_caches_have_forgotten_the_stable_address() {
        assert_eq!(follow(&[STABLE], &[], 0..0).await, (true, 130));
        assert_eq!(follow(&[POD, STABLE], &[], 0..0).await, (true, 130));
        assert_eq!(follow(&[POD], &[], 0..0).await, (false, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn failed_lookups_neither_hide_a_diversion_nor_end_it() {
        for failing in [&[HEADLESS_SERVICE, STABLE_SERVICE][..], &[HEADLESS_SERVICE], &[STABLE_SERVICE]] {
            assert_eq!(follow(&[STABLE], failing, 0..2).await, (true, 130), "{failing:?}");
            assert_eq!(follow(&[STABLE], failing, 58..90).await, (true, 130), "{failing:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_missing_stable_service_is_asked_for_only_for_a_minute() {
        assert_eq!(follow(&[POD], &[STABLE_SERVICE], 0..u64::MAX).await, (false, 60));
    }
}

//! Finds the cluster's DNS domain, for the DNS names in the scheduler's certificate.
//!
//! Upstream looks up the canonical name of `kubernetes.default.svc`, which the resolver finds with its search list.
//! This module reads that list from `/etc/resolv.conf`, and confirms the result with a DNS query. If that fails, sentry
//! uses the trust domain in its place and keeps trying in the background, so that schedulers that start later get the
//! right names.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use runtime::resolv_conf::cluster_domain;
use runtime::{BoxError, CancellationToken};
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use crate::core::issuance::dns_names::ClusterNames;

/// Timeout of the DNS query, the same as upstream's.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between two attempts.
const RETRY_EVERY: Duration = Duration::from_secs(10);

/// Calls `find` periodically until it returns the cluster domain, stores that in `cluster_names`, and then waits for
/// `stop`.
pub async fn search<F: Future<Output = Option<String>>>(
    cluster_names: Arc<ArcSwap<ClusterNames>>,
    find: impl Fn() -> F,
    stop: CancellationToken,
) -> Result<(), BoxError> {
    let search = async {
        let cluster_domain = loop {
            sleep(RETRY_EVERY).await;
            if let Some(found) = find().await {
                break found;
            }
        };
        tracing::info!(cluster_domain, "cluster domain found");
        cluster_names.store(Arc::new(ClusterNames { cluster_domain, ..ClusterNames::clone(&cluster_names.load()) }));
        std::future::pending::<()>().await;
    };
    stop.run_until_cancelled(search).await;
    Ok(())
}

/// Makes one attempt to find the cluster domain. Returns `None` outside a cluster, or if DNS does not confirm it in
/// time.
pub async fn find() -> Option<String> {
    let look_up = async |host: String| lookup_host(host).await.map(drop);
    find_in(Path::new("/etc/resolv.conf"), look_up).await
}

async fn find_in(resolv_conf: &Path, look_up: impl AsyncFnOnce(String) -> io::Result<()>) -> Option<String> {
    let resolv_conf = tokio::fs::read_to_string(resolv_conf).await.ok()?;
    let domain = cluster_domain(&resolv_conf)?.to_owned();
    match timeout(LOOKUP_TIMEOUT, look_up(format!("kubernetes.default.svc.{domain}:443"))).await {
        Ok(Ok(())) => Some(domain),
        Ok(Err(error)) => {
            tracing::debug!(%error, domain, "cluster domain does not resolve");
            None
        }
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::pending;

    use identity::SpiffeId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_search_continues_until_dns_confirms_the_domain() {
        let resolv_conf = tempfile::NamedTempFile::new().unwrap();
        let sentry = SpiffeId::parse("spiffe://td/ns/dapr/dapr-sentry").unwrap();
        let names = Arc::new(ArcSwap::from_pointee(ClusterNames { sentry, cluster_domain: "td".into() }));
        let tries = Cell::new(0);
        let look_up = async |host: String| {
            assert_eq!(host, "kubernetes.default.svc.k8s.example:443");
            tries.set(tries.get() + 1);
            match tries.get() {
                1 => pending().await,
                2 => Err(io::Error::other("unknown host")),
                _ => Ok(()),
            }
        };
        let searching = search(names.clone(), || find_in(resolv_conf.path(), &look_up), CancellationToken::new());
        let found = async {
            sleep(2 * RETRY_EVERY).await;
            assert_eq!((tries.get(), &*names.load().cluster_domain), (0, "td"), "there is no search list yet");
            std::fs::write(&resolv_conf, "search dapr.svc.k8s.example svc.k8s.example k8s.example").unwrap();
            while names.load().cluster_domain != "k8s.example" {
                sleep(RETRY_EVERY).await;
            }
        };
        tokio::select! {
            ended = searching => panic!("the search ended: {ended:?}"),
            found = timeout(10 * RETRY_EVERY, found) => found.expect("a domain that DNS confirms is used"),
        }
        assert_eq!(tries.get(), 3);
    }
}

//! Scrapes the sidecars for `stat` and the map.

use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::control_plane;
use crate::core::pod::Pod;
use crate::core::seen::Seen;
use crate::core::traffic::{Interval, Scrape, Traffic};

/// Pods that are asked at a time. A page may have tens of megabytes.
const CONCURRENT: usize = 16;

async fn scrape(cluster: &Cluster, pod: &Pod) -> (Seen<Scrape>, Instant) {
    let page = control_plane::metrics(&cluster.within_part(0.5), pod).await;
    let time = Instant::now();
    (page.map(|page| Scrape::read(&page)), time)
}

/// In the order of the pods.
pub async fn scrape_all(cluster: &Cluster, pods: &[&Pod]) -> Vec<(Seen<Scrape>, Instant)> {
    let scrapes: Vec<_> = pods.iter().map(|pod| scrape(cluster, pod)).collect();
    futures::stream::iter(scrapes).buffered(CONCURRENT).collect().await
}

/// `timeout`: for each of the two rounds.
pub async fn measure(cluster: &Cluster, pods: &[&Pod], interval: Duration, timeout: Duration) -> Traffic {
    let first = scrape_all(&cluster.within(timeout), pods).await;
    if first.iter().any(|(scrape, _)| scrape.is_ok()) {
        // A rate is the difference of two scrapes over this time.
        sleep(interval).await;
    }
    let second = scrape_all(&cluster.within(timeout), pods).await;
    let intervals = pods.iter().zip(first).zip(second).map(|((pod, (before, began)), (after, ended))| Interval {
        pod,
        seconds: (ended - began).as_secs_f64(),
        counted: before.and_then(|before| Ok(after?.since(&before))),
    });
    Traffic::new(&intervals.collect::<Vec<_>>())
}

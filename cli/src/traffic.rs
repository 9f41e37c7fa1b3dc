//! Scrapes the Prometheus metrics of sidecars, for the command `stat` and for judging the health of apps.

use std::collections::HashMap;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::control_plane;
use crate::core::facts::pod::Pod;
use crate::core::facts::seen::{Seen, Unseen};
use crate::core::health::Answers;
use crate::core::traffic::{Interval, Reading, Scrape, Traffic};

/// Max number of pods that are scraped concurrently. One response may have tens of megabytes.
const CONCURRENT: usize = 16;
/// The default pause between two scrapes for the health of apps.
const PAUSE: Duration = Duration::from_secs(2);
/// Max number of scrapes after the first one, for the health of apps.
const ROUNDS: usize = 5;

async fn scrape(cluster: &Cluster, pod: &Pod) -> (Seen<Scrape>, Instant) {
    let page = control_plane::metrics(&cluster.within_part_or(0.5, PAUSE), pod).await;
    let time = Instant::now();
    (page.map(|page| Scrape::read(&page)), time)
}

/// Scrapes all pods. Returns the results in the order of `pods`, each with the time at which it arrived.
pub async fn scrape_all(cluster: &Cluster, pods: &[&Pod]) -> Vec<(Seen<Scrape>, Instant)> {
    let scrapes: Vec<_> = pods.iter().map(|pod| scrape(cluster, pod)).collect();
    futures::stream::iter(scrapes).buffered(CONCURRENT).collect().await
}

/// Measures the traffic for `stat`, by scraping all pods twice, `interval` apart. `timeout` applies to each of the two
/// rounds.
pub async fn measure(cluster: &Cluster, pods: &[&Pod], interval: Duration, timeout: Duration) -> Traffic {
    let first = scrape_all(&cluster.within(timeout), pods).await;
    if first.iter().any(|(scrape, _)| scrape.is_ok()) {
        // Rates are computed from the difference between the two scrapes. The wait is skipped if no first scrape
        // succeeded.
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

/// Makes the first scrape of a sidecar for judging its app's health. `None` if the pod is not ready, or has its metrics
/// turned off. A failed scrape also gives `None` if the sidecar lacks the flag `--enable-metrics`.
pub async fn read(cluster: &Cluster, pod: &Pod) -> Option<Seen<Reading>> {
    pod.running().filter(|_| pod.is_ready)?.metrics_port?;
    match control_plane::metrics(cluster, pod).await {
        Err(Unseen::Failed(text)) => {
            let remedy = format!("{text}; see whether another container has the port of dapr.io/metrics-port");
            pod.has_switch("--enable-metrics").then_some(Err(Unseen::Failed(remedy)))
        }
        page => Some(page.map(|page| Reading::new(Scrape::read(&page)))),
    }
}

/// Scrapes `pods` again to see which of their requests fail now, and updates their readings in `answers`.
///
/// With `--interval`, it scrapes once after that time. Otherwise it scrapes up to `ROUNDS` times, with short pauses,
/// while a reading is in doubt: requests to some peer once succeeded and have only failed since the first scrape, but
/// too briefly and too rarely to rule out chance. The extra rounds renew the deadline, unless `--timeout` is given, so
/// that `check` comes to the same result as `apps`.
pub async fn watch(cluster: &Cluster, pods: &[&Pod], answers: &mut HashMap<String, Answers>) {
    let (began, timeout) = (Instant::now(), cluster.time_left().max(PAUSE));
    for _ in 0..if pods.is_empty() { 0 } else { ROUNDS } {
        // The counters are cumulative, so only the difference between two scrapes shows what fails now.
        sleep(cluster.interval.unwrap_or_else(|| PAUSE.min(cluster.time_left().mul_f32(0.6)))).await;
        let again = if cluster.interval.is_some() { &cluster.within(timeout) } else { cluster };
        for (pod, (scrape, time)) in pods.iter().zip(scrape_all(again, pods).await) {
            if let Some(Ok(reading)) = answers.get_mut(&pod.path()).and_then(|it| it.counters.as_mut()) {
                reading.again(scrape, (time - began).as_secs_f64());
            }
        }
        let is_in_doubt = answers.values().filter_map(Answers::reading).any(Reading::is_in_doubt);
        if is_in_doubt && cluster.time_left() < 2 * PAUSE {
            cluster.renew();
        }
        if !is_in_doubt || cluster.interval.is_some() || cluster.time_left() < PAUSE + PAUSE / 2 {
            return;
        }
    }
}

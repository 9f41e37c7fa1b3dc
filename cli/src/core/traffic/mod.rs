//! Computes the request rates, error ratios and latencies of apps from two scrapes of their sidecars' metrics. The
//! command `stat` shows them, and the health of apps uses the underlying counts.

mod api;
mod counts;
mod reading;
mod scrape;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::facts::pod::Pod;
use super::facts::seen::{Seen, Unseen};
pub use counts::{Counts, Flows, Kind, Peer};
pub use reading::Reading;
pub use scrape::Scrape;

/// The number of distinct URL paths in a sidecar's metrics from which `stat` warns. So many paths suggest that they
/// contain IDs, and that the metrics will keep growing.
const PATHS: usize = 200;

/// What one sidecar has counted between two scrapes that were `seconds` apart.
pub struct Interval<'a> {
    pub pod: &'a Pod,
    pub seconds: f64,
    pub counted: Seen<Scrape>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Traffic {
    pub apps: Vec<AppTraffic>,
    pub flows: Vec<Flow>,
    pub sidecars: Vec<Sidecar>,
    /// The sidecars whose metrics could not be read, by "namespace/pod", each with the reason.
    pub not_known: BTreeMap<String, Unseen>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AppTraffic {
    pub namespace: String,
    pub app_id: String,
    /// The traffic into the app: calls, messages, events of bindings, jobs, reminders and activities. The latency of
    /// calls is the one that the callers' sidecars have measured.
    pub inbound: Figures,
    pub outbound: Figures,
}

/// The traffic between one app and one peer, such as a Component, a topic or another app.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Flow {
    pub namespace: String,
    pub app_id: String,
    #[serde(flatten)]
    pub peer: Peer,
    #[serde(flatten)]
    pub figures: Figures,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    pub requests_per_second: f64,
    /// The fraction of requests that ended in an error, from 0 to 1. Refusals, such as the 404 of a called app, are not
    /// errors. `None` if there were no requests.
    pub error_ratio: Option<f64>,
    pub p50_ms: Option<f64>,
    pub p95_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sidecar {
    pub namespace: String,
    pub app_id: String,
    pub pod: String,
    /// The sidecar's resident memory. It includes the pages of the program's own code, which the kernel can reclaim.
    pub memory_bytes: Option<f64>,
    pub memory_limit: Option<String>,
    /// The targets whose circuit breakers are open.
    pub open_breakers: BTreeSet<String>,
    pub metrics_bytes: usize,
    /// The number of distinct URL paths in the sidecar's metrics.
    pub paths: usize,
}

impl Figures {
    /// Computes the figures from counts that are already divided by the interval, and so are rates per second.
    fn of(rates: &Counts) -> Self {
        let [p50_ms, p95_ms, p99_ms] = [0.5, 0.95, 0.99].map(|part| rates.quantile(part));
        let error_ratio = (rates.requests > 0.0).then(|| (rates.errors / rates.requests).min(1.0));
        Self { requests_per_second: rates.requests, error_ratio, p50_ms, p95_ms, p99_ms }
    }
}

impl Sidecar {
    fn new(pod: &Pod, scrape: &Scrape) -> Self {
        Self {
            namespace: pod.namespace.clone(),
            app_id: pod.app_id.clone().unwrap_or_default(),
            pod: pod.name.clone(),
            memory_bytes: scrape.memory,
            memory_limit: pod.container.as_ref().and_then(|daprd| daprd.memory_limit.clone()),
            open_breakers: scrape.open_breakers.clone(),
            metrics_bytes: scrape.bytes,
            paths: scrape.paths,
        }
    }

    fn grows_with_paths(&self) -> bool {
        self.paths >= PATHS
    }
}

impl Traffic {
    pub fn new(intervals: &[Interval<'_>]) -> Self {
        let mut traffic = Self::default();
        let mut apps = BTreeMap::<_, [Counts; 2]>::new();
        let mut flows = BTreeMap::<_, Counts>::new();
        for Interval { pod, seconds, counted } in intervals {
            let app = (pod.namespace.as_str(), pod.app_id.as_deref().unwrap_or_default());
            match counted {
                Err(reason) => drop(traffic.not_known.insert(pod.path(), reason.clone())),
                Ok(scrape) => {
                    traffic.sidecars.push(Sidecar::new(pod, scrape));
                    let sums = apps.entry(app).or_default();
                    for (peer, counts) in scrape.flows().iter().filter(|(_, counts)| counts.requests > 0.0) {
                        flows.entry((app, peer.clone())).or_default().add(counts, seconds.recip());
                        sums[usize::from(!peer.kind.is_inbound())].add(counts, seconds.recip());
                    }
                }
            }
        }
        for (((namespace, _), callee), rates) in flows.iter().filter(|((_, peer), _)| peer.kind == Kind::Call) {
            if let Some([inbound, _]) = apps.get_mut(&(*namespace, callee.name.as_str())) {
                inbound.add_latencies(rates, 1.0);
            }
        }
        traffic.apps.extend(apps.iter().map(|((namespace, app_id), [inbound, outbound])| AppTraffic {
            namespace: (*namespace).into(),
            app_id: (*app_id).into(),
            inbound: Figures::of(inbound),
            outbound: Figures::of(outbound),
        }));
        traffic.flows.extend(flows.iter().map(|(((namespace, app_id), peer), rates)| Flow {
            namespace: (*namespace).into(),
            app_id: (*app_id).into(),
            peer: peer.clone(),
            figures: Figures::of(rates),
        }));
        traffic
    }
}

//! The counters in a sidecar's page of metrics.

use std::collections::{BTreeMap, BTreeSet};

use literals::prometheus::label;
use serde::Serialize;

use crate::core::metrics::Metrics;

/// The codes of gRPC that blame the server. A status below 100 is one of gRPC.
const GRPC_ERRORS: [u16; 6] = [2, 4, 12, 13, 14, 15];
/// The metrics of components, after `dapr_component_`.
const COMPONENTS: [(&str, Kind); 9] = [
    ("pubsub_ingress", Kind::Consume),
    ("input_binding", Kind::InputBinding),
    ("pubsub_egress", Kind::Publish),
    ("pubsub_egress_bulk", Kind::Publish),
    ("output_binding", Kind::OutputBinding),
    ("state", Kind::State),
    ("secret", Kind::Secret),
    ("configuration", Kind::Configuration),
    ("conversation", Kind::Conversation),
];

/// The first three lead into the app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// Answers to another app.
    Serve,
    Consume,
    InputBinding,
    Call,
    Publish,
    OutputBinding,
    State,
    Secret,
    Configuration,
    Conversation,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Peer {
    pub kind: Kind,
    /// The other app, or the Component.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub requests: f64,
    pub errors: f64,
    /// The requests up to each bound in milliseconds. The bits of positive numbers have the order of the numbers.
    buckets: BTreeMap<u64, f64>,
}

#[derive(Clone, Debug, Default)]
pub struct Scrape {
    pub peers: BTreeMap<Peer, Counts>,
    pub open_breakers: BTreeSet<String>,
    pub memory: Option<f64>,
    /// The size of the page.
    pub bytes: usize,
    /// The different values of the label `path`.
    pub paths: usize,
    started: Option<f64>,
}

impl Kind {
    pub fn is_inbound(self) -> bool {
        self <= Self::InputBinding
    }
}

impl Counts {
    /// `sign`: 1 to add, and -1 to subtract.
    pub fn add(&mut self, other: &Self, sign: f64) {
        self.requests += sign * other.requests;
        self.errors += sign * other.errors;
        self.add_latencies(other, sign);
    }

    pub fn add_latencies(&mut self, other: &Self, sign: f64) {
        // Sidecars may have different bounds. Up to a bound that one lacks, it has at least those of the one below.
        let up_to = |of: &Self, bound| of.buckets.range(..=bound).next_back().map_or(0.0, |(_, count)| *count);
        let bounds = self.buckets.keys().chain(other.buckets.keys());
        self.buckets = bounds.map(|bound| (*bound, up_to(self, *bound) + sign * up_to(other, *bound))).collect();
    }

    /// In milliseconds, and estimated within its bucket as Prometheus does.
    pub fn quantile(&self, part: f64) -> Option<f64> {
        let rank = part * self.buckets.values().next_back().filter(|all| **all > 0.0)?;
        let (mut lower, mut below) = (0.0, 0.0);
        for (bound, count) in self.buckets.iter().map(|(bound, count)| (f64::from_bits(*bound), *count)) {
            if count >= rank {
                return Some(if bound.is_finite() {
                    lower + (bound - lower) * (rank - below) / (count - below)
                } else {
                    lower
                });
            }
            (lower, below) = (bound, count);
        }
        None
    }

    fn count(&mut self, requests: f64, are_errors: bool) {
        self.requests += requests;
        self.errors += if are_errors { requests } else { 0.0 };
    }

    fn time(&mut self, labels: &str, count: f64) {
        if let Some(bound) = label(labels, "le").and_then(|bound| bound.parse::<f64>().ok()) {
            *self.buckets.entry(bound.to_bits()).or_default() += count;
        }
    }
}

fn is_server_error(labels: &str) -> bool {
    let status = label(labels, "status").and_then(|status| status.parse().ok());
    status.is_some_and(|status| status >= 500 || GRPC_ERRORS.contains(&status))
}

impl Scrape {
    pub fn read(page: &Metrics) -> Self {
        let paths =
            page.series("dapr_http_server_request_count").chain(page.series("dapr_http_client_completed_count"));
        let open = page.series("dapr_resiliency_cb_state");
        let open = open.filter(|(labels, value)| *value > 0.0 && label(labels, "status") == Some("open"));
        let mut scrape = Self {
            peers: BTreeMap::new(),
            open_breakers: open
                .filter_map(|(labels, _)| Some(label(labels, "target")?.replacen('_', " ", 1)))
                .collect(),
            memory: page.sum("process_resident_memory_bytes"),
            bytes: page.0.len(),
            paths: paths.filter_map(|(labels, _)| label(labels, "path")).collect::<BTreeSet<_>>().len(),
            started: page.sum("process_start_time_seconds"),
        };
        scrape.read_calls(page);
        for (name, kind) in COMPONENTS {
            scrape.read_component(page, name, kind);
        }
        scrape
    }

    fn of(&mut self, kind: Kind, labels: &str, key: &str) -> &mut Counts {
        let (name, topic) = (label(labels, key).unwrap_or_default().into(), label(labels, "topic").map(Into::into));
        self.peers.entry(Peer { kind, name, topic }).or_default()
    }

    /// A call without an answer has no status, so each counts as an error until it has a good answer. On answers,
    /// `src_app_id` is the callee.
    fn read_calls(&mut self, page: &Metrics) {
        let is_stream = |labels| label(labels, "type") == Some("streaming");
        for (labels, count) in page.series("dapr_runtime_service_invocation_req_sent_total") {
            self.of(Kind::Call, labels, "dst_app_id").count(count, !is_stream(labels));
        }
        for (labels, count) in page.series("dapr_runtime_service_invocation_res_recv_total") {
            self.of(Kind::Call, labels, "src_app_id").errors += match (is_stream(labels), is_server_error(labels)) {
                (false, false) => -count,
                (true, true) => count,
                _ => 0.0,
            };
        }
        for (labels, count) in page.series("dapr_runtime_service_invocation_res_recv_latency_ms_bucket") {
            self.of(Kind::Call, labels, "src_app_id").time(labels, count);
        }
        for (labels, count) in page.series("dapr_runtime_service_invocation_res_sent_total") {
            self.of(Kind::Serve, labels, "dst_app_id").count(count, is_server_error(labels));
        }
    }

    fn read_component(&mut self, page: &Metrics, name: &str, kind: Kind) {
        let [counted, timed, buckets] =
            ["count", "latencies_count", "latencies_bucket"].map(|end| format!("dapr_component_{name}_{end}"));
        let timed: BTreeMap<_, _> = page.series(&timed).collect();
        for (labels, count) in page.series(&counted) {
            let status = label(labels, "status");
            // daprd counts a delivery that is to be retried a second time, without a latency.
            let count = timed.get(labels).copied().filter(|_| status == Some("retry")).unwrap_or(count);
            let has_failed =
                label(labels, "success") == Some("false") || status.is_some_and(|status| status != "success");
            self.of(kind, labels, "component").count(count, has_failed);
        }
        for (labels, count) in page.series(&buckets) {
            self.of(kind, labels, "component").time(labels, count);
        }
    }

    /// What has happened since `before`. A sidecar that has started again counts from zero.
    pub fn since(mut self, before: &Self) -> Self {
        let has_fallen = |(peer, old): (_, &Counts)| self.peers.get(peer).is_none_or(|new| new.requests < old.requests);
        let has_restarted = self.started.zip(before.started).is_some_and(|(new, old)| new - old > 1.0);
        if !has_restarted && !before.peers.iter().any(has_fallen) {
            for (peer, old) in &before.peers {
                self.peers.entry(peer.clone()).or_default().add(old, -1.0);
            }
        }
        // Calls that were under way at the first scrape have been answered since.
        self.peers.values_mut().for_each(|counts| counts.errors = counts.errors.max(0.0).min(counts.requests));
        self
    }
}

//! Parses one scrape of a sidecar's Prometheus metrics into request counts by peer, such as a Component or another app,
//! and subtracts an earlier scrape to get the counts of an interval.

use std::collections::{BTreeMap, BTreeSet};

use literals::prometheus::label;

use super::api;
use super::counts::{Counts, Flows, Kind, Outcome, Peer};
use crate::core::facts::metrics::Metrics;

/// The gRPC status codes that indicate a server error. daprd records gRPC and HTTP statuses in the same label, where a
/// number below 100 is a gRPC code.
const GRPC_ERRORS: [u16; 6] = [2, 4, 12, 13, 14, 15];
/// The names of the Component metrics without their prefix `dapr_component_`, each with the kind of request that it
/// counts.
const COMPONENTS: [(&str, Kind); 10] = [
    ("pubsub_ingress", Kind::Consume),
    ("input_binding", Kind::InputBinding),
    ("pubsub_egress", Kind::Publish),
    ("pubsub_egress_bulk", Kind::Publish),
    ("output_binding", Kind::OutputBinding),
    ("state", Kind::State),
    ("secret", Kind::Secret),
    ("configuration", Kind::Configuration),
    ("conversation", Kind::Conversation),
    ("crypto", Kind::Crypto),
];
/// Further metrics that count work delivered to the app. Each has its kind, and the label that holds the peer's name,
/// or an empty string if there is none. For example, a bulk subscription does not record its Component.
const WORK: [(&str, Kind, &str); 6] = [
    ("dapr_component_pubsub_ingress_bulk_event_count", Kind::Consume, ""),
    ("dapr_component_job_success_count", Kind::Job, ""),
    ("dapr_runtime_actor_reminders_fired_total", Kind::Reminder, "actor_type"),
    ("dapr_runtime_actor_timers_fired_total", Kind::Reminder, "actor_type"),
    ("dapr_runtime_workflow_activity_execution_count", Kind::Activity, "activity_name"),
    ("dapr_runtime_workflow_execution_count", Kind::Execution, "workflow_name"),
];

#[derive(Clone, Debug, Default)]
pub struct Scrape {
    /// The counts from the metrics for Components, calls between apps, and work delivered to the app.
    peers: Flows,
    /// The counts from the metrics of the sidecar's HTTP and gRPC API. They overlap with `peers`.
    api: Flows,
    pub open_breakers: BTreeSet<String>,
    pub memory: Option<f64>,
    /// The size of the metrics response in bytes.
    pub bytes: usize,
    /// The number of distinct values of the label `path`.
    pub paths: usize,
    /// The start time of the process in Unix seconds, which reveals a restart between two scrapes.
    started: Option<f64>,
}

/// Classifies an app's answer to a call by the label `status`. A status that neither HTTP nor gRPC defines is an error,
/// including the value `invalid` that newer sidecars record for it.
fn answer(labels: &str) -> Outcome {
    // The metric rules of a Configuration may have replaced the status with its class, such as 2xx.
    match label(labels, "status").and_then(|status| status.replace(['x', 'X'], "0").parse().ok()) {
        Some(0 | 100..400) => Outcome::Success,
        Some(status @ (1..=16 | 400..500)) if !GRPC_ERRORS.contains(&status) => Outcome::Refusal,
        _ => Outcome::Error,
    }
}

/// Classifies an operation of a Component, or work of the app, by its labels. Some failures are ambiguous: a dropped
/// message may just have expired, a failed transaction may be just an ETag conflict, and a binding may just lack the
/// object that it is asked for.
fn outcome(kind: Kind, labels: &str) -> Outcome {
    let status = ["success", "status", "process_status"].iter().find_map(|name| label(labels, name));
    match (status, label(labels, "operation")) {
        // The app has answered DROP, or no route of the subscription matches the message.
        (Some("success"), _) if label(labels, "process_status") == Some("drop") => Outcome::Refusal,
        (None | Some("true" | "success" | "terminated"), _) => Outcome::Success,
        (Some("drop"), _) | (_, Some("transaction")) => Outcome::Ambiguous,
        (_, Some("get" | "delete")) if kind == Kind::OutputBinding => Outcome::Ambiguous,
        _ => kind.failure(),
    }
}

impl Scrape {
    pub fn read(page: &Metrics) -> Self {
        let paths =
            page.series("dapr_http_server_request_count").chain(page.series("dapr_http_client_completed_count"));
        let open = page.series("dapr_resiliency_cb_state");
        let open = open.filter(|(labels, value)| *value > 0.0 && label(labels, "status") == Some("open"));
        let mut scrape = Self {
            peers: Flows::new(),
            api: api::read(page),
            open_breakers: open
                .filter_map(|(labels, _)| Some(label(labels, "target")?.replacen('_', " ", 1)))
                .collect(),
            memory: page.sum("process_resident_memory_bytes"),
            bytes: page.0.len(),
            paths: paths.filter_map(|(labels, _)| label(labels, "path")).collect::<BTreeSet<_>>().len(),
            started: page.sum("process_start_time_seconds"),
        };
        scrape.read_calls(page);
        // The metrics of every building block that has Components have such a name, and the label `success`.
        let counters = page.0.lines().filter_map(|line| line.strip_prefix("dapr_component_")?.split_once("_count{"));
        let others = counters.filter(|(_, rest)| rest.contains("success=")).map(|(name, _)| (name, Kind::Other));
        let others =
            others.filter(|(name, _)| !name.starts_with("job") && COMPONENTS.iter().all(|it| !name.starts_with(it.0)));
        for (name, kind) in
            others.filter(|(name, _)| !name.ends_with("_latencies")).chain(COMPONENTS).collect::<BTreeSet<_>>()
        {
            scrape.read_component(page, name, kind);
        }
        for (name, kind, key) in WORK {
            for (labels, count) in page.series(name) {
                scrape.of(kind, labels, key).count(count, outcome(kind, labels), None);
            }
        }
        for (labels, count) in page.series("dapr_component_job_failure_count") {
            scrape.of(Kind::Job, labels, "").count(count, Kind::Job.failure(), None);
        }
        scrape
    }

    /// The counts for the peer of one series. `key` is the label that holds the peer's name.
    fn of(&mut self, kind: Kind, labels: &str, key: &str) -> &mut Counts {
        self.peers.entry(Peer::new(kind, label(labels, key).unwrap_or_default(), label(labels, "topic"))).or_default()
    }

    /// Reads the metrics of service invocation. In the metrics for received responses, `src_app_id` is the called app.
    fn read_calls(&mut self, page: &Metrics) {
        for (labels, count) in page.series("dapr_runtime_service_invocation_req_sent_total") {
            self.of(Kind::Call, labels, "dst_app_id").requests += count;
        }
        for (labels, count) in page.series("dapr_runtime_service_invocation_res_recv_total") {
            self.of(Kind::Call, labels, "src_app_id").answer(count, answer(labels), label(labels, "status"));
        }
        for (labels, count) in page.series("dapr_runtime_service_invocation_res_recv_latency_ms_bucket") {
            self.of(Kind::Call, labels, "src_app_id").time(labels, count);
        }
        for (labels, count) in page.series("dapr_runtime_service_invocation_res_sent_total") {
            self.of(Kind::Serve, labels, "dst_app_id").count(count, answer(labels), label(labels, "status"));
        }
    }

    fn read_component(&mut self, page: &Metrics, name: &str, kind: Kind) {
        let [counted, timed, buckets] =
            ["count", "latencies_count", "latencies_bucket"].map(|end| format!("dapr_component_{name}_{end}"));
        let timed: BTreeMap<_, _> = page.series(&timed).collect();
        for (labels, count) in page.series(&counted) {
            let status = label(labels, "status");
            // daprd counts a delivery with the status `retry` twice, but records its latency once, so use the
            // histogram's count.
            let count = timed.get(labels).copied().filter(|_| status == Some("retry")).unwrap_or(count);
            let (counts, outcome) = (self.of(kind, labels, "component"), outcome(kind, labels));
            counts.count(count, outcome, None);
            if kind == Kind::State && matches!(label(labels, "operation"), Some("get" | "bulk_get" | "query")) {
                counts.were_reads(count, outcome);
            }
        }
        for (labels, count) in page.series(&buckets) {
            self.of(kind, labels, "component").time(labels, count);
        }
    }

    /// Subtracts the earlier scrape `before`, which leaves the counts of the interval. If the sidecar has restarted
    /// meanwhile, its counters began again at zero, so nothing is subtracted.
    pub fn since(mut self, before: &Self) -> Self {
        let has_fallen = |(peer, old): (_, &Counts)| self.peers.get(peer).is_none_or(|new| new.requests < old.requests);
        let has_restarted = self.started.zip(before.started).is_some_and(|(new, old)| new - old > 1.0);
        if !has_restarted && !before.peers.iter().any(has_fallen) {
            for (new, old) in [(&mut self.peers, &before.peers), (&mut self.api, &before.api)] {
                new.iter_mut()
                    .filter_map(|(peer, new)| Some((new, old.get(peer)?)))
                    .for_each(|(new, old)| new.add(old, -1.0));
            }
        }
        self
    }

    /// The counts of each peer that has had requests, with the API's metrics merged in.
    pub fn flows(&self) -> Flows {
        api::join(self.peers.clone(), &self.api)
    }
}

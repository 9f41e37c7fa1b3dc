//! The counters in a sidecar's page of metrics.

use std::collections::{BTreeMap, BTreeSet};

use literals::prometheus::label;

use super::api;
use super::counts::{Counts, Flows, Kind, Outcome, Peer};
use crate::core::facts::metrics::Metrics;

/// The codes of gRPC that blame the server. A status below 100 is one of gRPC.
const GRPC_ERRORS: [u16; 6] = [2, 4, 12, 13, 14, 15];
/// The metrics of components, after `dapr_component_`.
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
/// Other work of the app, with the label that names it. A bulk subscription records no Component.
const WORK: [(&str, Kind, &str); 5] = [
    ("dapr_component_pubsub_ingress_bulk_event_count", Kind::Consume, ""),
    ("dapr_component_job_success_count", Kind::Job, ""),
    ("dapr_runtime_actor_reminders_fired_total", Kind::Reminder, "actor_type"),
    ("dapr_runtime_actor_timers_fired_total", Kind::Reminder, "actor_type"),
    ("dapr_runtime_workflow_activity_execution_count", Kind::Activity, "activity_name"),
];

#[derive(Clone, Debug, Default)]
pub struct Scrape {
    /// As Components and callees count them.
    peers: Flows,
    /// As the sidecar's API counts them.
    api: Flows,
    pub open_breakers: BTreeSet<String>,
    pub memory: Option<f64>,
    /// The size of the page.
    pub bytes: usize,
    /// The different values of the label `path`.
    pub paths: usize,
    started: Option<f64>,
}

/// How an app has answered a call. A status that neither HTTP nor gRPC defines is an error, also as the label `invalid`.
fn answer(labels: &str) -> Outcome {
    // The metric rules of a Configuration may have turned the status into its class, such as 2xx.
    match label(labels, "status").and_then(|status| status.replace(['x', 'X'], "0").parse().ok()) {
        Some(0 | 100..400) => Outcome::Success,
        Some(status @ (1..=16 | 400..500)) if !GRPC_ERRORS.contains(&status) => Outcome::Refusal,
        _ => Outcome::Error,
    }
}

/// Expired messages are dropped too, and the conflict of an ETag is an error in a transaction.
fn outcome(kind: Kind, labels: &str) -> Outcome {
    match ["success", "status", "process_status"].iter().find_map(|name| label(labels, name)) {
        None | Some("true" | "success") => Outcome::Success,
        Some("drop") => Outcome::Ambiguous,
        _ if label(labels, "operation") == Some("transaction") => Outcome::Ambiguous,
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
        for (name, kind) in COMPONENTS {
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

    fn of(&mut self, kind: Kind, labels: &str, key: &str) -> &mut Counts {
        let (name, topic) = (label(labels, key).unwrap_or_default().into(), label(labels, "topic").map(Into::into));
        self.peers.entry(Peer { kind, name, topic }).or_default()
    }

    /// On answers, `src_app_id` is the callee.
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
            // daprd counts a delivery that is to be retried a second time, without a latency.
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

    /// What has happened since `before`. A sidecar that has started again counts from zero.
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

    /// The peers that have had requests.
    pub fn flows(&self) -> Flows {
        api::join(self.peers.clone(), &self.api)
    }
}

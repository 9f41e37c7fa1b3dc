//! The operator's Prometheus metrics. A test guards their names and labels against changes.

pub(crate) mod informers;
pub mod root_evictions;

use std::sync::Arc;
use std::time::Duration;

use grpc_server::UnknownMessages;
use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use runtime::metrics::{AppIds, Origin};
use tokio::time::Instant;

use self::informers::Informers;
use self::root_evictions::EvictionMetrics;
use crate::core::api_kind::ApiKind;
use crate::core::distribution::secret_fetches::FetchOutcome;
use crate::stranded_sidecars::StrandedPods;
use crate::uninjected_pods::UninjectedPods;
use crate::webhook::metrics::WebhookMetrics;

/// The label of the counters of created, updated and deleted Services, as in upstream.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AppLabel {
    app_id: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Debug, Clone)]
pub struct Metrics {
    /// Limits how many app ids get a series of their own.
    app_ids: Arc<Mutex<AppIds>>,
    service_created: Family<AppLabel, Counter>,
    service_updated: Family<AppLabel, Counter>,
    service_deleted: Family<AppLabel, Counter>,
    /// Changes of objects that the operator cannot parse.
    objects_refused: Family<KindLabel, Counter>,
    secrets_unresolved: Family<KindLabel, Counter>,
    reports_dropped: Counter,
    /// Connections that were closed because their sidecar had stopped reading.
    connections_overdue: Counter,
    /// Events that were merged with a queued one of the same object, because a sidecar read too slowly.
    events_merged: Family<KindLabel, Counter>,
    secret_fetches: Family<OutcomeLabel, Counter>,
    secrets_missing: Gauge,
    informers: Informers,
    /// Calls of sidecars that are in flight, for example blocked until resources or Secrets are loaded.
    held_calls: Family<KindLabel, Gauge>,
    event_delivery: Family<KindLabel, Histogram, fn() -> Histogram>,
    list: Family<KindLabel, Histogram, fn() -> Histogram>,
    pub webhook: WebhookMetrics,
    pub uninjected_pods: UninjectedPods,
    pub stranded_pods: StrandedPods,
    pub root_evictions: EvictionMetrics,
    /// Calls of methods that this release does not know.
    pub unknown: UnknownMessages,
}

/// A histogram of durations in seconds. Its buckets range from a list served from memory (0.5 ms) to a stalled sidecar
/// (30 s).
fn seconds() -> Histogram {
    Histogram::new([0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0])
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            app_ids: Arc::default(),
            service_created: Family::default(),
            service_updated: Family::default(),
            service_deleted: Family::default(),
            objects_refused: Family::default(),
            secrets_unresolved: Family::default(),
            reports_dropped: Counter::default(),
            connections_overdue: Counter::default(),
            events_merged: Family::default(),
            secret_fetches: Family::default(),
            secrets_missing: Gauge::default(),
            informers: Informers::default(),
            held_calls: Family::default(),
            event_delivery: Family::new_with_constructor(seconds),
            list: Family::new_with_constructor(seconds),
            webhook: WebhookMetrics::default(),
            uninjected_pods: UninjectedPods::default(),
            stranded_pods: StrandedPods::default(),
            root_evictions: EvictionMetrics::default(),
            unknown: UnknownMessages::default(),
        }
    }
}

impl Metrics {
    /// Creates the metrics, and registers them. Counters get the suffix `_total` when they are exposed.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let apps = [
            ("created", "created", &metrics.service_created),
            ("deleted", "deleted", &metrics.service_deleted),
            ("updated", "updated", &metrics.service_updated),
        ];
        for (name, verb, family) in apps {
            registry.register(
                format!("dapr_operator_service_{name}"),
                format!("The total number of dapr services {verb}"),
                family.clone(),
            );
        }
        let kinds = [
            ("objects_refused", "Changes of objects that cannot be read", &metrics.objects_refused),
            ("secrets_unresolved", "Changes that left a reference to a Secret unresolved", &metrics.secrets_unresolved),
            ("events_merged", "Events merged because a sidecar was slow", &metrics.events_merged),
        ];
        for (name, help, family) in kinds {
            registry.register(format!("dapr_operator_{name}"), help, family.clone());
        }
        let dropped = "Reports about objects that were dropped because too many were queued";
        registry.register("dapr_operator_reports_dropped", dropped, metrics.reports_dropped.clone());
        let overdue = "Connections closed because their sidecar did not read, and old versions filled the memory";
        registry.register("dapr_operator_connections_overdue", overdue, metrics.connections_overdue.clone());
        let held = "Lists of sidecars that are in progress";
        registry.register("dapr_operator_held_calls", held, metrics.held_calls.clone());
        let delivery = "Seconds from a change on the watch to the event on a stream";
        registry.register("dapr_operator_event_delivery_seconds", delivery, metrics.event_delivery.clone());
        registry.register("dapr_operator_list_seconds", "Seconds that lists took", metrics.list.clone());
        metrics.webhook.register(registry);
        metrics.unknown.register(registry.sub_registry_with_prefix("dapr_operator"));
        registry.register(
            "dapr_operator_secret_fetches",
            "Requests for Secrets that ended",
            metrics.secret_fetches.clone(),
        );
        registry.register(
            "dapr_operator_secrets_missing",
            "Referenced Secrets that do not exist, may not be read or could not be read in time",
            metrics.secrets_missing.clone(),
        );
        metrics.root_evictions.register(registry);
        registry.register_collector(Box::new(metrics.stranded_pods.clone()));
        registry.register_collector(Box::new(metrics.informers.clone()));
        registry.register_collector(Box::new(metrics.uninjected_pods.clone()));
        metrics
    }

    pub fn service_created(&self, namespace: &str, app_id: &str) {
        self.count(&self.service_created, namespace, app_id);
    }

    pub fn service_updated(&self, namespace: &str, app_id: &str) {
        self.count(&self.service_updated, namespace, app_id);
    }

    pub fn service_deleted(&self, namespace: &str, app_id: &str) {
        self.count(&self.service_deleted, namespace, app_id);
    }

    fn count(&self, services: &Family<AppLabel, Counter>, namespace: &str, app_id: &str) {
        let mut app_ids = self.app_ids.lock();
        let forget = |replaced: &str| {
            for services in [&self.service_created, &self.service_updated, &self.service_deleted] {
                services.remove(&AppLabel { app_id: replaced.to_owned() });
            }
        };
        let app_id = app_ids.label(app_id, Origin { address: None, namespace }, forget);
        services.get_or_create(&AppLabel { app_id }).inc();
    }

    pub fn object_refused(&self, kind: ApiKind) {
        self.objects_refused.get_or_create(&label(kind)).inc();
    }

    pub fn secret_unresolved(&self, kind: ApiKind) {
        self.secrets_unresolved.get_or_create(&label(kind)).inc();
    }

    pub fn report_dropped(&self) {
        self.reports_dropped.inc();
    }

    pub fn connection_overdue(&self) {
        self.connections_overdue.inc();
    }

    pub fn event_merged(&self, kind: ApiKind) {
        self.events_merged.get_or_create(&label(kind)).inc();
    }

    /// Records the latency of an event that was handed to a stream. `after` is the time since the API server reported
    /// the change.
    pub fn event_sent(&self, kind: ApiKind, after: Duration) {
        self.event_delivery.get_or_create(&label(kind)).observe(after.as_secs_f64());
    }

    /// Counts a call that reads `kind` as in flight until the returned guard is dropped, which also records the call's
    /// duration.
    pub fn hold(&self, kind: ApiKind) -> HeldCall {
        let gauge = self.held_calls.get_or_create_owned(&label(kind));
        gauge.inc();
        HeldCall { gauge, list: self.list.get_or_create_owned(&label(kind)), since: Instant::now() }
    }

    pub fn secret_fetched(&self, ending: FetchOutcome) {
        let outcome = match ending {
            FetchOutcome::Found => "found",
            FetchOutcome::Missing => "missing",
            FetchOutcome::Refused => "refused",
            FetchOutcome::Failed => "failed",
        };
        self.secret_fetches.get_or_create(&OutcomeLabel { outcome }).inc();
    }

    pub fn set_secrets_missing(&self, count: usize) {
        self.secrets_missing.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub fn informers(&self) -> &Informers {
        &self.informers
    }
}

#[derive(Debug)]
pub struct HeldCall {
    gauge: Gauge,
    list: Histogram,
    since: Instant,
}

impl Drop for HeldCall {
    fn drop(&mut self) {
        self.gauge.dec();
        self.list.observe(self.since.elapsed().as_secs_f64());
    }
}

fn label(kind: ApiKind) -> KindLabel {
    KindLabel { kind: kind.name() }
}

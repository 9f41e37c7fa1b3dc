//! Metrics of the operator's webhook server, of the conversion of Subscriptions, and of the conversion webhook's entry
//! in the Subscription CRD.

use std::sync::atomic::AtomicI64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use webhook_server::Counters;

use crate::core::conversion::Problem;
use crate::core::conversion::crd_claim::{STATES, State};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProblemLabel {
    problem: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

#[derive(Debug, Clone, Default)]
pub struct WebhookMetrics {
    pub server: Counters,
    pub refused: Counter,
    pub crd_writes: Counter,
    partial: Family<ProblemLabel, Counter>,
    crd: Family<StateLabel, Gauge<i64, AtomicI64>>,
}

impl WebhookMetrics {
    pub fn register(&self, registry: &mut Registry) {
        self.server.register(registry, "dapr_operator_webhook");
        registry.register(
            "dapr_operator_conversions_refused",
            "Conversion reviews that were refused",
            self.refused.clone(),
        );
        registry.register(
            "dapr_operator_conversion_troubles",
            "Subscriptions that were converted only in part",
            self.partial.clone(),
        );
        registry.register("dapr_operator_crd_writes", "Writes of the Subscription CRD", self.crd_writes.clone());
        registry.register(
            "dapr_operator_crd_state",
            "1 for the current state of the conversion webhook in the Subscription CRD, 0 for all others",
            self.crd.clone(),
        );
    }

    pub fn converted_in_part(&self, problem: Problem) {
        let problem = match problem {
            Problem::Malformed => "annotation_malformed",
            Problem::NotCarried => "form_not_carried",
            Problem::NoSpec => "no_spec",
        };
        self.partial.get_or_create(&ProblemLabel { problem }).inc();
    }

    pub fn set_crd_state(&self, now: State) {
        for state in STATES {
            self.crd.get_or_create(&StateLabel { state: state.label() }).set(i64::from(state == now));
        }
    }
}

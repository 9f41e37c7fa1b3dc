//! Counts and logs messages from newer sidecars that this release does not understand.

use std::sync::Arc;
use std::time::Duration;

use client_limits::log_limiter::{LogLimiter, cut};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

/// A counter of ignored messages, with a rate-limited warning. Clones share both.
#[derive(Debug, Clone)]
pub struct UnknownMessages {
    count: Counter,
    log_limiter: Arc<LogLimiter<[Box<str>; 3]>>,
}

impl Default for UnknownMessages {
    fn default() -> Self {
        Self { count: Counter::default(), log_limiter: Arc::new(LogLimiter::new(1, Duration::from_hours(1))) }
    }
}

impl UnknownMessages {
    /// Adds the count to the metrics of a service.
    pub fn register(&self, registry: &mut Registry) {
        let help = "Messages of sidecars, or parts of them, that this release does not know and has ignored";
        registry.register("unknown_messages", help, self.count.clone());
    }

    /// Counts an ignored message or field, which `what` describes. Warns at most once an hour for each app and `what`.
    pub fn ignore(&self, what: &str, namespace: &str, app_id: &str) {
        self.count.inc();
        let (namespace, app_id) = (cut(namespace), cut(app_id));
        if let Some(left_out) = self.log_limiter.next([what, namespace, app_id].map(Box::from)) {
            tracing::warn!(
                what,
                namespace,
                app_id,
                left_out,
                "ignored an unknown field or message from a newer sidecar; upgrade the control plane if the app needs \
                 that feature"
            );
        }
    }
}

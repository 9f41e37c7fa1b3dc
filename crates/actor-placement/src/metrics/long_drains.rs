//! Metrics of *long drains*, by app: a host has missed the timeout for acknowledging a new table, because it is still
//! finishing actor calls, and keeps its actors meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::values::{escape, gauge};

/// Maximum number of apps of a namespace that get series of their own. Without mTLS, clients can make up app ids.
const MAX_APPS: usize = 100;
/// The label `app_id` of all further apps.
const OTHER: &str = "_other";

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfApp {
    host_namespace: String,
    app_id: String,
}

#[derive(Clone, Debug, Default)]
pub struct LongDrains {
    begun: Family<OfApp, Counter>,
    running: Family<OfApp, Gauge>,
}

impl LongDrains {
    pub(super) fn register(&self, registry: &mut Registry) {
        let begun = "Times that a host did not acknowledge a table in time, and kept its actors while it drained";
        registry.register("long_drains", begun, self.begun.clone());
        registry.register("draining_hosts", "Hosts for whose long drain placement waits now", self.running.clone());
    }

    pub fn of_namespace(&self, namespace: &str) -> NamespaceDrains {
        NamespaceDrains { all: self.clone(), namespace: escape(namespace), apps: BTreeMap::new() }
    }
}

/// The series of one namespace. Those of an app exist from its first long drain until this value is dropped.
#[derive(Debug)]
pub struct NamespaceDrains {
    all: LongDrains,
    namespace: String,
    apps: BTreeMap<Arc<str>, OfApp>,
}

impl NamespaceDrains {
    /// Counts a long drain that has begun.
    pub fn count(&mut self, app_id: &str) {
        let app_id = if self.apps.len() < MAX_APPS || self.apps.contains_key(app_id) { app_id } else { OTHER };
        let labels = || OfApp { host_namespace: self.namespace.clone(), app_id: escape(app_id) };
        self.all.begun.get_or_create(self.apps.entry(app_id.into()).or_insert_with(labels)).inc();
    }

    /// Updates the gauges. `draining` has the app id of each host that is draining now.
    pub fn show<'a>(&self, draining: impl Iterator<Item = &'a Arc<str>>) {
        let mut hosts = BTreeMap::<&str, usize>::new();
        for app_id in draining {
            *hosts.entry(if self.apps.contains_key(app_id) { app_id } else { OTHER }).or_default() += 1;
        }
        for (app_id, labels) in &self.apps {
            self.all.running.get_or_create(labels).set(gauge(hosts.get(&**app_id).copied().unwrap_or_default()));
        }
    }
}

impl Drop for NamespaceDrains {
    fn drop(&mut self) {
        for labels in self.apps.values() {
            self.all.begun.remove(labels);
            self.all.running.remove(labels);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apps_beyond_the_maximum_share_series_and_all_end_with_their_namespace() {
        let (metrics, mut registry) = (LongDrains::default(), Registry::default());
        metrics.register(&mut registry);
        let series = || {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect::<Vec<_>>()
        };
        let mut shop = metrics.of_namespace("shop");
        let apps: Vec<Arc<str>> = (0..MAX_APPS + 5).map(|number| format!("app-{number}").into()).collect();
        for app in &apps {
            shop.count(app);
        }
        shop.show(apps.iter().skip(1));
        let shown = series();
        assert_eq!(shown.len(), 2 * (MAX_APPS + 1));
        for line in [
            r#"long_drains_total{host_namespace="shop",app_id="app-0"} 1"#,
            r#"draining_hosts{host_namespace="shop",app_id="app-0"} 0"#,
            r#"draining_hosts{host_namespace="shop",app_id="app-1"} 1"#,
            r#"draining_hosts{host_namespace="shop",app_id="_other"} 5"#,
        ] {
            assert!(shown.iter().any(|shown| shown == line), "{line}");
        }
        drop(shop);
        assert_eq!(series(), [""; 0]);
    }
}

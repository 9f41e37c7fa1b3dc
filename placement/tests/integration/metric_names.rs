//! Names, types and labels of metrics are an API.

use std::time::Duration;

use actor_placement::core::RoundSummary;
use actor_placement::metrics::{Metrics, OfReason, OfReplica, OfSidecarVersion};
use grpc_server::Admission;
use placement::log_metrics::{Log, LogFile};
use prometheus_client::registry::Registry;
use raft::Work;

#[test]
fn metric_names_and_labels_are_as_recorded() {
    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    registry.sub_registry_with_prefix("dapr_placement").register_collector(Box::new(Admission::default()));
    let some_file = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let file = LogFile::new(Some(some_file.into()));
    file.measure();
    registry.register_collector(Box::new(file));
    metrics.of_namespace("default").runtimes.inc();
    let mut drains = metrics.long_drains.of_namespace("default");
    drains.count("shop");
    drains.show(std::iter::empty());
    metrics.refused.get_or_create(&OfReason { reason: "identity" }).inc();
    metrics.ended.get_or_create(&OfReason { reason: "timeout" }).inc();
    metrics.timeouts.get_or_create(&OfSidecarVersion { sidecar_version: "1.17" }).inc();
    metrics.link_age.get_or_create(&OfReplica { replica: "dapr-placement-1".into() }).set(1.0);
    Log::register(&mut registry).done(Work::Snapshot, Duration::from_millis(1));
    metrics.finished(&RoundSummary {
        version: 1,
        streams: 2,
        lock: Duration::from_millis(200),
        commit: Duration::ZERO,
        update: Duration::from_millis(3),
        unlock: Duration::from_millis(1),
        slowest: None,
    });
    let text = runtime::metrics::exposition(&registry).expect("writing to a string cannot fail");
    // The order of series and their values are not part of it.
    let mut lines: Vec<_> = text
        .lines()
        .filter(|line| !line.starts_with("# HELP"))
        .map(|line| if line.starts_with('#') { line } else { line.rsplit_once(' ').map_or(line, |(series, _)| series) })
        .collect();
    lines.sort_unstable();
    testkit::golden(env!("CARGO_MANIFEST_DIR"), "tests/golden/metrics.txt", &(lines.join("\n") + "\n"));
}

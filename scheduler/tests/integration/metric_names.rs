//! Names, types and labels of metrics are an API.

use std::time::Duration;

use raft::Status;
use scheduler::core::{Destination, LimitState, Outcome, Recipients, Target};
use scheduler::metrics::{Kind, Metrics};

#[test]
fn streams_limits_and_the_store_have_upstreams_names() {
    let mut registry = runtime::metrics::Registry::default();
    let metrics = Metrics::register(&mut registry);
    let state = |name: &str| LimitState { name: name.into(), in_flight: 1, waiting: 2, throttled: 3 };
    metrics.limits.set([state("type"), state("type"), state("type:an \"odd\" key")]);
    metrics.count_streams(9);
    let text = runtime::metrics::exposition(&registry).expect("writing to a string cannot fail");
    for line in [
        "dapr_scheduler_sidecars_connected 9",
        "# TYPE dapr_scheduler_concurrency_inflight gauge",
        r#"dapr_scheduler_concurrency_inflight{concurrency_key="type"} 2"#,
        r#"dapr_scheduler_concurrency_pending{concurrency_key="type:an \"odd\" key"} 2"#,
        "# TYPE dapr_scheduler_concurrency_throttled_total counter",
        r#"dapr_scheduler_concurrency_throttled_total{concurrency_key="type"} 6"#,
        "dapr_scheduler_raft_voters 0",
        "dapr_scheduler_raft_missing_voters 0",
        "dapr_scheduler_raft_replication_lag_seconds 0",
        "dapr_scheduler_takeover_omitted_jobs 0",
        "dapr_scheduler_app_quotas_almost_used 0",
        "etcd_server_has_leader 0",
        "etcd_mvcc_db_total_size_in_bytes 0",
        "# TYPE etcd_server_proposals_committed_total gauge",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
    }
}

#[test]
fn jobs_and_errors_have_upstreams_names_labels_and_buckets() {
    let mut registry = runtime::metrics::Registry::default();
    let metrics = Metrics::register(&mut registry);
    let target =
        |recipients| Target { destination: Destination { namespace: "ns".into(), recipients }, actor_id: "".into() };
    let (job, reminder) = (target(Recipients::App("app".into())), target(Recipients::ActorType("type".into())));
    metrics.scheduled(Some(&job), false);
    metrics.scheduled(None, true);
    metrics.deleted(&reminder);
    metrics.bulk_deleted();
    metrics.answered(Kind::of(&job), Outcome::Success, Duration::from_millis(300));
    metrics.answered(Kind::of(&reminder), Outcome::Failed, Duration::ZERO);
    metrics.undelivered(Kind::of(&reminder));
    metrics.identity_refused();
    metrics.sending_failed();
    metrics.receiving_failed();
    let text = runtime::metrics::exposition(&registry).expect("writing to a string cannot fail");
    for line in [
        r#"dapr_scheduler_jobs_created_total{type="job"} 1"#,
        r#"dapr_scheduler_jobs_created_failed_total{type="unknown"} 1"#,
        r#"dapr_scheduler_jobs_deleted_total{type="actor"} 1"#,
        "dapr_scheduler_jobs_bulk_deleted_total 1",
        r#"dapr_scheduler_jobs_triggered_total{type="job"} 1"#,
        r#"dapr_scheduler_jobs_failed_total{type="actor"} 1"#,
        r#"dapr_scheduler_jobs_undelivered_total{type="actor"} 1"#,
        r#"dapr_scheduler_trigger_latency_bucket{le="100.0",type="job"} 0"#,
        r#"dapr_scheduler_trigger_latency_bucket{le="500.0",type="job"} 1"#,
        r#"dapr_scheduler_trigger_latency_bucket{le="1000.0",type="job"} 1"#,
        r#"dapr_scheduler_trigger_latency_bucket{le="5000.0",type="job"} 1"#,
        r#"dapr_scheduler_trigger_latency_bucket{le="10000.0",type="job"} 1"#,
        r#"dapr_scheduler_sidecar_errors_total{reason="auth_failed"} 1"#,
        r#"dapr_scheduler_sidecar_errors_total{reason="send_failed"} 1"#,
        r#"dapr_scheduler_sidecar_errors_total{reason="recv_failed"} 1"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
    }
}

#[test]
fn each_new_leader_is_counted_once_and_a_lost_one_is_missing() {
    let mut registry = runtime::metrics::Registry::default();
    let metrics = Metrics::register(&mut registry);
    let report = |term, leader: Option<&str>| {
        let (leader, quorum) = (leader.map(Into::into), leader.is_some());
        let status = Status {
            cluster: None,
            term,
            leader,
            voters: 3,
            votes: true,
            missing: Vec::new(),
            quorum,
            lag: 0,
            lag_seconds: 0,
            slowest: None,
            log: 0,
            abstains: false,
        };
        metrics.etcd.report(&status, 5, 9);
        let text = runtime::metrics::exposition(&registry).expect("writing to a string cannot fail");
        let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok());
        ["etcd_server_has_leader ", "etcd_server_leader_changes_seen_total "].map(|name| value(name).expect("a value"))
    };
    assert_eq!([report(1, Some("a")), report(1, Some("a"))], [[1, 1], [1, 1]]);
    assert_eq!([report(2, None), report(3, Some("b")), report(3, None)], [[0, 1], [1, 2], [0, 2]]);
    assert_eq!(report(3, Some("b")), [1, 2], "it was only out of reach");
}

#[test]
fn metrics_for_alerts_exist_from_the_start() {
    let mut registry = runtime::metrics::Registry::default();
    Metrics::register(&mut registry);
    let text = runtime::metrics::exposition(&registry).expect("writing to a string cannot fail");
    for line in [
        "dapr_scheduler_leader 0",
        "dapr_scheduler_takeover_blocked 0",
        "dapr_scheduler_store_damaged 0",
        r#"dapr_scheduler_store_health{state="replaced"} 0"#,
        "dapr_scheduler_store_possible_loss_timestamp_seconds 0",
        "# TYPE dapr_scheduler_raft_append_seconds histogram",
        "dapr_scheduler_store_last_repair_timestamp_seconds 0",
        "dapr_scheduler_volume_size_bytes 0",
        "dapr_scheduler_volume_used_bytes 0",
        "dapr_scheduler_volume_short 0",
        "dapr_scheduler_clock_offset_seconds 0",
        "dapr_scheduler_parked_jobs_total 0",
        r#"dapr_scheduler_jobs_given_up_total{type="job"} 0"#,
        "# TYPE dapr_scheduler_jobs_without_sidecar gauge",
        r#"dapr_scheduler_jobs_undelivered_total{type="actor"} 0"#,
        "etcd_server_quota_backend_bytes 0",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
    }
}

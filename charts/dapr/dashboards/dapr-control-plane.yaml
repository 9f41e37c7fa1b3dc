# `make golden` writes files/dashboards/dapr-control-plane.json from this. checks/chart/tests/chart/dashboards.rs has the format.
title: Dapr control plane
rows:
  Overview:
  - title: CA expires in
    stat: {red_below: 2592000}
    unit: s
    queries: {CA: min(dapr_sentry_issuer_expiry_seconds <= dapr_sentry_root_expiry_seconds or dapr_sentry_root_expiry_seconds)}
  - title: Connections of sidecars
    help: Open connections to the operator.
    stat: {}
    queries: {connections: sum(dapr_operator_connections)}
  - title: Pods without sidecar
    help: Pods that ask for a sidecar and have none.
    stat: {red_from: 1}
    queries: {pods: sum(dapr_operator_pods_without_sidecar) or 0 * sum(dapr_operator_connections)}
  - title: Leaders of placement
    stat: {red_below: 1}
    queries: {leaders: sum(dapr_placement_leader_status)}
  - title: Leaders of the scheduler
    stat: {red_below: 1}
    queries: {leaders: sum(dapr_scheduler_leader)}
  - title: Room for jobs used
    stat: {red_from: 0.8}
    unit: percentunit
    queries:
      used: max(etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes and on (instance) dapr_scheduler_leader == 1)

  Processes:
  - title: CPU cores
    queries: {'{{pod}}': 'rate(process_cpu_seconds_total[$__rate_interval]) and on (instance) dapr_build_info'}
  - title: Resident memory
    unit: bytes
    queries: {'{{pod}}': process_resident_memory_bytes and on (instance) dapr_build_info}
  - title: Own certificate expires in
    help: Each replica renews its certificate after half of its life.
    unit: s
    queries: {'{{pod}}': dapr_certificate_expiry_seconds}
  - title: Replicas by version
    queries: {'{{version}} {{commit}}': 'count by (version, commit) (dapr_build_info)'}

  Operator:
  - title: Resources served
    queries: {'{{kind}}': max by (kind) (dapr_operator_objects)}
  - title: Update streams of sidecars
    queries: {'{{kind}}': sum by (kind) (dapr_operator_streams)}
  - title: Faulty resources
    help: An Event on the resource names the fault.
    queries:
      unreadable: sum(max by (kind) (dapr_operator_objects_unreadable))
      missing Secrets: max(dapr_operator_secrets_missing)
  - title: Age of the watches
    help: Time since the API server last confirmed the known state. The alert fires above five minutes.
    unit: s
    queries: {'{{kind}}': max by (kind) (dapr_operator_watch_stale_seconds)}

  Sentry and injector:
  - title: Requests for certificates
    unit: reqps
    queries: {'{{reason}}': 'sum by (reason) (rate(dapr_sentry_sign_requests_total[$__rate_interval]))'}
  - title: Time to issue a certificate, p99
    unit: s
    queries:
      p99: histogram_quantile(0.99, sum by (le) (rate(dapr_sentry_sign_duration_seconds_bucket{reason="issued"}[$__rate_interval])))
  - title: Reviewed pods
    unit: reqps
    queries: {'{{outcome}}': 'sum by (outcome) (rate(dapr_injector_reviews_total[$__rate_interval]))'}
  - title: Time to review a pod, p99
    unit: s
    queries:
      p99: histogram_quantile(0.99, sum by (le) (rate(dapr_injector_review_duration_seconds_bucket[$__rate_interval])))

  Placement:
  - title: Hosts of actors
    queries: {'{{host_namespace}}': max by (host_namespace) (dapr_placement_actor_runtimes_total)}
  - title: Rounds
    help: A round sends a changed table of hosts to the sidecars of a namespace.
    unit: ops
    queries: {rounds: 'sum(rate(dapr_placement_rounds_total[$__rate_interval]))'}
  - title: Phases of a round, p99
    unit: s
    queries:
      '{{phase}}': histogram_quantile(0.99, sum by (phase, le) (rate(dapr_placement_round_phase_seconds_bucket[$__rate_interval])))
  - title: Voters of placement
    queries:
      voters: max(dapr_placement_raft_voters)
      missing: max(dapr_placement_raft_missing_voters)

  Scheduler:
  - title: Jobs and reminders
    unit: ops
    queries:
      scheduled: sum(rate(dapr_scheduler_jobs_created_total[$__rate_interval]))
      refused: sum(rate(dapr_scheduler_jobs_created_failed_total[$__rate_interval]))
      delivered: sum(rate(dapr_scheduler_jobs_triggered_total[$__rate_interval]))
      failed: sum(rate(dapr_scheduler_jobs_failed_total[$__rate_interval]))
      undelivered: sum(rate(dapr_scheduler_jobs_undelivered_total[$__rate_interval]))
      retries exhausted: sum(rate(dapr_scheduler_jobs_given_up_total[$__rate_interval]))
  - title: Time from delivery to result, p99
    unit: ms
    queries:
      '{{type}}': histogram_quantile(0.99, sum by (type, le) (rate(dapr_scheduler_trigger_latency_bucket[$__rate_interval])))
  - title: Size of all jobs
    unit: bytes
    queries: {size: max(etcd_mvcc_db_total_size_in_bytes and on (instance) dapr_scheduler_leader == 1)}
  - title: Voters of the scheduler
    queries:
      voters: max(dapr_scheduler_raft_voters)
      missing: max(dapr_scheduler_raft_missing_voters)

  Volumes of the scheduler:
  - title: Share of the volume used
    help: Files of each replica's store, as a share of those plus the free space. The alert fires above 80 %.
    unit: percentunit
    queries: {'{{pod}}': dapr_scheduler_volume_used_bytes / dapr_scheduler_volume_size_bytes}
  - title: Size of the store's files
    unit: bytes
    queries: {'{{pod}}': dapr_scheduler_volume_used_bytes}

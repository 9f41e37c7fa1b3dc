# Cases for each alert; alerts.rs has the format. `0x4 1x9` is 0 in the minutes 0 to 4, and 1 in the minutes 5 to 14.
# `5+2x9` begins with 5 and rises by 2 for nine minutes. An alert must not fire before the minute `fires`.

DaprOperatorCannotWatch:
- series: {'dapr_operator_watch_stale_seconds{pod="a",kind="Component"}': 0+60x20}
  fires: 11
  labels: {pod: a, kind: Component}
- series: {'dapr_operator_watch_stale_seconds{pod="a",kind="Component"}': 0+60x5 0+60x5 300x20}
DaprObjectUnreadable:
- series:
    dapr_operator_objects_unreadable{pod="a",kind="Component"}: 0 1x20
    dapr_operator_objects_unreadable{pod="b",kind="Component"}: 0 1x20
    dapr_operator_objects_unreadable{pod="a",kind="Resiliency"}: 0x20
  fires: 11
  labels: {kind: Component}
- series: {'dapr_operator_objects_unreadable{kind="Component"}': 1x9 0x20}
DaprSecretMissing:
- {series: {'dapr_operator_secrets_missing{pod="a"}': 0 2x20, 'dapr_operator_secrets_missing{pod="b"}': 0x20}, fires: 11}
- series: {dapr_operator_secrets_missing: 1x9 0x20}
DaprSidecarMissing:
- series:
    dapr_operator_pods_without_sidecar{exported_pod="cart"}: _ 1x20
    dapr_operator_pods_without_sidecar{exported_pod="_other"}: _ 2x20
  fires: 6
  value: '3'
- series: {'dapr_operator_pods_without_sidecar{exported_pod="cart"}': 1x4 stale}
DaprSidecarStranded:
- series:
    dapr_operator_stranded_sidecars{exported_pod="cart"}: _ 1x20
    dapr_operator_stranded_sidecars{exported_pod="shop"}: _ 1x20
  fires: 1
  value: '2'
- series: {'dapr_operator_stranded_sidecars{exported_pod="cart"}': 0x20}
DaprRootEvictionsStopped:
- {series: {'dapr_operator_root_evictions_stopped{reason="injector"}': 0 1x20}, fires: 16, labels: {reason: injector}}
- series: {'dapr_operator_root_evictions_stopped{reason="injector"}': 1x10 0x20}
DaprSubscriptionsNotConverted:
- series: {'dapr_operator_crd_state{state="in_place"}': 1 0x20, 'dapr_operator_crd_state{state="undone"}': 0 1x20}
  fires: 11
  labels: {state: undone}
- series: {'dapr_operator_crd_state{state="in_place"}': 1x30, 'dapr_operator_crd_state{state="undone"}': 0x30}

DaprSentryDown:
- {series: {'dapr_sentry_build_info{pod="a"}': 1x2 stale}, fires: 6}
# The only pod is replaced.
- series: {'dapr_sentry_build_info{pod="a"}': 1x2 stale, 'dapr_sentry_build_info{pod="b"}': _x5 1x30}
DaprCertificateAuthorityExpires:
- series: {dapr_sentry_issuer_expiry_seconds: 2592000 86400x20, dapr_sentry_root_expiry_seconds: 9000000x20}
  fires: 11
  value: 1d 0h 0m 0s
- series: {dapr_sentry_issuer_expiry_seconds: 9000000x20, dapr_sentry_root_expiry_seconds: 2592000 3600x20}
  fires: 11
  value: 1h 0m 0s
- series: {dapr_sentry_issuer_expiry_seconds: 2600000-60x30, dapr_sentry_root_expiry_seconds: 2600000-60x30}
# An external issuer of an hour: one that is renewed, and one that is not.
- series:
    dapr_sentry_issuer_expiry_seconds: 3600-60x20 3600-60x20
    dapr_sentry_issuer_remaining_seconds: 3600-60x20 3600-60x20
    dapr_sentry_issuer_renewal_seconds: 1200-60x20 1200-60x20
- series:
    dapr_sentry_issuer_expiry_seconds: 3600-60x60
    dapr_sentry_issuer_remaining_seconds: 3600-60x60
    dapr_sentry_issuer_renewal_seconds: 1200-60x60
  fires: 51
  value: 9m 0s
DaprOldRootEnds:
# The cases begin at the Unix time 0.
- series:
    dapr_sentry_old_root_end_timestamp_seconds{pod="a"}: 0 86400x20
    dapr_sentry_old_root_end_timestamp_seconds{pod="b"}: 0x20
  fires: 11
  value: 1970-01-02 00:00:00 +0000 UTC
- series: {dapr_sentry_old_root_end_timestamp_seconds: 3500000x30}
- series: {dapr_sentry_old_root_end_timestamp_seconds: 86400x5 0x30}
DaprIssuerRenewalOverdue:
- series: {dapr_sentry_issuer_remaining_seconds: 7200-60x30, dapr_sentry_issuer_renewal_seconds: 0-60x30}
  fires: 16
  value: 1h 44m 0s
- series: {dapr_sentry_issuer_remaining_seconds: 7200x30, dapr_sentry_issuer_renewal_seconds: 0-60x10 2400x20}
DaprIssuerUnavailable:
- {series: {'dapr_sentry_issuer_problem{reason="refused"}': 0 1x20}, fires: 16, labels: {reason: refused}}
- series: {'dapr_sentry_issuer_problem{reason="refused"}': 1x30, dapr_sentry_issuer_renewal_seconds: -60x30}
- series: {'dapr_sentry_issuer_problem{reason="refused"}': 1x10 0x20}
DaprLeavingExternalRoot:
- {series: {dapr_sentry_leaving_external_root: 0 1x10}, fires: 6}
- series: {dapr_sentry_leaving_external_root: 1x3 0x10}
DaprCertificateNotRenewed:
# The last half hour of a long life, the last third of a short one, and long after the end.
- {series: {'dapr_certificate_expiry_seconds{pod="a"}': 5430-60x80}, fires: 66, labels: {pod: a}}
- {series: {'dapr_certificate_expiry_seconds{pod="a"}': 1800-60x30}, fires: 26, labels: {pod: a}}
- {series: {'dapr_certificate_expiry_seconds{pod="a"}': -9000-60x10}, fires: 5, labels: {pod: a}}
- series: {dapr_certificate_expiry_seconds: 1800-60x15 1800-60x15}
DaprLimitNear:
- {series: {'dapr_limit_used_ratio{pod="a",limit="memory"}': 0.7 0.9x10}, fires: 6, labels: {pod: a, limit: memory}}
- {series: {'dapr_scheduler_connections_used_ratio{pod="a"}': 0.7 0.9x10}, fires: 6, labels: {pod: a, limit: connections}}
- series: {dapr_operator_connections_used_ratio: 0.9x3 0.7x10}
DaprRootRotationBlocked:
- series:
    dapr_sentry_root_rotation_blocked{reason="user_ca"}: 0 1x70
    dapr_sentry_root_rotation_blocked{reason="path_length"}: 0x70
  fires: 61
  labels: {reason: user_ca}
- series: {'dapr_sentry_root_rotation_blocked{reason="user_ca"}': 1x20 0x10}
DaprTrustBundleUnusable:
- series: {'dapr_sentry_bundle_problem{reason="partial"}': 0 1x9, 'dapr_sentry_bundle_problem{reason="expired"}': 0x9}
  fires: 6
  labels: {reason: partial}
- series: {'dapr_sentry_bundle_problem{reason="unreachable"}': 1x4 0x25}
DaprSentryCannotIssueCertificates:
- {series: {'dapr_sentry_sign_requests_total{reason="unavailable"}': 0+1x20}, fires: 11}
- {series: {'dapr_sentry_sign_requests_total{reason="internal"}': 0+1x20}, fires: 11}
- series:
    dapr_sentry_sign_requests_total{reason="issued"}: 0+9x30
    dapr_sentry_sign_requests_total{reason="name"}: 0+1x30
    dapr_sentry_sign_requests_total{reason="unavailable"}: 7x30

DaprInjectorDown:
- {series: {'dapr_injector_reviews_total{pod="a"}': 0x2 stale}, fires: 6}
# One of two pods is lost.
- series: {'dapr_injector_reviews_total{pod="a"}': 0x2 stale, 'dapr_injector_reviews_total{pod="b"}': 0x30}
DaprPodsWithoutSidecar:
# A single burst.
- {series: {'dapr_injector_reviews_total{outcome="denied"}': 0x2 12x9}, fires: 3}
- {series: {'dapr_injector_reviews_total{outcome="unlisted"}': 0x2 1x9}, fires: 3}
- {series: {'dapr_injector_reviews_total{outcome="almost_asked"}': 0x2 1x9}, fires: 3}
- series:
    dapr_injector_reviews_total{outcome="injected"}: 0+5x30
    dapr_injector_reviews_total{outcome="not_asked"}: 0+5x30
    # The injector restarts.
    dapr_injector_reviews_total{outcome="denied"}: 12x9 0x20
DaprInjectorCannotWatch:
- series: {'dapr_injector_cache_age_seconds{pod="a",kind="Namespace"}': 0+60x20}
  fires: 11
  labels: {pod: a, kind: Namespace}
- series: {'dapr_injector_cache_age_seconds{pod="a",kind="Namespace"}': 0+60x5 0+60x5 300x20}

DaprPlacementHasNoLeader:
- {series: {'dapr_placement_leader_status{pod="a"}': 1x2 0x9, 'dapr_placement_leader_status{pod="b"}': 0x12}, fires: 4}
- {series: {dapr_placement_leader_status: 1x2 stale}, fires: 4}
- series: {'dapr_placement_leader_status{pod="a"}': 1x2 0x30, 'dapr_placement_leader_status{pod="b"}': 0x3 1x30}
DaprPlacementHasTwoLeaders:
- {series: {'dapr_placement_leader_status{pod="a"}': 1x20, 'dapr_placement_leader_status{pod="b"}': 0 1x20}, fires: 4}
- series: {'dapr_placement_leader_status{pod="a"}': 1 1 0x30, 'dapr_placement_leader_status{pod="b"}': 0 1x30}
DaprPlacementReplicaCutOff:
- series: {'dapr_placement_raft_quorum{pod="a"}': 1 0x9, 'dapr_placement_raft_votes{pod="a"}': 1x9}
  fires: 6
  labels: {pod: a}
- series: {'dapr_placement_raft_quorum{pod="a"}': 1x9, 'dapr_placement_raft_votes{pod="a"}': 1 0x9}
  fires: 6
  labels: {pod: a}
- series: {dapr_placement_raft_quorum: 0x1 1x30, dapr_placement_raft_votes: 0x4 1x30}
DaprPlacementVotersMissing:
- series: {'dapr_placement_raft_missing_voters{pod="a"}': 0 1x9, 'dapr_placement_raft_missing_voters{pod="b"}': 0x9}
  fires: 6
  value: '1'
- series: {dapr_placement_raft_missing_voters: 1x4 0x25}
DaprPlacementReplicaDisconnected:
- series:
    dapr_placement_leader_status{pod="a"}: 1x9
    dapr_placement_linked_replicas{pod="a"}: 2x2 1x9
    dapr_placement_raft_voters{pod="a"}: 3x9
  fires: 4
  labels: {pod: a}
# A follower has no links.
- series: {dapr_placement_leader_status: 0x30, dapr_placement_linked_replicas: 0x30, dapr_placement_raft_voters: 3x30}
- series: {dapr_placement_leader_status: 1x30, dapr_placement_linked_replicas: 0x30, dapr_placement_raft_voters: 1x30}
DaprPlacementLeaseNotRenewed:
- {series: {'dapr_placement_lease_age_seconds{pod="a"}': 1x2 4+60x9}, fires: 4, labels: {pod: a}}
- series: {dapr_placement_lease_age_seconds: 1 5 3x28}
DaprPlacementHostsWait:
- {series: {'dapr_placement_waiting_namespaces{pod="a"}': 0 1x9}, fires: 3, labels: {pod: a}}
- series: {dapr_placement_waiting_namespaces: 1x1 0x28}
DaprPlacementTableNotReplicated:
- {series: {'dapr_placement_commit_wait_seconds{pod="a"}': 0x2 3+60x9}, fires: 4, labels: {pod: a}}
- series: {dapr_placement_commit_wait_seconds: 0 9 2x28}
DaprPlacementNamespaceFailed:
- {series: {'dapr_placement_failed_namespaces_total{pod="a"}': 0x2 1x9}, fires: 3, labels: {pod: a}}
- series: {dapr_placement_failed_namespaces_total: 1x9 0x20}
DaprPlacementDiskSlow:
- series:
    dapr_placement_raft_append_seconds_bucket{pod="a",le="0.256"}: 0+95x20
    dapr_placement_raft_append_seconds_bucket{pod="a",le="0.512"}: 0+100x20
    dapr_placement_raft_append_seconds_bucket{pod="a",le="+Inf"}: 0+100x20
  fires: 11
  labels: {pod: a}
# A fast disk, and one without appends.
- series:
    dapr_placement_raft_append_seconds_bucket{pod="a",le="0.128"}: 0+995x30
    dapr_placement_raft_append_seconds_bucket{pod="a",le="0.512"}: 0+1000x30
    dapr_placement_raft_append_seconds_bucket{pod="a",le="+Inf"}: 0+1000x30
    dapr_placement_raft_append_seconds_bucket{pod="b",le="0.512"}: 0x30
    dapr_placement_raft_append_seconds_bucket{pod="b",le="+Inf"}: 3x30
DaprPlacementReplicaLags:
- series: {'dapr_placement_raft_replication_lag_seconds{pod="a"}': 0 40x9, 'dapr_placement_raft_replication_lag_seconds{pod="b"}': 0x9}
  fires: 6
  value: '40'
# A replica that catches up after a restart, and then stays one slow sync behind.
- series: {dapr_placement_raft_replication_lag_seconds: 200x3 5x25}
DaprPlacementLogGrows:
- {series: {'dapr_placement_raft_log_entries{pod="a"}': 10000+100x20}, fires: 11, labels: {pod: a}}
- {series: {'dapr_placement_raft_log_bytes{pod="a"}': 700000000+100x20}, fires: 11, labels: {pod: a}}
- series: {dapr_placement_raft_log_entries: 2000x30, dapr_placement_raft_log_bytes: 9000000x30}

DaprSchedulerHasNoLeader:
- {series: {'dapr_scheduler_leader{pod="a"}': 1x2 0x9, 'dapr_scheduler_leader{pod="b"}': 0x12}, fires: 4}
- {series: {dapr_scheduler_leader: 1x2 stale}, fires: 4}
- series: {'dapr_scheduler_leader{pod="a"}': 1x2 0x30, 'dapr_scheduler_leader{pod="b"}': 0x3 1x30}
DaprSchedulerTakeoverBlocked:
- {series: {'dapr_scheduler_takeover_blocked{pod="a"}': 0 1x9, 'dapr_scheduler_takeover_blocked{pod="b"}': 0x9}, fires: 2}
- series: {dapr_scheduler_takeover_blocked: 1 0x30}
DaprSchedulerTakeoverOmittedJobs:
- series: {'dapr_scheduler_takeover_omitted_jobs{pod="a"}': 0 4x9, 'dapr_scheduler_takeover_omitted_jobs{pod="b"}': 0 4x9}
  fires: 1
  value: '4'
- series: {dapr_scheduler_takeover_omitted_jobs: 0x30}
DaprSchedulerVotersMissing:
- series: {'dapr_scheduler_raft_missing_voters{pod="a"}': 0 1x9, 'dapr_scheduler_raft_missing_voters{pod="b"}': 0x9}
  fires: 6
  value: '1'
- series: {dapr_scheduler_raft_missing_voters: 1x4 0x25}
DaprSchedulerReplicaCutOff:
- series: {'etcd_server_has_leader{instance="i",pod="a"}': 1 0x9, 'dapr_scheduler_leader{instance="i",pod="a"}': 0x9}
  fires: 6
  labels: {instance: i, pod: a}
# Another etcd, in a Prometheus that adds no label `pod`.
- series:
    etcd_server_has_leader{instance="i"}: 1x30
    dapr_scheduler_leader{instance="i"}: 1x30
    etcd_server_has_leader{instance="other"}: 0x30
DaprSchedulerAlmostFull:
- series:
    etcd_mvcc_db_total_size_in_bytes{instance="i"}: 80 85x20
    etcd_server_quota_backend_bytes{instance="i"}: 100x20
    dapr_scheduler_leader{instance="i"}: 1x20
  fires: 11
  labels: {instance: i}
  value: 85%
# A follower with a smaller volume, and another etcd.
- series:
    etcd_mvcc_db_total_size_in_bytes{instance="i"}: 45x30
    etcd_server_quota_backend_bytes{instance="i"}: 100x30
    dapr_scheduler_leader{instance="i"}: 1x30
    etcd_mvcc_db_total_size_in_bytes{instance="follower"}: 45x30
    etcd_server_quota_backend_bytes{instance="follower"}: 50x30
    dapr_scheduler_leader{instance="follower"}: 0x30
    etcd_mvcc_db_total_size_in_bytes{instance="other"}: 99x30
    etcd_server_quota_backend_bytes{instance="other"}: 100x30
DaprSchedulerAppAlmostFull:
- {series: {dapr_scheduler_app_quotas_almost_used: 0 2x9}, fires: 1, value: '2'}
- series: {dapr_scheduler_app_quotas_almost_used: 0x30}
DaprSchedulerJobSuspended:
- {series: {'dapr_scheduler_parked_jobs_total{pod="a"}': 0x2 1x9}, fires: 3, labels: {pod: a}}
- series: {dapr_scheduler_parked_jobs_total: 1x9 0x20}
DaprJobsWithoutSidecar:
# Another replica takes the lead in between.
- series:
    dapr_scheduler_jobs_without_sidecar{pod="a",app_namespace="shop",app_id="cart"}: _ 3x7 stale
    dapr_scheduler_jobs_without_sidecar{pod="b",app_namespace="shop",app_id="cart"}: _x9 3x20
  fires: 16
  labels: {app_namespace: shop, app_id: cart, actor_type: ''}
  value: '3'
- series: {'dapr_scheduler_jobs_without_sidecar{app_namespace="shop",actor_type="Cart"}': _ 3x12 stale}
DaprSchedulerStoreDamaged:
- series: {'dapr_scheduler_store_damaged{pod="a"}': 0 1x20, 'dapr_scheduler_store_damaged{pod="b"}': 0x20}
  fires: 11
  labels: {pod: a}
- {series: {'dapr_scheduler_store_damaged{pod="a"}': 0 1x4 0 1x4 0 1x4}, fires: 11, labels: {pod: a}}
- series: {dapr_scheduler_store_damaged: 0 1x7 0x20}
DaprSchedulerStoreRepaired:
- {series: {'dapr_scheduler_store_last_repair_timestamp_seconds{pod="a"}': 0x2 170x9}, fires: 3, labels: {pod: a}}
- series: {dapr_scheduler_store_last_repair_timestamp_seconds: 0x30}
# The time of a case begins at 0, so these repairs are almost a day old, and a day.
- {series: {'dapr_scheduler_store_last_repair_timestamp_seconds{pod="a"}': -86399x9}, fires: 0, labels: {pod: a}}
- series: {dapr_scheduler_store_last_repair_timestamp_seconds: -86400x30}
DaprSchedulerStoreReplaced:
- {series: {'dapr_scheduler_store_health{pod="a",state="replaced"}': 0x2 1x9}, fires: 3, labels: {pod: a, state: replaced}}
- series: {'dapr_scheduler_store_health{state="sound"}': 1x30, 'dapr_scheduler_store_health{state="replaced"}': 0x30}
DaprSchedulerPossibleLoss:
- {series: {'dapr_scheduler_store_possible_loss_timestamp_seconds{pod="a"}': 0x2 170x9}, fires: 3, labels: {pod: a}}
- series: {dapr_scheduler_store_possible_loss_timestamp_seconds: 0x30}
- series: {dapr_scheduler_store_possible_loss_timestamp_seconds: -86400x30}
DaprSchedulerHasTwoLeaders:
- {series: {'dapr_scheduler_leader{pod="a"}': 1x20, 'dapr_scheduler_leader{pod="b"}': 0 1x20}, fires: 4}
# The two were scraped before and after a hand-over.
- series: {'dapr_scheduler_leader{pod="a"}': 1 1 0x30, 'dapr_scheduler_leader{pod="b"}': 0 1x30}
DaprSchedulerDiskFails:
- {series: {'dapr_scheduler_store_health{pod="a",state="unavailable"}': 0 1x9}, fires: 6, labels: {pod: a, state: unavailable}}
- series: {'dapr_scheduler_store_health{state="unavailable"}': 0 1x3 0x30}
DaprSchedulerDiskSlow:
- series:
    dapr_scheduler_raft_append_seconds_bucket{pod="a",le="0.256"}: 0+95x20
    dapr_scheduler_raft_append_seconds_bucket{pod="a",le="0.512"}: 0+100x20
    dapr_scheduler_raft_append_seconds_bucket{pod="a",le="+Inf"}: 0+100x20
  fires: 11
  labels: {pod: a}
- series:
    dapr_scheduler_raft_append_seconds_bucket{pod="a",le="0.128"}: 0+995x30
    dapr_scheduler_raft_append_seconds_bucket{pod="a",le="0.512"}: 0+1000x30
    dapr_scheduler_raft_append_seconds_bucket{pod="a",le="+Inf"}: 0+1000x30
DaprSchedulerReplicaLags:
- series: {'dapr_scheduler_raft_replication_lag_seconds{pod="a"}': 0 40x9, 'dapr_scheduler_raft_replication_lag_seconds{pod="b"}': 0x9}
  fires: 6
  value: '40'
# A replica that catches up after a restart, and then stays one slow sync behind.
- series: {dapr_scheduler_raft_replication_lag_seconds: 200x3 5x25}
DaprSchedulerVolumeAlmostFull:
- series:
    dapr_scheduler_volume_used_bytes{pod="a"}: 80 85x20
    dapr_scheduler_volume_size_bytes{pod="a"}: 100x20
    dapr_scheduler_volume_used_bytes{pod="b"}: 85x20
    dapr_scheduler_volume_size_bytes{pod="b"}: 200x20
  fires: 11
  labels: {pod: a}
  value: 85%
# A merge of files needs space for some minutes.
- series: {dapr_scheduler_volume_used_bytes: 45 90x5 45x25, dapr_scheduler_volume_size_bytes: 100x30}
DaprSchedulerOutOfSpace:
- series: {'dapr_scheduler_volume_short{pod="a"}': 0 1x9, 'dapr_scheduler_volume_short{pod="b"}': 0x9}
  fires: 2
  labels: {pod: a}
- series: {dapr_scheduler_volume_short: 1 0x30}
DaprSchedulerClockWrong:
- {series: {'dapr_scheduler_clock_offset_seconds{pod="a"}': 0 90x9}, fires: 3, labels: {pod: a}, value: '90'}
- {series: {'dapr_scheduler_clock_offset_seconds{pod="a"}': 0 -90x9}, fires: 3, labels: {pod: a}, value: '90'}
- series: {dapr_scheduler_clock_offset_seconds: 0 86400 0x30}
DaprComponentFails:
- series:
    dapr_component_state_count{namespace="shop",app_id="cart",component="store",success="false"}: 0+60x20
    dapr_component_state_count{namespace="shop",app_id="cart",component="store",success="true"}: 9x20
  fires: 6
  labels: {namespace: shop, component: store}
- series:
    dapr_component_state_count{component="store",success="false"}: 0+60x30
    dapr_component_state_count{component="store",success="true"}: 0+1x30
- series: {'dapr_component_state_count{operation="transaction",success="false"}': 0+60x30}
DaprMessagesFail:
- series: {'dapr_component_pubsub_ingress_count{namespace="shop",app_id="cart",topic="paid",status="retry"}': 0+60x20}
  fires: 6
  labels: {namespace: shop, app_id: cart, topic: paid}
# One message goes to the dead letter topic.
- series: {'dapr_component_pubsub_ingress_count{status="retry"}': 0 4x30}
- series: {'dapr_component_pubsub_ingress_count{status="retry"}': 0+9x30, 'dapr_component_pubsub_ingress_count{status="success"}': 0+1x30}
DaprCallsFail:
- series:
    dapr_runtime_service_invocation_req_sent_total{namespace="shop",app_id="cart",dst_app_id="bank"}: 0+60x20
    dapr_runtime_service_invocation_res_recv_total{namespace="shop",app_id="cart",src_app_id="bank",status="503"}: 0+60x20
  fires: 6
  labels: {namespace: shop, dst_app_id: bank}
- series:
    dapr_runtime_service_invocation_req_sent_total{namespace="shop",dst_app_id="bank"}: 0+60x20
    dapr_runtime_service_invocation_res_recv_total{namespace="shop",src_app_id="bank",status="invalid"}: 0+60x20
  fires: 6
  labels: {namespace: shop, dst_app_id: bank}
# Long polls, which end with a 404.
- series:
    dapr_runtime_service_invocation_req_sent_total{dst_app_id="bank"}: 0+1x30
    dapr_runtime_service_invocation_res_recv_total{src_app_id="bank",status="404"}: 0x3 1+1x30
DaprRequestsFail:
- series:
    dapr_http_server_request_count{namespace="shop",app_id="cart",path="/v1.0/actors/Cart/{id}/method",status="500"}: 0+60x20
    dapr_http_server_request_count{namespace="shop",app_id="cart",path="/v1.0/healthz",status="204"}: 0+10x20
  fires: 6
  labels: {namespace: shop, app_id: cart, api: actors/Cart}
- series:
    dapr_grpc_io_server_completed_rpcs{namespace="shop",app_id="cart",grpc_server_method="/dapr.proto.runtime.v1.Dapr/InvokeActor",grpc_server_status="Internal"}: 0+60x20
  fires: 6
  labels: {namespace: shop, app_id: cart, api: InvokeActor}
- series: {'dapr_http_server_request_count{path="/v1.0/state/store",status="409"}': 0+60x30}

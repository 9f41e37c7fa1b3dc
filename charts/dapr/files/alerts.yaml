# Alerts for the services of this control plane, in the format of a Prometheus rule file.
# `global.prometheus.alerts.enabled` installs them as a PrometheusRule. `runbook_url` is a path in the
# repository; the chart puts `global.prometheus.alerts.runbookBaseUrl` before it.
groups:
- name: dapr-operator
  rules:
  - alert: DaprOperatorCannotWatch
    expr: dapr_operator_watch_stale_seconds > 300
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} cannot watch {{ $labels.kind }}, so its sidecars get no changes."
      runbook_url: docs/monitoring.md#daproperatorcannotwatch
  - alert: DaprObjectUnreadable
    expr: max by (kind) (dapr_operator_objects_unreadable) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "A stored {{ $labels.kind }} cannot be read. An Event on it names the field."
      runbook_url: docs/monitoring.md#daprobjectunreadable
  - alert: DaprSecretMissing
    expr: max(dapr_operator_secrets_missing) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "A Dapr resource refers to a Secret that does not exist or cannot be read. An Event on the resource names it."
      runbook_url: docs/monitoring.md#daprsecretmissing
  - alert: DaprSidecarMissing
    expr: sum(dapr_operator_pods_without_sidecar) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} pods ask for a sidecar and run without one. Events with the reason DaprSidecarMissing name them."
      runbook_url: docs/monitoring.md#daprsidecarmissing
  - alert: DaprSidecarStranded
    expr: sum(dapr_operator_stranded_sidecars) > 0
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} sidecars have lost placement and do not reconnect, so actors may run twice. Events with the reason DaprSidecarStranded name their pods."
      runbook_url: docs/monitoring.md#daprsidecarstranded
  - alert: DaprRootEvictionsStopped
    expr: max by (reason) (dapr_operator_root_evictions_stopped) == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The operator has stopped evicting the pods that lack the current root ({{ $labels.reason }})."
      runbook_url: docs/monitoring.md#daprrootevictionsstopped
  - alert: DaprSubscriptionsNotConverted
    expr: max by (state) (dapr_operator_crd_state{state!="in_place"}) == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Subscriptions that are stored in the other version cannot be read, because the conversion webhook in the CRD is not set up ({{ $labels.state }})."
      runbook_url: docs/monitoring.md#daprsubscriptionsnotconverted
- name: dapr-sentry
  rules:
  - alert: DaprSentryDown
    expr: absent(dapr_sentry_build_info)
    for: 3m
    labels: {severity: warning}
    annotations:
      summary: "No replica of sentry answers Prometheus. Without sentry, new sidecars do not start."
      runbook_url: docs/monitoring.md#daprsentrydown
  - alert: DaprCertificateAuthorityExpires
    # An issuer from an external authority may be short-lived. It counts in the last third of its time, when its renewal
    # is overdue by more than what remains.
    expr: >-
      min(dapr_sentry_issuer_expiry_seconds unless dapr_sentry_issuer_renewal_seconds) < 30 * 86400
      or min(dapr_sentry_issuer_remaining_seconds < -dapr_sentry_issuer_renewal_seconds)
      or min(dapr_sentry_root_expiry_seconds) < 30 * 86400
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: "The certificate authority expires in {{ $value | humanizeDuration }}. Then sidecars cannot connect to anything."
      runbook_url: docs/monitoring.md#daprcertificateauthorityexpires
  - alert: DaprOldRootEnds
    # Ten days before DaprCertificateAuthorityExpires, which is critical.
    expr: min(0 < dapr_sentry_old_root_end_timestamp_seconds < time() + 40 * 86400)
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Sidecars that lack the current root lose their connections on {{ $value | humanizeTimestamp }}. Before that, run: kubectl dapr restart --all-namespaces"
      runbook_url: docs/monitoring.md#daproldrootends
  - alert: DaprIssuerRenewalOverdue
    expr: min(dapr_sentry_issuer_remaining_seconds and dapr_sentry_issuer_renewal_seconds < 0)
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "The external authority has not renewed sentry's issuer, which signs for another {{ $value | humanizeDuration }}."
      runbook_url: docs/monitoring.md#daprissuerrenewaloverdue
  - alert: DaprIssuerUnavailable
    expr: max by (reason) (dapr_sentry_issuer_problem) == 1 unless on () dapr_sentry_issuer_renewal_seconds < 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "Sentry gets no issuer from the external authority ({{ $labels.reason }}), and signs with its present one."
      runbook_url: docs/monitoring.md#daprissuerunavailable
  - alert: DaprLeavingExternalRoot
    expr: max(dapr_sentry_leaving_external_root) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "No external authority is configured any more, so sentry moves to a root of its own. Restore dapr_sentry.externalIssuer to undo that."
      runbook_url: docs/monitoring.md#daprleavingexternalroot
  - alert: DaprCertificateNotRenewed
    # Certificates are renewed after half of their life. This is the last third of a short life, and the last half hour
    # of a longer one.
    expr: dapr_certificate_expiry_seconds < max_over_time(dapr_certificate_expiry_seconds[1h]) / 3
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.pod }} cannot renew its certificate. When the old one expires, no client can connect to this pod."
      runbook_url: docs/monitoring.md#daprcertificatenotrenewed
  - alert: DaprLimitNear
    expr: |-
      dapr_limit_used_ratio > 0.8 or label_replace(
        (dapr_operator_connections_used_ratio or dapr_placement_connections_used_ratio or dapr_scheduler_connections_used_ratio) > 0.8,
        "limit", "connections", "", "")
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} uses over 80 % of its limit for {{ $labels.limit }}. Raise that limit before you add sidecars."
      runbook_url: docs/monitoring.md#daprlimitnear
  - alert: DaprRootRotationBlocked
    expr: max by (reason) (dapr_sentry_root_rotation_blocked) == 1
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "The certificate authority expires soon and is not replaced automatically ({{ $labels.reason }})."
      runbook_url: docs/monitoring.md#daprrootrotationblocked
  - alert: DaprTrustBundleUnusable
    expr: max by (reason) (dapr_sentry_bundle_problem) == 1
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "Sentry cannot use the Secret dapr-trust-bundle ({{ $labels.reason }}). It signs with the last valid bundle, but would fail after a restart."
      runbook_url: docs/monitoring.md#daprtrustbundleunusable
  - alert: DaprSentryCannotIssueCertificates
    expr: sum(increase(dapr_sentry_sign_requests_total{reason=~"unavailable|internal"}[10m])) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Sentry cannot issue certificates to sidecars, because of a fault of its own or of the API server."
      runbook_url: docs/monitoring.md#daprsentrycannotissuecertificates
- name: dapr-injector
  rules:
  - alert: DaprInjectorDown
    # The injector exports these series from its start, also before the first review.
    expr: absent(dapr_injector_reviews_total)
    for: 3m
    labels: {severity: warning}
    annotations:
      summary: "No replica of the injector answers Prometheus. Without the injector, new pods that ask for a sidecar are refused."
      runbook_url: docs/monitoring.md#daprinjectordown
  - alert: DaprPodsWithoutSidecar
    expr: sum(increase(dapr_injector_reviews_total{outcome=~"denied|unlisted|almost_asked"}[10m])) > 0
    labels: {severity: warning}
    annotations:
      summary: "Pods asked for a sidecar and got none. Events on their controllers give the reason."
      runbook_url: docs/monitoring.md#daprpodswithoutsidecar
  - alert: DaprInjectorCannotWatch
    expr: dapr_injector_cache_age_seconds > 300
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} cannot watch {{ $labels.kind }}, so new pods may get sidecars with old settings."
      runbook_url: docs/monitoring.md#daprinjectorcannotwatch
- name: dapr-placement
  rules:
  - alert: DaprPlacementHasNoLeader
    expr: max(dapr_placement_leader_status) < 1 or absent(dapr_placement_leader_status)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "Placement has no leader, so calls of actors hang or fail."
      runbook_url: docs/monitoring.md#daprplacementhasnoleader
  - alert: DaprPlacementHasTwoLeaders
    expr: sum(dapr_placement_leader_status) > 1
    for: 3m
    labels: {severity: critical}
    annotations:
      summary: "Split brain: the replicas of placement form two clusters, so an actor may run twice."
      runbook_url: docs/monitoring.md#daprplacementhastwoleaders
  - alert: DaprPlacementReplicaCutOff
    expr: dapr_placement_raft_quorum < 1 or dapr_placement_raft_votes < 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} does not reach a majority of placement's replicas, or has no vote."
      runbook_url: docs/monitoring.md#daprplacementreplicacutoff
  - alert: DaprPlacementVotersMissing
    expr: max(dapr_placement_raft_missing_voters) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} of placement's replicas have no vote or do not answer. Another loss may stop all actors."
      runbook_url: docs/monitoring.md#daprplacementvotersmissing
  - alert: DaprPlacementReplicaDisconnected
    expr: dapr_placement_leader_status == 1 and dapr_placement_linked_replicas < dapr_placement_raft_voters - 1
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: "A replica of placement has no connection to the leader {{ $labels.pod }}, and accepts no sidecars."
      runbook_url: docs/monitoring.md#daprplacementreplicadisconnected
  - alert: DaprPlacementLeaseNotRenewed
    expr: dapr_placement_lease_age_seconds > 3
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.pod }} gets no lease from a placement leader, so it accepts no sidecars."
      runbook_url: docs/monitoring.md#daprplacementleasenotrenewed
  - alert: DaprPlacementHostsWait
    expr: dapr_placement_waiting_namespaces > 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "New sidecars host no actors yet, because placement waits for the sidecars of a lost replica."
      runbook_url: docs/monitoring.md#daprplacementhostswait
  - alert: DaprPlacementTableNotReplicated
    expr: dapr_placement_commit_wait_seconds > 2
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "Raft does not commit a changed table of actor hosts, so new sidecars host no actors."
      runbook_url: docs/monitoring.md#daprplacementtablenotreplicated
  - alert: DaprPlacementNamespaceFailed
    expr: increase(dapr_placement_failed_namespaces_total[10m]) > 0
    labels: {severity: warning}
    annotations:
      summary: "A bug in {{ $labels.pod }} ended all streams of a namespace. Its log names the namespace."
      runbook_url: docs/monitoring.md#daprplacementnamespacefailed
  - alert: DaprPlacementDiskSlow
    expr: histogram_quantile(0.99, sum by (pod, le) (rate(dapr_placement_raft_append_seconds_bucket[5m]))) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The disk of {{ $labels.pod }} is so slow that it may delay actors and elections."
      runbook_url: docs/monitoring.md#daprplacementdiskslow
  - alert: DaprPlacementReplicaLags
    expr: max(dapr_placement_raft_replication_lag_seconds) > 15
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "One of placement's replicas is {{ $value }} s behind the leader. If another one stops, actors wait for it."
      runbook_url: docs/monitoring.md#daprplacementreplicalags
  - alert: DaprPlacementLogGrows
    expr: dapr_placement_raft_log_entries > 10000 or dapr_placement_raft_log_bytes > 700e6
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The Raft log of {{ $labels.pod }} is not compacted by snapshots, so its volume will fill up."
      runbook_url: docs/monitoring.md#daprplacementloggrows
- name: dapr-scheduler
  # Metrics `etcd_*` may also be those of the API server's etcd, which has no metric `dapr_scheduler_leader`.
  rules:
  - alert: DaprSchedulerHasNoLeader
    expr: max(dapr_scheduler_leader) < 1 or absent(dapr_scheduler_leader)
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The scheduler has no leader, so no jobs, reminders and workflows run."
      runbook_url: docs/monitoring.md#daprschedulerhasnoleader
  - alert: DaprSchedulerTakeoverBlocked
    expr: max(dapr_scheduler_takeover_blocked) == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The jobs of upstream's scheduler cannot be migrated, so no jobs, reminders and workflows run."
      runbook_url: docs/monitoring.md#daprschedulertakeoverblocked
  - alert: DaprSchedulerTakeoverOmittedJobs
    expr: max(dapr_scheduler_takeover_omitted_jobs) > 0
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} jobs of upstream's scheduler could not be migrated, so they are not delivered."
      runbook_url: docs/monitoring.md#daprschedulertakeoveromittedjobs
  - alert: DaprSchedulerVotersMissing
    expr: max(dapr_scheduler_raft_missing_voters) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} of the scheduler's replicas have no vote or do not answer. Another loss may stop all jobs."
      runbook_url: docs/monitoring.md#daprschedulervotersmissing
  - alert: DaprSchedulerReplicaCutOff
    expr: etcd_server_has_leader < 1 and on (instance) dapr_scheduler_leader
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} does not reach a leader of the scheduler, so it delivers no jobs."
      runbook_url: docs/monitoring.md#daprschedulerreplicacutoff
  - alert: DaprSchedulerAlmostFull
    expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.8 and on (instance) dapr_scheduler_leader == 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "Stored jobs use {{ $value | humanizePercentage }} of their size limit, which is a third of the volume or etcdSpaceQuota. At the limit, new ones are refused."
      runbook_url: docs/monitoring.md#daprscheduleralmostfull
  - alert: DaprSchedulerAppAlmostFull
    expr: max(dapr_scheduler_app_quotas_almost_used) > 0
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} apps or actor types use more than 80 % of appSpaceQuota. At the limit, their new jobs are refused."
      runbook_url: docs/monitoring.md#daprschedulerappalmostfull
  - alert: DaprSchedulerJobSuspended
    expr: increase(dapr_scheduler_parked_jobs_total[10m]) > 0
    labels: {severity: warning}
    annotations:
      summary: "The schedule of a stored job cannot be read, so it is not delivered any more. The log of {{ $labels.pod }} names it."
      runbook_url: docs/monitoring.md#daprschedulerjobsuspended
  - alert: DaprJobsWithoutSidecar
    expr: max by (app_namespace, app_id, actor_type) (dapr_scheduler_jobs_without_sidecar) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} jobs or reminders of {{ $labels.app_id }}{{ $labels.actor_type }} in the namespace {{ $labels.app_namespace }} are due, but no sidecar is connected to receive them."
      runbook_url: docs/monitoring.md#daprjobswithoutsidecar
  - alert: DaprSchedulerStoreDamaged
    # A replica opens its closed store again and again, and each time needs a moment to find the damage.
    expr: max_over_time(dapr_scheduler_store_damaged[2m]) == 1
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: "The store of {{ $labels.pod }} is corrupt, and has not been repaired. Its log names the file."
      runbook_url: docs/monitoring.md#daprschedulerstoredamaged
  - alert: DaprSchedulerStoreRepaired
    expr: time() - (dapr_scheduler_store_last_repair_timestamp_seconds != 0) < 86400
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} has set a corrupt store aside within the last day. Its disk may be failing."
      runbook_url: docs/monitoring.md#daprschedulerstorerepaired
  - alert: DaprSchedulerStoreReplaced
    expr: dapr_scheduler_store_health{state="replaced"} == 1
    labels: {severity: critical}
    annotations:
      summary: "The other replicas have gone on without the store of {{ $labels.pod }}, which may have jobs that they lack."
      runbook_url: docs/monitoring.md#daprschedulerstorereplaced
  - alert: DaprSchedulerPossibleLoss
    expr: time() - (dapr_scheduler_store_possible_loss_timestamp_seconds != 0) < 86400
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.pod }} has dropped a torn write that no other replica has. Any acknowledged jobs in that write are lost."
      runbook_url: docs/monitoring.md#daprschedulerpossibleloss
  - alert: DaprSchedulerHasTwoLeaders
    expr: sum(dapr_scheduler_leader) > 1
    for: 3m
    labels: {severity: critical}
    annotations:
      summary: "Split brain: the replicas of the scheduler form two clusters, each with its own jobs."
      runbook_url: docs/monitoring.md#daprschedulerhastwoleaders
  - alert: DaprSchedulerDiskFails
    expr: dapr_scheduler_store_health{state="unavailable"} == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The disk of {{ $labels.pod }} reports errors. If they persist, delete the pod but keep its volume claim."
      runbook_url: docs/monitoring.md#daprschedulerdiskfails
  - alert: DaprSchedulerDiskSlow
    expr: histogram_quantile(0.99, sum by (pod, le) (rate(dapr_scheduler_raft_append_seconds_bucket[5m]))) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The disk of {{ $labels.pod }} is so slow that it may delay jobs and elections."
      runbook_url: docs/monitoring.md#daprschedulerdiskslow
  - alert: DaprSchedulerReplicaLags
    expr: max(dapr_scheduler_raft_replication_lag_seconds) > 15
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "One of the scheduler's replicas is {{ $value }} s behind the leader. If another one stops, jobs wait for it."
      runbook_url: docs/monitoring.md#daprschedulerreplicalags
  - alert: DaprSchedulerVolumeAlmostFull
    expr: dapr_scheduler_volume_used_bytes / dapr_scheduler_volume_size_bytes > 0.8
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "The store of {{ $labels.pod }} uses {{ $value | humanizePercentage }} of the space available to it on its volume. When space is short, new jobs are refused."
      runbook_url: docs/monitoring.md#daprschedulervolumealmostfull
  - alert: DaprSchedulerOutOfSpace
    expr: dapr_scheduler_volume_short == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "The volume of {{ $labels.pod }} is short of space, so the scheduler refuses new jobs."
      runbook_url: docs/monitoring.md#daprscheduleroutofspace
  - alert: DaprSchedulerClockWrong
    # After a jump of the clock, the offset lasts only 10 s.
    expr: abs(dapr_scheduler_clock_offset_seconds) > 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "The clock of {{ $labels.pod }} differs by {{ $value }} s from the other replicas' clocks."
      runbook_url: docs/monitoring.md#daprschedulerclockwrong

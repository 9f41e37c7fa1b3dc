# `make golden` writes files/dashboards/dapr-applications.json from this. checks/chart/tests/chart/dashboards.rs has the format.
title: Dapr applications
variables:
  namespace: label_values(dapr_http_server_request_count, namespace)
  app_id: label_values(dapr_http_server_request_count{namespace=~"$namespace"}, app_id)
rows:
  HTTP:
  - title: Requests to the sidecar
    unit: reqps
    queries:
      '{{app_id}} {{status}}': sum by (app_id, status) (rate(dapr_http_server_request_count{$selected}[$__rate_interval]))
  - title: Calls of the application by its sidecar, p95
    unit: ms
    queries:
      '{{app_id}}': histogram_quantile(0.95, sum by (app_id, le) (rate(dapr_http_client_roundtrip_latency_bucket{$selected}[$__rate_interval])))

  Publish and subscribe:
  - title: Published messages
    unit: ops
    queries:
      '{{app_id}} {{topic}} success={{success}}': sum by (app_id, topic, success) (rate(dapr_component_pubsub_egress_count{$selected}[$__rate_interval]))
  - title: Received messages
    unit: ops
    queries:
      '{{app_id}} {{topic}} {{process_status}}': sum by (app_id, topic, process_status) (rate(dapr_component_pubsub_ingress_count{$selected}[$__rate_interval]))

  State:
  - title: Operations
    unit: ops
    queries:
      '{{component}} {{operation}} success={{success}}': sum by (component, operation, success) (rate(dapr_component_state_count{$selected}[$__rate_interval]))
  - title: Duration of operations, p95
    unit: ms
    queries:
      '{{component}} {{operation}}': histogram_quantile(0.95, sum by (component, operation, le) (rate(dapr_component_state_latencies_bucket{$selected}[$__rate_interval])))

  Workflows:
  - title: Workflows that have ended
    help: The status recoverable is a turn that has failed and is repeated.
    unit: ops
    queries:
      '{{workflow_name}} {{status}}': sum by (workflow_name, status) (rate(dapr_runtime_workflow_execution_count{$selected}[$__rate_interval]))
  - title: Activities
    unit: ops
    queries:
      '{{activity_name}} {{status}}': sum by (activity_name, status) (rate(dapr_runtime_workflow_activity_execution_count{$selected}[$__rate_interval]))
  - title: Duration of activities, p95
    unit: ms
    queries:
      '{{activity_name}}': histogram_quantile(0.95, sum by (activity_name, le) (rate(dapr_runtime_workflow_activity_execution_latency_bucket{$selected}[$__rate_interval])))
  - title: Due jobs without a sidecar
    help: Steps of workflows, jobs and reminders of the selected namespaces. The command kubectl dapr apps names the apps.
    queries:
      due: sum(dapr_scheduler_jobs_without_sidecar{app_namespace=~"$namespace"}) or vector(0)

  Actors and injection:
  - title: Pending calls of actors
    help: Calls that run or wait for their turn. Sidecars have no metric of the number of active actors.
    queries: {'{{actor_type}}': 'sum by (actor_type) (dapr_runtime_actor_pending_actor_calls{$selected})'}
  - title: Reminders of actors
    unit: ops
    queries:
      '{{actor_type}} success={{success}}': sum by (actor_type, success) (rate(dapr_runtime_actor_reminders_fired_total{$selected}[$__rate_interval]))
  - title: Requests to the injector
    help: Of all namespaces and applications.
    unit: reqps
    queries: {requests: 'sum(rate(dapr_sidecar_injection_requests_total[$__rate_interval]))'}

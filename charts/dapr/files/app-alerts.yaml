# Alerts for apps whose requests only fail, from the metrics of their sidecars.
# `global.prometheus.alerts.apps` adds them to the PrometheusRule of alerts.yaml.
groups:
- name: dapr-apps
  rules:
  - alert: DaprComponentFails
    expr: |-
      sum by (namespace, component) (
        rate(dapr_component_state_count{success="false",operation!="transaction"}[2m]) > 0
        or rate(dapr_component_pubsub_egress_count{success="false"}[2m]) > 0
        or rate(dapr_component_pubsub_egress_bulk_count{success="false"}[2m]) > 0
        or rate(dapr_component_input_binding_count{success="false"}[2m]) > 0
        or rate(dapr_component_configuration_count{success="false"}[2m]) > 0
        or rate(dapr_component_conversation_count{success="false"}[2m]) > 0
        or rate(dapr_component_crypto_count{success="false"}[2m]) > 0
      ) > 0
      unless sum by (namespace, component) (
        rate(dapr_component_state_count{success="true"}[2m]) > 0
        or rate(dapr_component_pubsub_egress_count{success="true"}[2m]) > 0
        or rate(dapr_component_pubsub_egress_bulk_count{success="true"}[2m]) > 0
        or rate(dapr_component_input_binding_count{success="true"}[2m]) > 0
        or rate(dapr_component_configuration_count{success="true"}[2m]) > 0
        or rate(dapr_component_conversation_count{success="true"}[2m]) > 0
        or rate(dapr_component_crypto_count{success="true"}[2m]) > 0
      ) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Every request of the Component {{ $labels.component }} in the namespace {{ $labels.namespace }} fails."
      runbook_url: docs/monitoring.md#daprcomponentfails
  - alert: DaprMessagesFail
    expr: |-
      sum by (namespace, app_id, topic) (rate(dapr_component_pubsub_ingress_count{status="retry"}[2m]) or rate(dapr_component_pubsub_ingress_bulk_event_count{process_status="retry"}[2m])) > 0
      unless sum by (namespace, app_id, topic) (rate(dapr_component_pubsub_ingress_count{status="success"}[2m]) or rate(dapr_component_pubsub_ingress_bulk_event_count{process_status="success"}[2m])) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.app_id }} in the namespace {{ $labels.namespace }} fails on the messages of {{ $labels.topic }}, and accepts none."
      runbook_url: docs/monitoring.md#daprmessagesfail
  - alert: DaprCallsFail
    expr: |-
      sum by (namespace, dst_app_id) (rate(dapr_runtime_service_invocation_req_sent_total{type!="streaming"}[2m])) > 0
      unless sum by (namespace, dst_app_id) (label_replace(
        rate(dapr_runtime_service_invocation_res_recv_total{status=~"[1-4]..|[0135-9]|1[016]"}[10m]), "dst_app_id", "$1", "src_app_id", "(.+)")
      ) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "No call to {{ $labels.dst_app_id }} from the namespace {{ $labels.namespace }} succeeds."
      runbook_url: docs/monitoring.md#daprcallsfail
  - alert: DaprRequestsFail
    expr: |-
      sum by (namespace, app_id, api) (
        label_replace(rate(dapr_http_server_request_count{path=~"/v1[^/]*/(actors|workflows|lock|invoke|state|publish)/.+",status=~"5..|401"}[2m]),
          "api", "$1", "path", "/[^/]*/([^/]+/[^/]+).*")
        or label_replace(rate(dapr_grpc_io_server_completed_rpcs{grpc_server_method=~".*Dapr/(InvokeActor|GetActorState|StartWorkflow|TryLock|InvokeService).*",grpc_server_status=~"Unknown|DeadlineExceeded|Internal|Unavailable"}[2m]),
          "api", "$1", "grpc_server_method", ".*/(.+)")
      ) > 0
      unless sum by (namespace, app_id, api) (
        label_replace(rate(dapr_http_server_request_count{path=~"/v1[^/]*/(actors|workflows|lock|invoke|state|publish)/.+",status!~"5..|401"}[2m]),
          "api", "$1", "path", "/[^/]*/([^/]+/[^/]+).*")
        or label_replace(rate(dapr_grpc_io_server_completed_rpcs{grpc_server_method=~".*Dapr/(InvokeActor|GetActorState|StartWorkflow|TryLock|InvokeService).*",grpc_server_status!~"Unknown|DeadlineExceeded|Internal|Unavailable"}[2m]),
          "api", "$1", "grpc_server_method", ".*/(.+)")
      ) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Every request of {{ $labels.app_id }} in the namespace {{ $labels.namespace }} to its sidecar's API {{ $labels.api }} fails."
      runbook_url: docs/monitoring.md#daprrequestsfail

global:
  tag: "1.19.0"
  prometheus:
    enabled: false
  actors:
    enabled: false
  scheduler:
    enabled: false
  mtls:
    enabled: false
    mountSentryVolume: false
dapr_operator:
  serviceReconciler:
    enabled: false
dapr_rbac:
  secretReader:
    enabled: false
dapr_sidecar_injector:
  enabled: false

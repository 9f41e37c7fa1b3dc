global:
  tag: "1.19.0"
  rbac:
    namespaced: true
  reminders:
    serviceName: scheduler
dapr_config:
  dapr_config_chart_included: false
dapr_scheduler:
  cluster:
    inMemoryStorage: true

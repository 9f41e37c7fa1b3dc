global:
  tag: "1.19.0"
  ha:
    enabled: true
  scheduler:
    placement:
      enabled: true
dapr_scheduler:
  implementation: upstream
dapr_sentry:
  extraArgs: ["--jwt-ttl=48h", "--log-level=debug"]

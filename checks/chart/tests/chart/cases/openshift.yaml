global:
  tag: "1.19.0"
dapr_placement:
  fsGroup: null
dapr_scheduler:
  securityContext:
    fsGroup: null

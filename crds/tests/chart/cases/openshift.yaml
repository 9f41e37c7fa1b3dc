global:
  tag: "1.18.3"
dapr_placement:
  fsGroup: null
dapr_scheduler:
  securityContext:
    fsGroup: null

global:
  tag: "1.19.0"
  dnsSuffix: ".hq.example"
  issuerFilenames:
    ca: root.pem
  ha:
    enabled: true
    topologyKey: kubernetes.io/hostname
    podAntiAffinityPolicy: requiredDuringSchedulingIgnoredDuringExecution
    disruption:
      minimumAvailable: 1
      maximumUnavailable: "25%"
dapr_placement:
  volumeclaims:
    storageSize: 2Gi
    storageClassName: fast
dapr_sentry:
  oidc:
    enabled: true
    tls:
      enabled: false

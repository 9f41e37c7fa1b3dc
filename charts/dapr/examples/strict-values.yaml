# For clusters that enforce the Pod Security level `restricted`, and whose policies demand
# memory limits, limits for emptyDirs and explicit tokens. docs/platforms.md explains each part.
# In an umbrella chart, all of this goes below the key `dapr`.
global:
  emptyDirSizeLimit: 1Gi
  explicitTokenMounts: true
  # If a policy generates disruption budgets or VerticalPodAutoscalers, put its opt-out here.
  workloadAnnotations: {}

# The limits are estimates for 1,000 sidecars. The hooks of an upgrade get those of the operator.
dapr_operator:
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

dapr_sentry:
  resources:
    requests: {cpu: 100m, memory: 32Mi}
    limits: {memory: 256Mi}

dapr_placement:
  resources:
    requests: {cpu: 100m, memory: 32Mi}
    limits: {memory: 512Mi}

dapr_scheduler:
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 2Gi}
  backup:
    resources:
      requests: {cpu: 25m, memory: 32Mi}
      limits: {memory: 512Mi}
  # This volume has no jobs, so it need not keep a node from being removed.
  # Leave this out with cluster.inMemoryStorage, where the jobs end with the pods.
  statefulsetAnnotations:
    cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: dapr-scheduler-writeable-identity

dapr_sidecar_injector:
  resources:
    requests: {cpu: 100m, memory: 32Mi}
    limits: {memory: 256Mi}
    sidecarContainer:
      requests: {cpu: 100m, memory: 64Mi}
      limits: {memory: 256Mi}
  sidecarGoMemLimit: true
  sidecarDropALLCapabilities: true
  annotationDefaults:
    dapr.io/sidecar-seccomp-profile-type: RuntimeDefault
    # The sidecar then needs no token for the API server. An app that reads from the secret
    # store `kubernetes` must set this annotation to "false".
    dapr.io/disable-builtin-k8s-secret-store: "true"

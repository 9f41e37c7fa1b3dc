# Values for production, on a cluster with at least three nodes. docs/production.md explains each part.
# Create the claim `scheduler-backups` first. In an umbrella chart, all of this goes below the key `dapr`.
global:
  ha:
    enabled: true
    # No two replicas of placement or of the scheduler share a node. If your nodes are in three
    # zones, use topology.kubernetes.io/zone.
    topologyKey: kubernetes.io/hostname
    podAntiAffinityPolicy: requiredDuringSchedulingIgnoredDuringExecution
  priorityClassName: system-cluster-critical

dapr_sidecar_injector:
  sidecarGoMemLimit: true

dapr_scheduler:
  backup:
    schedule: "17 3 * * *"
    existingClaim: scheduler-backups

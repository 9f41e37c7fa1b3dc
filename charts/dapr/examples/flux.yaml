# Installs and upgrades this control plane with Flux. To replace upstream's, begin with flux-takeover.yaml.
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata: {name: dapr-control-plane, namespace: flux-system}
spec:
  type: oci
  url: oci://registry.example.com/dapr/charts # where `make publish` has put the chart
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: dapr, namespace: flux-system}
spec:
  interval: 10m
  releaseName: dapr
  targetNamespace: dapr-system
  storageNamespace: dapr-system
  chart:
    spec:
      chart: dapr
      version: "~1.19"
      sourceRef: {kind: HelmRepository, name: dapr-control-plane}
  timeout: 15m # the hooks of an upgrade may take ten minutes
  install:
    createNamespace: true
  upgrade:
    remediation: {retries: 3}
  values:
    global:
      ha: {enabled: true}

# Replaces upstream's control plane with Flux. Keep the name, the namespace, releaseName, targetNamespace and
# storageNamespace of your HelmRelease, also if they are unset: after a change Flux uninstalls upstream's release, and with
# it the certificate authority. Keep your values too, but not dapr_sentry.trustDomain.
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
  upgrade:
    # No automatic rollback, because upstream's scheduler would lack the newer jobs.
    remediation: {retries: 0, remediateLastFailure: false}
  values: {} # yours

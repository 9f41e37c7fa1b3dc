# https://github.com/dapr/dapr/issues/5916
# The test lowers the level instead of setting the Helm value.
# fault: vault-door PodsRefused sidecarDropALLCapabilities
apiVersion: v1
kind: Namespace
metadata:
  name: broken-restricted
  labels: {pod-security.kubernetes.io/enforce: restricted} # wrong
  labels: {pod-security.kubernetes.io/enforce: privileged} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: vault-door}
spec:
  selector: {matchLabels: {app: vault-door}}
  template:
    metadata:
      labels: {app: vault-door}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: vault-door
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}

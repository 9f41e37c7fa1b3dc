## Actor types are not checked.
# listed: Pod Deployment
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies: {timeouts: {short: 5s}}
  targets:
    apps:
      paymnts: {timeout: short} # wrong
      payments: {timeout: short} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: payments}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: payments
    spec:
      containers: [{name: app, image: payments}]

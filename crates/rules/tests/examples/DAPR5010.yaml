## Workloads whose images differ only in registry or tag are versions of one app.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
    spec:
      containers: [{name: app, image: cart}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: orders}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart # wrong
        dapr.io/app-id: orders # right
    spec:
      containers: [{name: app, image: orders}]

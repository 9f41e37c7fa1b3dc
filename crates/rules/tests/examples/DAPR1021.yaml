apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: nightly}
spec:
  type: bindings.cron
  version: v1
  metadata:
    - {name: schedule, value: "@daily"}
scopes: [cart]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  replicas: 3 # wrong
  replicas: 1 # right
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app-port: "8080"
    spec:
      containers: [{name: app, image: cart}]

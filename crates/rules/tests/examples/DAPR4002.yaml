# listed: Pod Deployment
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  tracing: {samplingRate: "1"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/config: settings # right
    spec:
      containers: [{name: app, image: cart}]

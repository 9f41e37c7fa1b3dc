## [The injector](injector.md) lists the annotations and their types.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/sidecar-memory-limit: 512MB # wrong
        dapr.io/sidecar-memory-limit: 512Mi # right
    spec:
      containers: [{name: app, image: cart}]

apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app-health-check-path: /ready
        dapr.io/enable-app-health-check: "true" # right
    spec:
      containers: [{name: app, image: cart}]

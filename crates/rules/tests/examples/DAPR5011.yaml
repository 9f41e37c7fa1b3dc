apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app-ssl: "true" # wrong
        dapr.io/app-protocol: https # right
    spec:
      containers: [{name: app, image: cart}]

## Ports, mounts, requests and limits, health checks and the network of the host are checked.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app-port: "3500" # wrong
        dapr.io/app-port: "8080" # right
    spec:
      containers: [{name: app, image: cart}]

## A pod that declares no port at all is not reported.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app-port: "80" # wrong
        dapr.io/app-port: "8080" # right
    spec:
      containers: [{name: app, image: cart, ports: [{containerPort: 8080}]}]

## It applies to Dapr's resources, and to the annotations `dapr.io/*` of pods.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app-port: 8080 # wrong
        dapr.io/app-port: "8080" # right
    spec:
      containers: [{name: app, image: cart}]

## It is an error if the pod gets no sidecar because of it, and a note if no annotation is similar.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/app_port: "8080" # wrong
        dapr.io/app-port: "8080" # right
    spec:
      containers: [{name: app, image: cart}]

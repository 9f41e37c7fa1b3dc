apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/volume-mounts: certs:/certs
    spec:
      volumes: [{name: certs, secret: {secretName: certs}}] # right
      containers: [{name: app, image: cart}]

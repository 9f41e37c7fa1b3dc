apiVersion: apps/v1
kind: Deployment
metadata:
  name: cart
  annotations: {dapr.io/enabled: "true", dapr.io/app-id: cart} # wrong
spec:
  template:
    metadata: {annotations: {dapr.io/enabled: "true", dapr.io/app-id: cart}} # right
    spec:
      containers: [{name: app, image: cart}]

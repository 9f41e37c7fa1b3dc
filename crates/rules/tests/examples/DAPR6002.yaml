apiVersion: dapr.io/v1alpha1
kind: HTTPEndpoint
metadata: {name: cart} # wrong
metadata: {name: partner-cart} # right
spec:
  baseUrl: https://cart.example.com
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
    spec:
      containers: [{name: app, image: cart}]

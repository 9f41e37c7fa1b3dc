apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: Cart.Api # wrong
        dapr.io/app-id: cart-api # right
    spec:
      containers: [{name: app, image: cart}]

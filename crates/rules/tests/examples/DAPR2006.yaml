apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {default: /orders}
scopes: [cart]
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
        dapr.io/app-port: "8080" # right
    spec:
      containers: [{name: app, image: cart}]

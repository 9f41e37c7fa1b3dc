# listed: Pod Deployment
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: orders}
spec:
  type: state.in-memory
  version: v1
  metadata: []
scopes: [order-servce] # wrong
scopes: [order-service] # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: order-service}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: order-service
    spec:
      containers: [{name: app, image: order-service}]

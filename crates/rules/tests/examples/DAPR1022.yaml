# listed: Pod Deployment
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.in-memory
  version: v1
  metadata:
    - {name: subscriptionScopes, value: crat=orders} # wrong
    - {name: subscriptionScopes, value: cart=orders} # right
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

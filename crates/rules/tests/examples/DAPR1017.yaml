## Only the sidecars know the actor types, so `kubectl dapr describe app` finds this, and `analyze` does not.
# listed: Component
# actors: cart Cart
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: actorStateStore, value: "true"} # right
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

## Only placement knows the actor types, so this rule needs the cluster. The sidecars that registered them started
## before the store went away.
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

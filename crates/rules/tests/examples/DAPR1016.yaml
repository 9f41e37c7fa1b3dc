apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.in-memory
  version: v1
  metadata:
    - {name: actorStateStore, value: "true"}
scopes: [cart] # right
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: orders}
spec:
  type: state.in-memory
  version: v1
  metadata:
    - {name: actorStateStore, value: "true"}
scopes: [orders]

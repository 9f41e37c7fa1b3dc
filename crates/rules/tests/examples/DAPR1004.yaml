apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.in-memory
  version: v1 # right
  metadata: []

## The API server drops such a field, unless the client asks for strict validation. Without `scopes`, every app of the
## namespace loads the Component. In a cluster the field is found in what `kubectl apply` recorded.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.in-memory
  version: v1
  metadata: []
scope: [cart] # wrong
scopes: [cart] # right

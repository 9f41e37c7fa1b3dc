## Any other text is a valid prefix, so only one that resembles a strategy is reported.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.in-memory
  version: v1
  metadata:
    - {name: keyPrefix, value: app-id} # wrong
    - {name: keyPrefix, value: appid} # right

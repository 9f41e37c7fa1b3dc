## A type without a similar one is only a warning, because it may be a pluggable component. There is no finding for it
## if the Component has `dapr.io/component-container`, or an app of the namespace has `dapr.io/pluggable-components`.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.reddis # wrong
  type: state.redis # right
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}

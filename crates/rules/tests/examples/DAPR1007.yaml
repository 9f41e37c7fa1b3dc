apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: dialTimeout, value: 5 seconds} # wrong
    - {name: dialTimeout, value: 5s} # right

apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: redisPassword, value: example} # wrong
    - {name: redisPassword, secretKeyRef: {name: valkey, key: password}} # right

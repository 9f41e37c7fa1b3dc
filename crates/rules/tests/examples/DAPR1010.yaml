## A reference without `key` means the key with the name of the Secret.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: redisPassword, secretKeyRef: {name: valkey, key: pasword}} # wrong
    - {name: redisPassword, secretKeyRef: {name: valkey, key: password}} # right
---
apiVersion: v1
kind: Secret
metadata: {name: valkey}
stringData: {password: example}

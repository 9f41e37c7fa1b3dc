# listed: Component
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: redisPassword, secretKeyRef: {name: valkey, key: password}}
auth: {secretStore: vualt} # wrong
auth: {secretStore: vault} # right
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: vault}
spec:
  type: secretstores.local.env
  version: v1
  metadata: []

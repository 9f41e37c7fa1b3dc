## `echo` and most editors end a line with a newline. A value of several lines, such as a certificate, and JSON may have one.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec:
  type: state.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: redisPassword, secretKeyRef: {name: valkey, key: password}}
---
apiVersion: v1
kind: Secret
metadata: {name: valkey}
data: {password: ZXhhbXBsZQo=} # wrong
data: {password: ZXhhbXBsZQ==} # right

# The Subscription stays as it is.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec: {type: state.in-memory, version: v1, metadata: []}
scopes: [order-service]
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: orders}
spec:
  type: state.redis
  version: v1
  metadata:
  - {name: redisHost, value: "valkey.cache.svc:6379"}
  - {name: redisPassword, secretKeyRef: {name: absent, key: password}}
scopes: [order-service]
---
apiVersion: v1
kind: Secret
metadata: {name: absent}
stringData: {password: unused}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec: {type: pubsub.in-memory, version: v1, metadata: []}
---
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies: {timeouts: {general: 5s}, retries: {few: {maxRetries: 3}}}
  targets: {apps: {web: {retry: few, timeout: general}}}
scopes: [order-service]

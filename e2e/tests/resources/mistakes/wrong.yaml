apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts}
spec: {type: state.reddis, version: v1, metadata: []}
scopes: [order-service]
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: orders}
spec:
  type: state.redis
  version: v1
  metadata:
  - {name: redisHots, value: "valkey.cache.svc:6379"}
  - {name: redisPassword, secretKeyRef: {name: absent, key: password}}
scopes: [order-servce]
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: new-orders}
spec: {pubsubname: events, topic: orders, routes: {default: /orders}}
scopes: [order-service]
---
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies: {timeouts: {general: 5 seconds}}
  targets: {apps: {web: {retry: few, timeout: general}}}
scopes: [order-service]

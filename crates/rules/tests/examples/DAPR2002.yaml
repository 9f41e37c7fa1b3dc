apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {default: /orders}
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: audit}
spec:
  pubsubname: events
  topic: orders # wrong
  topic: payments # right
  routes: {default: /audit}
scopes: [audit]

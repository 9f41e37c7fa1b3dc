apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.in-memory
  version: v1
  metadata:
    - {name: allowedTopics, value: payments} # wrong
    - {name: allowedTopics, value: "payments,orders"} # right
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {default: /orders}

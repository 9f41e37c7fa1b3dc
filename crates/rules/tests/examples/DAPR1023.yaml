## Subscriptions in the code of an app are not seen.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
spec:
  type: pubsub.redis
  version: v1
  metadata:
    - {name: redisHost, value: "valkey:6379"}
    - {name: consumerID, value: shop} # wrong
---
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {default: /orders}
scopes: [billing, shipping]

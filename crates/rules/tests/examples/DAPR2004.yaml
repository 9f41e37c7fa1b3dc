apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes:
    rules: [{match: event.data.express, path: /express}]
    default: /orders # right

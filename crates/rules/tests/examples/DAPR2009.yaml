## v1alpha1 cannot express rules, so a change in that version keeps them. The rule compares a file with the cluster.
# stored: 1
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {rules: [{match: event.data.express, path: /express}], default: /orders}
---
apiVersion: dapr.io/v1alpha1 # wrong
apiVersion: dapr.io/v2alpha1 # right
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  route: /orders

## `spec.route` and `spec.scopes` are short forms that this control plane's CRD accepts, and upstream's does not.
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  route: /old # wrong
  routes: {default: /orders}

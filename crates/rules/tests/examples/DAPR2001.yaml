# listed: Component
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes: {default: /orders}
--- # right
apiVersion: dapr.io/v1alpha1 # right
kind: Component # right
metadata: {name: events} # right
spec: # right
  type: pubsub.in-memory # right
  version: v1 # right
  metadata: [] # right

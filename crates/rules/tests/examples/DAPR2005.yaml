## The check finds wrong operators, open brackets and quotes, and unknown variables. It does not check types or
## functions.
apiVersion: dapr.io/v2alpha1
kind: Subscription
metadata: {name: orders}
spec:
  pubsubname: events
  topic: orders
  routes:
    rules:
      - path: /express
        match: event.type = "express" # wrong
        match: event.type == "express" # right
    default: /orders

apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies:
    retries:
      slow: {policy: constant, maxInterval: 60s, maxRetries: 3} # wrong
      slow: {policy: constant, duration: 60s, maxRetries: 3} # right
  targets: {}

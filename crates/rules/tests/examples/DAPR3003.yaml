## Durations, kinds of retries, status codes, `trip` and the scope of an actor's circuit breaker are checked.
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies:
    timeouts:
      short: 5 seconds # wrong
      short: 5s # right
  targets: {apps: {payments: {timeout: short}}}

## An explicit `maxRetries: -1` is not reported.
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies:
    retries:
      steady: {policy: constant, duration: 5s} # wrong
      steady: {policy: constant, duration: 5s, maxRetries: 10} # right
  targets: {apps: {payments: {retry: steady}}}

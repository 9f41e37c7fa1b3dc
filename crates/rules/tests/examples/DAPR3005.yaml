apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies:
    retries:
      defaultRetryPolicy: {maxRetries: 3} # wrong
      DefaultRetryPolicy: {maxRetries: 3} # right
  targets: {}

## A sidecar merges all Resiliencies that it gets. So this is a warning unless all those of the namespace are known.
# listed: Resiliency
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies:
    timeouts: {short: 5s}
    retries: {few: {maxRetries: 3}} # right
  targets: {apps: {payments: {timeout: short, retry: few}}}

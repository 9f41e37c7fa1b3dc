apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies: {timeouts: {short: 5s}}
  targets: {apps: {payments: {timeout: short}}}
scopes: [payments] # wrong
scopes: [cart] # right

# Each has an error for the rules, and harms no sidecar.
apiVersion: dapr.io/v1alpha1
kind: Resiliency
metadata: {name: calls}
spec:
  policies: {timeouts: {short: 5s}}
  targets: {apps: {kiosk: {retry: undefined}}}
---
apiVersion: dapr.io/v1alpha1
kind: Configuration
metadata: {name: settings}
spec:
  secrets: {scopes: [{storeName: absent, defaultAccess: deny}]}
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: optional}
spec: {type: state.myredis, version: v1, ignoreErrors: true, metadata: []}

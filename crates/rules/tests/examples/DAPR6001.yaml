## Sidecars before 1.18 reload only Components and Subscriptions, and only with the feature `HotReload`. Later ones reload
## all kinds unless it is off. A change is only a note, because its time may be that of a new label.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: carts, creationTimestamp: "2026-01-01T12:00:00Z"}
spec: {type: state.in-memory, version: v1, metadata: []}
---
apiVersion: v1
kind: Pod
metadata:
  name: cart
  annotations: {dapr.io/enabled: "true", dapr.io/app-id: cart}
spec:
  containers: [{name: app, image: cart}, {name: daprd, image: "daprd:1.17.5"}]
status:
  conditions:
    - {type: Ready, status: "True", lastTransitionTime: "2026-01-01T09:00:00Z"} # wrong
    - {type: Ready, status: "True", lastTransitionTime: "2026-01-01T12:05:00Z"} # right

apiVersion: v1
kind: Pod
metadata:
  name: bare
  annotations: {dapr.io/enabled: "true", dapr.io/inject-pluggable-components: "true"}
spec:
  containers: [{name: app, image: example.com/app:1}]
---
apiVersion: v1
kind: Pod
metadata:
  name: owned
  annotations: {dapr.io/enabled: "true", dapr.io/inject-pluggable-components: "true"}
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web, uid: u-1, controller: true}]
spec:
  containers: [{name: app, image: example.com/app:1}]
---
apiVersion: dapr.io/v1alpha1
kind: Component
metadata:
  name: ledger
  annotations:
    dapr.io/component-container: '{"image": "example.com/ledger:1"}'
spec: {type: state.ledger, version: v1}

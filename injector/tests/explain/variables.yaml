apiVersion: v1
kind: Namespace
metadata:
  name: default
  annotations: {dapr.io/env: PROXY=gate.example}
---
apiVersion: v1
kind: Pod
metadata:
  name: bare
  annotations: {dapr.io/enabled: "true"}
spec:
  containers: [{name: app, image: example.com/app:1}]
---
apiVersion: v1
kind: Pod
metadata:
  name: owned
  annotations: {dapr.io/enabled: "true"}
  ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web, uid: u-1, controller: true}]
spec:
  containers: [{name: app, image: example.com/app:1}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    metadata:
      annotations: {dapr.io/enabled: "true", dapr.io/app-id: web}
    spec:
      containers: [{name: app, image: example.com/app:1}]

## The value "false" says that the app ends its sidecar itself.
apiVersion: batch/v1
kind: Job
metadata: {name: import}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: import
        dapr.io/enable-native-sidecar: "true" # right
    spec:
      containers: [{name: app, image: import}]

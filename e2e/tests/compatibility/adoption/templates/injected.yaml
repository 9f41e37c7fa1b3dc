apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web, revision: "{{ .Release.Revision }}"}
      annotations: {dapr.io/enabled: "true", dapr.io/app-id: web, dapr.io/config: settings}
    spec:
      terminationGracePeriodSeconds: 2
      containers: [{name: app, image: "localhost/fuse/order-service:latest", imagePullPolicy: IfNotPresent}]

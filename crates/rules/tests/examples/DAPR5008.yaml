## The built-in secret store `kubernetes` connects to the API server. The setting of the ServiceAccount counts too.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cart}
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: cart
        dapr.io/disable-builtin-k8s-secret-store: "true" # right
    spec:
      automountServiceAccountToken: false
      containers: [{name: app, image: cart}]

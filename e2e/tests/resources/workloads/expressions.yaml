# The selector consists of an expression and has no labels.
apiVersion: apps/v1
kind: Deployment
metadata: { name: catalog }
spec:
  replicas: 1
  selector:
    matchExpressions: [{ key: workload, operator: In, values: [catalog] }]
  template:
    metadata:
      labels: { workload: catalog }
      annotations: { dapr.io/enabled: "true", dapr.io/app-id: catalog, dapr.io/app-port: "3000" }
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: catalog
          image: localhost/fuse/actor-host:latest
          imagePullPolicy: IfNotPresent
          env: [{ name: LISTEN, value: ":3000" }]

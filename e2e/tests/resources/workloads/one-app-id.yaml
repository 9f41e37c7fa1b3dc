# Two Deployments with the app id `cart`, as a canary controller leaves them: only `cart-primary` has pods.
apiVersion: apps/v1
kind: Deployment
metadata: { name: cart }
spec:
  replicas: 0
  selector: { matchLabels: { app: cart } }
  template:
    metadata: { labels: { app: cart }, annotations: { dapr.io/enabled: "true", dapr.io/app-id: cart } }
    spec: { containers: [{ name: cart, image: "localhost/fuse/order-service:latest", imagePullPolicy: IfNotPresent }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: cart-primary }
spec:
  replicas: 2
  selector: { matchLabels: { app: cart-primary } }
  template:
    metadata: { labels: { app: cart-primary }, annotations: { dapr.io/enabled: "true", dapr.io/app-id: cart } }
    spec:
      terminationGracePeriodSeconds: 5
      containers: [{ name: cart, image: "localhost/fuse/order-service:latest", imagePullPolicy: IfNotPresent }]

# https://github.com/dapr/js-sdk/issues/561
# fault: plain WrongProtocol daprd speaks gRPC
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: events}
scopes: [plain, binary]
spec: {type: pubsub.in-memory, version: v1, metadata: []}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: plain}
spec:
  selector: {matchLabels: {app: plain}}
  template:
    metadata:
      labels: {app: plain}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: plain
        dapr.io/app-port: "8080"
        dapr.io/app-protocol: grpc # wrong
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# The other way round.
# fault: binary WrongProtocol daprd speaks HTTP/1
apiVersion: apps/v1
kind: Deployment
metadata: {name: binary}
spec:
  selector: {matchLabels: {app: binary}}
  template:
    metadata:
      labels: {app: binary}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: binary
        dapr.io/app-port: "8080"
        dapr.io/app-protocol: grpc # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/6564
# fault: sickly AppUnhealthy GET /health
apiVersion: apps/v1
kind: Deployment
metadata: {name: sickly}
spec:
  selector: {matchLabels: {app: sickly}}
  template:
    metadata:
      labels: {app: sickly}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: sickly
        dapr.io/app-port: "8080"
        dapr.io/enable-app-health-check: "true"
        dapr.io/app-health-check-path: /health # wrong
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/docs/issues/2790
# note: agent NoService there is no Service agent-dapr
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata:
      labels: {app: agent}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: agent
        dapr.io/app-port: "8080" # wrong
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent
---
# A Service of the user, which the operator leaves alone.
# fault: hidden ServiceSelectsNoPod hidden-dapr
apiVersion: v1
kind: Service
metadata: {name: hidden-dapr}
spec:
  selector: {app: hiden} # wrong
  selector: {app: hidden} # right
  ports: [{port: 50002}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hidden}
spec:
  selector: {matchLabels: {app: hidden}}
  template:
    metadata:
      labels: {app: hidden}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: hidden
        dapr.io/app-port: "8080"
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/payment-service:latest
        imagePullPolicy: IfNotPresent

# https://github.com/dapr/dapr/issues/6364
# fault: hungry SidecarOutOfMemory at its limit of 8Mi
apiVersion: apps/v1
kind: Deployment
metadata: {name: hungry}
spec:
  selector: {matchLabels: {app: hungry}}
  template:
    metadata:
      labels: {app: hungry}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: hungry
        dapr.io/sidecar-memory-limit: 8Mi # wrong
        dapr.io/sidecar-memory-limit: 256Mi # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/8068
# fault: metered PortInUse :9090
apiVersion: apps/v1
kind: Deployment
metadata: {name: metered}
spec:
  selector: {matchLabels: {app: metered}}
  template:
    metadata:
      labels: {app: metered}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: metered
        dapr.io/metrics-port: "9091" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
        env: [{name: LISTEN, value: ":9090"}]
---
# https://github.com/dapr/dapr/issues/8320
# fault: unset NoConfiguration daprd exited with 1
apiVersion: apps/v1
kind: Deployment
metadata: {name: unset}
spec:
  selector: {matchLabels: {app: unset}}
  template:
    metadata:
      labels: {app: unset}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: unset
        dapr.io/config: tracing # wrong
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/4270
# fault: debugged UnknownFlag remove dapr.io/enable-debug
apiVersion: apps/v1
kind: Deployment
metadata: {name: debugged}
spec:
  selector: {matchLabels: {app: debugged}}
  template:
    metadata:
      labels: {app: debugged}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: debugged
        dapr.io/enable-debug: "true" # wrong
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/4932
# fault: bare DAPR5001 no sidecar is injected
apiVersion: apps/v1
kind: Deployment
metadata:
  name: bare
  annotations: {dapr.io/enabled: "true", dapr.io/app-id: bare} # wrong
spec:
  selector: {matchLabels: {app: bare}}
  template:
    metadata:
      labels: {app: bare}
      annotations:
        team: shop
        dapr.io/enabled: "true" # right
        dapr.io/app-id: bare # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent

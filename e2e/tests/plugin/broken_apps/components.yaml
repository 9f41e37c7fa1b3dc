# A server is down.
# fault: billing ComponentFailed the Component ledger fails to start: redis store: error connecting
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: ledger}
scopes: [billing]
spec: {type: state.redis, version: v1, metadata: [{name: redisHost, value: "127.0.0.1:21998"}]} # wrong
spec: {type: state.in-memory, version: v1, metadata: []} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  selector: {matchLabels: {app: billing}}
  template:
    metadata:
      labels: {app: billing}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: billing
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/2449
# fault: patient ComponentHangs not loaded yet: slow
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: slow}
scopes: [patient]
spec: {type: state.in-memory, version: v1, metadata: []} # right
spec: # wrong
  type: state.redis # wrong
  version: v1 # wrong
  initTimeout: 1h # wrong
  metadata: # wrong
  - {name: redisHost, value: "127.0.0.1:21998"} # wrong
  - {name: redisMaxRetries, value: "10000"} # wrong
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: patient}
spec:
  selector: {matchLabels: {app: patient}}
  template:
    metadata:
      labels: {app: patient}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: patient
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/6483
# fault: tokenless ComponentFailed the Component kubernetes fails to start
apiVersion: apps/v1
kind: Deployment
metadata: {name: tokenless}
spec:
  selector: {matchLabels: {app: tokenless}}
  template:
    metadata:
      labels: {app: tokenless}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: tokenless
        dapr.io/disable-builtin-k8s-secret-store: "true" # right
    spec:
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/7326
# fault: keyless DAPR1009 Component locked
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: locked}
scopes: [keyless]
spec: {type: state.in-memory, version: v1, metadata: [{name: keyPrefix, secretKeyRef: {name: absent, key: prefix}}]} # wrong
spec: {type: state.in-memory, version: v1, metadata: []} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: keyless}
spec:
  selector: {matchLabels: {app: keyless}}
  template:
    metadata:
      labels: {app: keyless}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: keyless
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent
---
# https://github.com/dapr/dapr/issues/9214
# fault: guarded ComponentFailed the Component gate fails to start
apiVersion: dapr.io/v1alpha1
kind: Component
metadata: {name: gate}
scopes: [guarded]
spec: {type: middleware.http.gate, version: v1, metadata: []} # wrong
spec: {type: state.in-memory, version: v1, metadata: []} # right
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: guarded}
spec:
  selector: {matchLabels: {app: guarded}}
  template:
    metadata:
      labels: {app: guarded}
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: guarded
        restarted: "yes" # right
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: localhost/fuse/order-service:latest
        imagePullPolicy: IfNotPresent

# Pods that host an actor type, and pods that only call its actors. `e2e actors`
# creates them in a namespace for each version of the sidecar.
apiVersion: dapr.io/v1alpha1
kind: Component
metadata:
  name: statestore
spec:
  type: state.redis
  version: v1
  metadata:
    - name: redisHost
      value: valkey.cache.svc:6379
    - name: redisPassword
      secretKeyRef:
        name: valkey-credentials
        key: password
    - name: actorStateStore
      value: "true"
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: actor-host
spec:
  replicas: 1
  selector:
    matchLabels:
      app: actor-host
  template:
    metadata:
      labels:
        app: actor-host
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: "actor-host"
        dapr.io/app-port: "8080"
        dapr.io/log-level: "info"
        dapr.io/sidecar-cpu-request: "40m"
        dapr.io/sidecar-cpu-limit: "1"
        dapr.io/sidecar-memory-request: "32Mi"
        dapr.io/sidecar-memory-limit: "256Mi"
        # The kubelet must not restart the sidecar that the benchmark suspends.
        dapr.io/sidecar-liveness-probe-threshold: "60"
    spec:
      terminationGracePeriodSeconds: 20
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
      containers:
        - name: actor-host
          image: localhost/fuse/actor-host:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: VALKEY_PASSWORD
              valueFrom: { secretKeyRef: { name: valkey-credentials, key: password } }
            - name: ACTOR_TYPE
              value: Turns
          ports:
            - containerPort: 8080
          readinessProbe:
            httpGet: { path: /healthz, port: 8080 }
            periodSeconds: 2
          resources:
            requests: { cpu: 20m, memory: 16Mi }
            limits: { memory: 96Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: actor-caller
spec:
  replicas: 3
  selector:
    matchLabels:
      app: actor-caller
  template:
    metadata:
      labels:
        app: actor-caller
      annotations:
        dapr.io/enabled: "true"
        dapr.io/app-id: "actor-caller"
        dapr.io/app-port: "8080"
        dapr.io/log-level: "info"
        dapr.io/sidecar-cpu-request: "40m"
        dapr.io/sidecar-cpu-limit: "1"
        dapr.io/sidecar-memory-request: "32Mi"
        dapr.io/sidecar-memory-limit: "256Mi"
    spec:
      terminationGracePeriodSeconds: 5
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
      containers:
        - name: actor-caller
          image: localhost/fuse/actor-host:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: VALKEY_PASSWORD
              valueFrom: { secretKeyRef: { name: valkey-credentials, key: password } }
          ports:
            - containerPort: 8080
          readinessProbe:
            httpGet: { path: /healthz, port: 8080 }
            periodSeconds: 2
          resources:
            requests: { cpu: 20m, memory: 16Mi }
            limits: { memory: 128Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }

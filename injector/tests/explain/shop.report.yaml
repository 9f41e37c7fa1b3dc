---
# Deployment shop/cart: gets a sidecar
# /daprd --dapr-http-port 3500 --dapr-grpc-port 50001 --dapr-internal-grpc-port 50002 --dapr-listen-addresses '[::1],127.0.0.1' --dapr-public-port 3501 --app-id cart --app-protocol http --log-level info --dapr-graceful-shutdown-seconds -1 --mode kubernetes --control-plane-address dapr-api.dapr-system.svc.cluster.local:443 --sentry-address dapr-sentry.dapr-system.svc.cluster.local:443 --app-port 8080 --enable-metrics --metrics-port 9090 --placement-host-address dapr-placement-server-api.dapr-system.svc.cluster.local:50005 --enable-mtls --scheduler-host-address dapr-scheduler-server-a.dapr-system.svc.cluster.local:443 --scheduler-job-streams 1
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cart
  namespace: shop
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: 'true'
        dapr.io/app-id: cart
        dapr.io/app-port: '8080'
        dapr.io/config: ''
        dapr.io/inject-pluggable-components: 'true'
      labels:
        dapr.io/sidecar-injected: 'true'
        dapr.io/app-id: cart
        dapr.io/metrics-enabled: 'true'
    spec:
      containers:
      - name: cart
        image: example.com/cart:1
        env:
        - name: DAPR_HTTP_PORT
          value: '3500'
        - name: DAPR_GRPC_PORT
          value: '50001'
        - name: APP_PROTOCOL
          value: http
      - image: example.com/ledger:1
        name: ledger
        env:
        - name: DAPR_COMPONENT_SOCKETS_FOLDER
          value: /tmp/dapr-components-sockets
        - name: DAPR_COMPONENTS_SOCKETS_FOLDER
          value: /tmp/dapr-components-sockets
        volumeMounts:
        - mountPath: /tmp/dapr-components-sockets
          name: dapr-components-unix-domain-socket
      - args:
        - /daprd
        - --dapr-http-port
        - '3500'
        - --dapr-grpc-port
        - '50001'
        - --dapr-internal-grpc-port
        - '50002'
        - --dapr-listen-addresses
        - '[::1],127.0.0.1'
        - --dapr-public-port
        - '3501'
        - --app-id
        - cart
        - --app-protocol
        - http
        - --log-level
        - info
        - --dapr-graceful-shutdown-seconds
        - '-1'
        - --mode
        - kubernetes
        - --control-plane-address
        - dapr-api.dapr-system.svc.cluster.local:443
        - --sentry-address
        - dapr-sentry.dapr-system.svc.cluster.local:443
        - --app-port
        - '8080'
        - --enable-metrics
        - --metrics-port
        - '9090'
        - --placement-host-address
        - dapr-placement-server-api.dapr-system.svc.cluster.local:50005
        - --enable-mtls
        - --scheduler-host-address
        - dapr-scheduler-server-a.dapr-system.svc.cluster.local:443
        - --scheduler-job-streams
        - '1'
        env:
        - name: NAMESPACE
          value: shop
        - name: DAPR_TRUST_ANCHORS
          value: (the trust anchors of the installation)
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: DAPR_CONTROLPLANE_NAMESPACE
          value: dapr-system
        - name: DAPR_CONTROLPLANE_TRUST_DOMAIN
          value: cluster.local
        - name: DAPR_COMPONENT_SOCKETS_FOLDER
          value: /tmp/dapr-components-sockets
        - name: DAPR_COMPONENTS_SOCKETS_FOLDER
          value: /tmp/dapr-components-sockets
        image: ghcr.io/dapr/daprd:1.19.3
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 5
          initialDelaySeconds: 180
          periodSeconds: 10
          tcpSocket:
            port: 3501
          timeoutSeconds: 3
        name: daprd
        ports:
        - containerPort: 3500
          name: dapr-http
        - containerPort: 50001
          name: dapr-grpc
        - containerPort: 50002
          name: dapr-internal
        - containerPort: 9090
          name: dapr-metrics
        readinessProbe:
          failureThreshold: 5
          httpGet:
            path: /v1.0/healthz
            port: 3501
          initialDelaySeconds: 1
          periodSeconds: 1
          timeoutSeconds: 1
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          runAsNonRoot: true
        volumeMounts:
        - mountPath: /var/run/secrets/dapr.io/sentrytoken
          name: dapr-identity-token
          readOnly: true
        - mountPath: /tmp/dapr-components-sockets
          name: dapr-components-unix-domain-socket
      volumes:
      - name: dapr-identity-token
        projected:
          defaultMode: 420
          sources:
          - serviceAccountToken:
              audience: spiffe://cluster.local/ns/dapr-system/dapr-sentry
              expirationSeconds: 7200
              path: token
      - emptyDir: {}
        name: dapr-components-unix-domain-socket
---
# StatefulSet default/orders: gets a sidecar
# /daprd --dapr-http-port 3500 --dapr-grpc-port 50001 --dapr-internal-grpc-port 50002 --dapr-listen-addresses '[::1],127.0.0.1' --dapr-public-port 3501 --app-id orders-0 --app-protocol http --log-level info --dapr-graceful-shutdown-seconds -1 --mode kubernetes --control-plane-address dapr-api.dapr-system.svc.cluster.local:443 --sentry-address dapr-sentry.dapr-system.svc.cluster.local:443 --enable-metrics --metrics-port 9090 --placement-host-address dapr-placement-server-api.dapr-system.svc.cluster.local:50005 --enable-mtls --scheduler-host-address dapr-scheduler-server-a.dapr-system.svc.cluster.local:443 --scheduler-job-streams 1
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orders
spec:
  template:
    metadata:
      annotations:
        dapr.io/enabled: 'true'
      labels:
        dapr.io/sidecar-injected: 'true'
        dapr.io/app-id: orders-0
        dapr.io/metrics-enabled: 'true'
    spec:
      containers:
      - name: orders
        image: example.com/orders:1
        env:
        - name: DAPR_HTTP_PORT
          value: '3500'
        - name: DAPR_GRPC_PORT
          value: '50001'
        - name: APP_PROTOCOL
          value: http
      - args:
        - /daprd
        - --dapr-http-port
        - '3500'
        - --dapr-grpc-port
        - '50001'
        - --dapr-internal-grpc-port
        - '50002'
        - --dapr-listen-addresses
        - '[::1],127.0.0.1'
        - --dapr-public-port
        - '3501'
        - --app-id
        - orders-0
        - --app-protocol
        - http
        - --log-level
        - info
        - --dapr-graceful-shutdown-seconds
        - '-1'
        - --mode
        - kubernetes
        - --control-plane-address
        - dapr-api.dapr-system.svc.cluster.local:443
        - --sentry-address
        - dapr-sentry.dapr-system.svc.cluster.local:443
        - --enable-metrics
        - --metrics-port
        - '9090'
        - --placement-host-address
        - dapr-placement-server-api.dapr-system.svc.cluster.local:50005
        - --enable-mtls
        - --scheduler-host-address
        - dapr-scheduler-server-a.dapr-system.svc.cluster.local:443
        - --scheduler-job-streams
        - '1'
        env:
        - name: NAMESPACE
          value: default
        - name: DAPR_TRUST_ANCHORS
          value: (the trust anchors of the installation)
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: DAPR_CONTROLPLANE_NAMESPACE
          value: dapr-system
        - name: DAPR_CONTROLPLANE_TRUST_DOMAIN
          value: cluster.local
        image: ghcr.io/dapr/daprd:1.19.3
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 5
          initialDelaySeconds: 180
          periodSeconds: 10
          tcpSocket:
            port: 3501
          timeoutSeconds: 3
        name: daprd
        ports:
        - containerPort: 3500
          name: dapr-http
        - containerPort: 50001
          name: dapr-grpc
        - containerPort: 50002
          name: dapr-internal
        - containerPort: 9090
          name: dapr-metrics
        readinessProbe:
          failureThreshold: 5
          httpGet:
            path: /v1.0/healthz
            port: 3501
          initialDelaySeconds: 1
          periodSeconds: 1
          timeoutSeconds: 1
        resources: {}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          runAsNonRoot: true
        volumeMounts:
        - mountPath: /var/run/secrets/dapr.io/sentrytoken
          name: dapr-identity-token
          readOnly: true
      volumes:
      - name: dapr-identity-token
        projected:
          defaultMode: 420
          sources:
          - serviceAccountToken:
              audience: spiffe://cluster.local/ns/dapr-system/dapr-sentry
              expirationSeconds: 7200
              path: token

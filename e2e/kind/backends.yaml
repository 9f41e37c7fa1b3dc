# The backends, with the Service names in the acceptance manifests. `e2e up` creates the Secret `backend` with the
# passwords in each namespace. They run on the control-plane node, so that tests can stop the workers.
#
# Each container names its command, which the published image and the assembled one both have.
apiVersion: apps/v1
kind: Deployment
metadata: { name: valkey, namespace: cache }
spec:
  selector: { matchLabels: { app: valkey } }
  template:
    metadata: { labels: { app: valkey } }
    spec:
      nodeSelector: { node-role.kubernetes.io/control-plane: "" }
      containers:
        - name: valkey
          image: docker.io/valkey/valkey:9.1.0
          command: [valkey-server, --requirepass, $(PASSWORD), --dir, /data, --save, "", --appendonly, "yes"]
          # Without these events a configuration store cannot report changes.
          args: [--notify-keyspace-events, KEA]
          env:
            - name: PASSWORD
              valueFrom: { secretKeyRef: { name: backend, key: valkey-password } }
          resources: { requests: { cpu: 50m } }
          readinessProbe: { tcpSocket: { port: 6379 }, periodSeconds: 3 }
          volumeMounts: [{ name: data, mountPath: /data }]
      volumes: [{ name: data, emptyDir: {} }]
---
apiVersion: v1
kind: Service
metadata: { name: valkey, namespace: cache }
spec:
  selector: { app: valkey }
  ports: [{ port: 6379 }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: kafka, namespace: messaging }
data:
  server.properties: |
    process.roles=broker,controller
    node.id=1
    controller.quorum.voters=1@localhost:9094
    listeners=CLIENT://:9093,BROKER://localhost:9092,CONTROLLER://localhost:9094
    advertised.listeners=CLIENT://strimzi-kafka-bootstrap.messaging.svc:9093,BROKER://localhost:9092
    listener.security.protocol.map=CLIENT:PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT
    inter.broker.listener.name=BROKER
    controller.listener.names=CONTROLLER
    log.dirs=/data
    offsets.topic.replication.factor=1
    offsets.topic.num.partitions=1
    transaction.state.log.replication.factor=1
    transaction.state.log.min.isr=1
    share.coordinator.state.topic.replication.factor=1
    share.coordinator.state.topic.min.isr=1
    group.initial.rebalance.delay.ms=0
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: kafka, namespace: messaging }
spec:
  selector: { matchLabels: { app: kafka } }
  template:
    metadata: { labels: { app: kafka } }
    spec:
      nodeSelector: { node-role.kubernetes.io/control-plane: "" }
      initContainers:
        - name: format
          image: docker.io/apache/kafka:4.1.0
          command: [java, -XX:TieredStopAtLevel=1, -cp, /opt/kafka/libs/*, kafka.tools.StorageTool, format]
          # The cluster id is any 16 bytes in base64.
          args: [--ignore-formatted, --cluster-id=ZGFwci1lMmUta2Fma2EtMQ, --config=/config/server.properties]
          volumeMounts: &mounts [{ name: config, mountPath: /config }, { name: data, mountPath: /data }]
      containers:
        - name: kafka
          image: docker.io/apache/kafka:4.1.0
          command: [java, -Xms96m, -Xmx256m, -XX:+UseSerialGC, -XX:TieredStopAtLevel=1, -cp, /opt/kafka/libs/*]
          args: [-Dorg.slf4j.simpleLogger.defaultLogLevel=warn, kafka.Kafka, /config/server.properties]
          resources: { requests: { cpu: 50m } }
          readinessProbe: { tcpSocket: { port: 9093 }, periodSeconds: 3 }
          volumeMounts: *mounts
      volumes: [{ name: config, configMap: { name: kafka } }, { name: data, emptyDir: {} }]
---
apiVersion: v1
kind: Service
metadata: { name: strimzi-kafka-bootstrap, namespace: messaging }
spec:
  selector: { app: kafka }
  ports: [{ port: 9093 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: openbao, namespace: security }
spec:
  selector: { matchLabels: { app: openbao } }
  template:
    metadata: { labels: { app: openbao } }
    spec:
      nodeSelector: { node-role.kubernetes.io/control-plane: "" }
      containers:
        - name: openbao
          image: ghcr.io/openbao/openbao:2.7.2
          command: [bao, server, -dev, -dev-no-store-token, "-dev-listen-address=:8200"]
          env:
            - name: BAO_DEV_ROOT_TOKEN_ID
              valueFrom: { secretKeyRef: { name: backend, key: openbao-token } }
            - { name: BAO_API_ADDR, value: "http://localhost:8200" }
          resources: { requests: { cpu: 20m } }
          readinessProbe: { httpGet: { path: /v1/sys/health, port: 8200 }, periodSeconds: 3 }
---
apiVersion: v1
kind: Service
metadata: { name: openbao, namespace: security }
spec:
  selector: { app: openbao }
  ports: [{ port: 8200 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: minio, namespace: storage }
spec:
  selector: { matchLabels: { app: minio } }
  template:
    metadata: { labels: { app: minio } }
    spec:
      nodeSelector: { node-role.kubernetes.io/control-plane: "" }
      # MinIO would read MINIO_PORT and the other variables of its Service.
      enableServiceLinks: false
      containers:
        - name: minio
          # MinIO publishes no image.
          image: localhost/backends/minio:2025.01.20
          command: [minio, server, --certs-dir=/tmp, /data]
          env:
            - name: MINIO_ROOT_USER
              valueFrom: { secretKeyRef: { name: backend, key: minio-access-key } }
            - name: MINIO_ROOT_PASSWORD
              valueFrom: { secretKeyRef: { name: backend, key: minio-secret-key } }
            - { name: MINIO_BROWSER, value: "off" }
            - { name: MINIO_UPDATE, value: "off" }
          resources: { requests: { cpu: 20m } }
          readinessProbe: { httpGet: { path: /minio/health/ready, port: 9000 }, periodSeconds: 3 }
          # A folder in the data folder is a bucket.
          volumeMounts: [{ name: data, mountPath: /data }]
      initContainers:
        # The kubelet creates the folder of a `subPath`.
        - name: bucket
          image: localhost/backends/minio:2025.01.20
          command: [minio, --version]
          volumeMounts: [{ name: data, mountPath: /bucket, subPath: fuse-exports }]
      volumes: [{ name: data, emptyDir: {} }]
---
apiVersion: v1
kind: Service
metadata: { name: minio, namespace: storage }
spec:
  selector: { app: minio }
  ports: [{ port: 9000 }]

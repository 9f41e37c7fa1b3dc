# The test stops these, so it has its own.
apiVersion: apps/v1
kind: Deployment
metadata: {name: cache}
spec:
  selector: {matchLabels: {app: cache}}
  template:
    metadata: {labels: {app: cache}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {node-role.kubernetes.io/control-plane: ""}
      containers:
      - name: valkey
        image: docker.io/valkey/valkey:9.1.0
        command: [valkey-server, --protected-mode, "no", --save, ""]
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 2}
---
apiVersion: v1
kind: Service
metadata: {name: cache}
spec:
  selector: {app: cache}
  ports: [{port: 6379}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: kafka}
data:
  server.properties: |
    process.roles=broker,controller
    node.id=1
    controller.quorum.voters=1@localhost:9094
    listeners=CLIENT://:9092,BROKER://localhost:9093,CONTROLLER://localhost:9094
    advertised.listeners=CLIENT://kafka.failing-apps.svc:9092,BROKER://localhost:9093
    listener.security.protocol.map=CLIENT:PLAINTEXT,BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT
    inter.broker.listener.name=BROKER
    controller.listener.names=CONTROLLER
    log.dirs=/data
    offsets.topic.replication.factor=1
    offsets.topic.num.partitions=1
    group.initial.rebalance.delay.ms=0
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kafka}
spec:
  selector: {matchLabels: {app: kafka}}
  template:
    metadata: {labels: {app: kafka}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {node-role.kubernetes.io/control-plane: ""}   # the only node with this image
      initContainers:
      - name: format
        image: docker.io/apache/kafka:4.1.0
        command: [java, -XX:TieredStopAtLevel=1, -cp, /opt/kafka/libs/*, kafka.tools.StorageTool, format]
        args: [--cluster-id=ZmFpbGluZy1hcHBzLWthZg, --config=/config/server.properties]
        volumeMounts: &mounts [{name: config, mountPath: /config}, {name: data, mountPath: /data}]
      containers:
      - name: kafka
        image: docker.io/apache/kafka:4.1.0
        command: [java, -Xmx256m, -XX:+UseSerialGC, -XX:TieredStopAtLevel=1, -cp, /opt/kafka/libs/*]
        args: [-Dorg.slf4j.simpleLogger.defaultLogLevel=warn, kafka.Kafka, /config/server.properties]
        resources: {requests: {cpu: 50m}}
        readinessProbe: {tcpSocket: {port: 9092}, periodSeconds: 2}
        volumeMounts: *mounts
      volumes: [{name: config, configMap: {name: kafka}}, {name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: kafka}
spec:
  selector: {app: kafka}
  ports: [{port: 9092}]

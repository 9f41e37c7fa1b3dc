dapr_config:
  component: config
  dapr_config_chart_included: true
  dapr_default_system_config_name: daprsystem
  global: &id001
    actors:
      enabled: true
      serviceName: placement
    argoRolloutServiceReconciler:
      enabled: false
    daprControlPlaneOs: linux
    dnsSuffix: .cluster.local
    extraContainers: {}
    extraVolumeMounts: {}
    extraVolumes: {}
    ha:
      disruption:
        maximumUnavailable: 25%
        minimumAvailable: ''
      enabled: false
      podAntiAffinityPolicy: preferredDuringSchedulingIgnoredDuringExecution
      replicaCount: 3
      topologyKey: topology.kubernetes.io/zone
    imagePullPolicy: IfNotPresent
    imagePullSecrets: ''
    initContainers: {}
    issuerFilenames: {}
    k8sLabels:
      app.kubernetes.io/component: '{{ .Values.component }}'
      app.kubernetes.io/managed-by: '{{ .Release.Service }}'
      app.kubernetes.io/name: '{{ .Release.Name }}'
      app.kubernetes.io/part-of: dapr
      app.kubernetes.io/version: '{{ .Values.global.tag }}'
    labels: {}
    logAsJson: false
    mtls:
      allowedClockSkew: 15m
      controlPlaneTrustDomain: cluster.local
      enabled: true
      mountSentryVolume: true
      workloadCertTTL: 24h
    nodeSelector: {}
    operator:
      watchdogCanPatchPodLabels: false
    priorityClassName: ''
    prometheus:
      enabled: true
      port: 9090
    rbac:
      namespaced: false
    registry: ghcr.io/dapr
    reminders:
      serviceName: ''
    scheduler:
      enabled: true
      placement:
        enabled: false
    seccompProfile: ''
    tag: edge
    tolerations: []
dapr_operator:
  apiService:
    annotations: {}
    type: ClusterIP
  component: operator
  debug:
    enabled: false
    initialDelaySeconds: 30000
    port: 40000
  deploymentAnnotations: {}
  extraEnvVars: {}
  fullnameOverride: ''
  global: *id001
  image:
    name: operator
  livenessProbe:
    failureThreshold: 5
    initialDelaySeconds: 180
    periodSeconds: 10
  logLevel: info
  maxPodRestartsPerMinute: 20
  nameOverride: ''
  ports:
    port: 443
    protocol: TCP
    targetPort: 6500
  readinessProbe:
    failureThreshold: 3
    initialDelaySeconds: 1
    periodSeconds: 1
  replicaCount: 1
  resources: {}
  runAsNonRoot: true
  serviceReconciler:
    enabled: true
  watchInterval: '0'
  watchNamespace: ''
  webhookService:
    annotations: {}
    type: ClusterIP
dapr_placement:
  cluster:
    forceInMemoryLog: false
    logStorePath: /var/run/dapr/raft-log
    logStoreWinPath: C:\\raft-log
  component: placement
  debug:
    enabled: false
    initialDelaySeconds: 30000
    port: 40000
  disseminateCoalesceWindow: 0s
  disseminateTimeout: 8s
  extraEnvVars: {}
  fsGroup: 65532
  fullnameOverride: ''
  global: *id001
  ha: false
  image:
    name: placement
  keepAliveTime: 2s
  keepAliveTimeout: 3s
  livenessProbe:
    failureThreshold: 5
    initialDelaySeconds: 180
    periodSeconds: 10
  logLevel: info
  maxActorApiLevel: 10
  metadataEnabled: false
  minActorApiLevel: 0
  nameOverride: ''
  ports:
    apiPort: 50005
    protocol: TCP
    raftRPCPort: 8201
  readinessProbe:
    failureThreshold: 3
    initialDelaySeconds: 1
    periodSeconds: 1
  replicationFactor: 100
  resources: {}
  runAsNonRoot: true
  scaleZero: false
  service:
    annotations: {}
  statefulsetAnnotations: {}
  volumeclaims:
    storageClassName: null
    storageSize: 1Gi
dapr_rbac:
  component: rbac
  global: *id001
  secretReader:
    enabled: true
    namespace: default
  serviceAccount:
    injector:
      annotations: {}
    operator:
      annotations: {}
    placement:
      annotations: {}
    scheduler:
      annotations: {}
    sentry:
      annotations: {}
dapr_scheduler:
  cluster:
    etcdDataDirPath: /var/run/data/dapr-scheduler
    etcdDataDirWinPath: C:\\dapr-scheduler
    inMemoryStorage: false
    storageClassName: ''
    storageSize: 16Gi
  component: scheduler
  debug:
    enabled: false
    initialDelaySeconds: 30000
    port: 40000
  etcdBackendBatchInterval: 100ms
  etcdBackendBatchLimit: 10000
  etcdClientEndpoints: []
  etcdClientPassword: ''
  etcdClientUsername: ''
  etcdCompactionMode: revision
  etcdCompactionRetention: '10000'
  etcdDefragThresholdMB: 100
  etcdEmbed: true
  etcdInitialElectionTickAdvance: false
  etcdMaxSnapshots: 10
  etcdMaxTxnOps: 10000
  etcdMaxWals: 10
  etcdMetrics: basic
  etcdSnapshotCount: 100000
  etcdSpaceQuota: 9.2E
  extraEnvVars: {}
  fullnameOverride: ''
  global: *id001
  image:
    name: scheduler
  livenessProbe:
    failureThreshold: 5
    initialDelaySeconds: 180
    periodSeconds: 10
  logLevel: info
  nameOverride: ''
  ports:
    etcdGRPCClientPort: 2379
    etcdGRPCPeerPort: 2380
    protocol: TCP
  readinessProbe:
    failureThreshold: 3
    initialDelaySeconds: 1
    periodSeconds: 1
  resources: {}
  securityContext:
    fsGroup: 65532
    runAsNonRoot: true
  service:
    annotations: {}
  statefulsetAnnotations: {}
  workers: 2048
dapr_sentry:
  component: sentry
  debug:
    enabled: false
    initialDelaySeconds: 30000
    port: 40000
  deploymentAnnotations: {}
  extraArgs: []
  extraEnvVars: {}
  fullnameOverride: ''
  global: *id001
  image:
    name: sentry
  jwt:
    enabled: false
    issuer: ''
    jwksFilename: ''
    keyFilename: ''
    keyID: ''
    signingAlgorithm: ''
  livenessProbe:
    failureThreshold: 5
    initialDelaySeconds: 180
    periodSeconds: 10
  logLevel: info
  mode: kubernetes
  nameOverride: ''
  oidc:
    allowedHosts: []
    enabled: false
    jwksURI: ''
    pathPrefix: ''
    server:
      port: 9080
    tls:
      certFile: ''
      enabled: true
      keyFile: ''
  ports:
    port: 443
    protocol: TCP
    targetPort: 50001
  readinessProbe:
    failureThreshold: 3
    initialDelaySeconds: 1
    periodSeconds: 1
  replicaCount: 1
  resources: {}
  runAsNonRoot: true
  service:
    annotations: {}
    type: ClusterIP
  tls:
    issuer:
      certPEM: ''
      keyPEM: ''
    root:
      certPEM: ''
    trustDomain: cluster.local
dapr_sidecar_injector:
  allowedServiceAccounts: ''
  allowedServiceAccountsPrefixNames: ''
  component: sidecar-injector
  debug:
    enabled: false
    initialDelaySeconds: 30000
    port: 40000
  deploymentAnnotations: {}
  enableK8sDownwardAPIs: false
  enabled: true
  extraEnvVars: {}
  fullnameOverride: ''
  global: *id001
  healthzPort: 8080
  hostNetwork: false
  ignoreEntrypointTolerations: '[{\"effect\":\"NoSchedule\",\"key\":\"alibabacloud.com/eci\"},{\"effect\":\"NoSchedule\",\"key\":\"azure.com/aci\"},{\"effect\":\"NoSchedule\",\"key\":\"aws\"},{\"effect\":\"NoSchedule\",\"key\":\"huawei.com/cci\"}]'
  image:
    name: daprd
  injectorImage:
    name: injector
  kubeClusterDomain: cluster.local
  livenessProbe:
    failureThreshold: 5
    initialDelaySeconds: 180
    periodSeconds: 10
  logLevel: info
  nameOverride: ''
  namespaceSelector: {}
  nativeSidecar: false
  objectSelector: {}
  readinessProbe:
    failureThreshold: 3
    initialDelaySeconds: 1
    periodSeconds: 1
  replicaCount: 1
  resources: {}
  runAsNonRoot: true
  service:
    annotations: {}
    type: ClusterIP
  sidecarDropALLCapabilities: false
  sidecarImagePullPolicy: IfNotPresent
  sidecarReadOnlyRootFilesystem: true
  sidecarRunAsNonRoot: true
  webhookFailurePolicy: Ignore
global: *id001

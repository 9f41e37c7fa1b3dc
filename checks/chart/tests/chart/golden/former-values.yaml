valuesVersion: "1.19.3"
global:
  registry: ghcr.io/dapr
  tag: "1.19.3"
  controlPlane:
    registry: localhost/dapr
    tag: ""
    pinDigests: true
  dnsSuffix: ".cluster.local"
  logAsJson: false
  imagePullPolicy: IfNotPresent
  imagePullSecrets: ""
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  rbac:
    namespaced: false
    namespaces: []
  ha:
    enabled: false
    topologyKey: "topology.kubernetes.io/zone"
    podAntiAffinityPolicy: preferredDuringSchedulingIgnoredDuringExecution
    replicaCount: 3
    disruption:
      minimumAvailable: ""
      maximumUnavailable: "25%"
  prometheus:
    enabled: true
    port: 9090
    podMonitor:
      enabled: false
      labels: {}
    alerts:
      enabled: false
      labels: {}
      apps: false
      runbookBaseUrl: ""
    dashboards:
      enabled: false
      namespace: ""
      labels:
        grafana_dashboard: "1"
      annotations: {}
  mtls:
    enabled: true
    workloadCertTTL: 24h
    allowedClockSkew: 15m
    controlPlaneTrustDomain: cluster.local
    mountSentryVolume: true
  extraVolumes: {}
  extraVolumeMounts: {}
  extraContainers: {}
  initContainers: {}
  actors:
    enabled: true
    serviceName: "placement"
    lease: false
    drainLimit: ""
  reminders:
    serviceName: ""
  scheduler:
    enabled: true
    placement:
      enabled: false
  daprControlPlaneOs: linux
  labels: {}
  seccompProfile: RuntimeDefault
  hardened: false
  workloadAnnotations: {}
  emptyDirSizeLimit: ""
  explicitTokenMounts: false
  k8sLabels:
    app.kubernetes.io/name: "{{ .Release.Name }}"
    app.kubernetes.io/version: "{{ .Values.global.tag }}"
    app.kubernetes.io/part-of: "dapr"
    app.kubernetes.io/managed-by: "{{ .Release.Service }}"
    app.kubernetes.io/component: "{{ .Values.component }}"
  issuerFilenames: {}
  argoRolloutServiceReconciler:
    enabled: false
  operator:
    watchdogCanPatchPodLabels: false
  allowDisruptiveUpgrade: false
  upgradeHooks: true
  installed: {}
  networkPolicy:
    enabled: false
    apiServerPorts: [443, 6443]
    dnsPorts: [53]
    apiServerCIDRs: []
    webhookFrom: []
    metricsFrom: []
    extraEgress: []
    cilium: false
    ciliumWebhooks: false
dapr_rbac:
  aggregateToEdit: false
  secretReader:
    enabled: true
    namespace: default
  component: rbac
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
dapr_operator:
  replicaCount: 1
  logLevel: info
  watchInterval: "0"
  watchNamespace: ""
  maxPodRestartsPerMinute: 20
  restartStrandedSidecars: false
  evictBeforeRootEnds: ""
  component: operator
  secretNamespaces: []
  resourceStatus: inform
  image:
    name: "operator"
  nameOverride: ""
  fullnameOverride: ""
  deploymentAnnotations: {}
  apiService:
    type: ClusterIP
    annotations: {}
  webhookService:
    type: ClusterIP
    annotations: {}
  runAsNonRoot: true
  serviceReconciler:
    enabled: true
  ports:
    protocol: TCP
    port: 443
    targetPort: 6500
  resources: {}
  extraEnvVars: {}
  livenessProbe:
    initialDelaySeconds: 180
    periodSeconds: 10
    failureThreshold: 5
  readinessProbe:
    initialDelaySeconds: 1
    periodSeconds: 1
    failureThreshold: 3
  debug:
    enabled: false
    port: 40000
    initialDelaySeconds: 30000
dapr_sentry:
  replicaCount: 1
  logLevel: info
  component: sentry
  image:
    name: "sentry"
  nameOverride: ""
  fullnameOverride: ""
  deploymentAnnotations: {}
  service:
    type: ClusterIP
    annotations: {}
  ports:
    protocol: TCP
    port: 443
    targetPort: 50001
  tls:
    external: false
    issuer:
      certPEM: ""
      keyPEM: ""
    root:
      certPEM: ""
  externalIssuer:
    trustAnchors: ""
    lifetime: 2160h
    allowOutage: false
    openbao:
      address: ""
      caPEM: ""
      namespace: ""
      authMount: kubernetes
      role: dapr-sentry
      audience: openbao
      pkiMount: dapr-pki
      pathLength: 3
      permittedDNSDomains: []
      networkPeers: []
    certManager:
      issuerRef:
        name: ""
        kind: Issuer
        group: cert-manager.io
  jwt:
    enabled: false
    keyFilename: ""
    jwksFilename: ""
    issuer: ""
    signingAlgorithm: ""
    keyID: ""
  oidc:
    enabled: false
    server:
      port: 9080
    jwksURI: ""
    pathPrefix: ""
    allowedHosts: []
    tls:
      enabled: true
      certFile: ""
      keyFile: ""
  livenessProbe:
    initialDelaySeconds: 180
    periodSeconds: 10
    failureThreshold: 5
  readinessProbe:
    initialDelaySeconds: 1
    periodSeconds: 1
    failureThreshold: 3
  debug:
    enabled: false
    port: 40000
    initialDelaySeconds: 30000
  runAsNonRoot: true
  resources: {}
  extraEnvVars: {}
  extraArgs: []
  mode: kubernetes
dapr_sidecar_injector:
  enabled: true
  replicaCount: 1
  logLevel: info
  component: sidecar-injector
  image:
    name: "daprd"
  injectorImage:
    name: "injector"
  deploymentAnnotations: {}
  service:
    type: ClusterIP
    annotations: {}
  nameOverride: ""
  fullnameOverride: ""
  webhookFailurePolicy: Ignore
  webhookTimeoutSeconds: 5
  webhookOnlyAnnotatedPods: true
  webhookAnnotations: {}
  advice: warn
  guard: none
  sidecarImagePullPolicy: IfNotPresent
  runAsNonRoot: true
  sidecarRunAsNonRoot: true
  sidecarReadOnlyRootFilesystem: true
  sidecarDropALLCapabilities: false
  enableK8sDownwardAPIs: false
  allowedServiceAccounts: ""
  allowedServiceAccountsPrefixNames: ""
  resources: {}
  annotationDefaults: {}
  annotationFlags: {}
  kubeClusterDomain: cluster.local
  ignoreEntrypointTolerations: '[{"effect":"NoSchedule","key":"alibabacloud.com/eci"},{"effect":"NoSchedule","key":"azure.com/aci"},{"effect":"NoSchedule","key":"aws"},{"effect":"NoSchedule","key":"huawei.com/cci"}]'
  nativeSidecar: false
  nativeSidecarFirst: false
  tcpKeepalive: false
  sidecarGoMemLimit: false
  hostNetwork: false
  healthzPort: 8080
  objectSelector: {}
  namespaceSelector: {}
  livenessProbe:
    initialDelaySeconds: 180
    periodSeconds: 10
    failureThreshold: 5
  readinessProbe:
    initialDelaySeconds: 1
    periodSeconds: 1
    failureThreshold: 3
  debug:
    enabled: false
    port: 40000
    initialDelaySeconds: 30000
  extraEnvVars: {}
dapr_placement:
  logLevel: info
  component: placement
  image:
    name: "placement"
  nameOverride: ""
  fullnameOverride: ""
  statefulsetAnnotations: {}
  service:
    annotations: {}
  ports:
    protocol: TCP
    apiPort: 50005
    raftRPCPort: 8201
  scaleZero: false
  ha: false
  maxActorApiLevel: 10
  minActorApiLevel: 0
  keepAliveTime: 2s
  keepAliveTimeout: 3s
  disseminateTimeout: 8s
  disseminateCoalesceWindow: 0s
  cluster:
    forceInMemoryLog: false
    logStorePath: /var/run/dapr/raft-log
    logStoreWinPath: C:\\raft-log
  volumeclaims:
    storageSize: 1Gi
    storageClassName:
  replicationFactor: 100
  metadataEnabled: false
  livenessProbe:
    initialDelaySeconds: 180
    periodSeconds: 10
    failureThreshold: 5
  readinessProbe:
    initialDelaySeconds: 1
    periodSeconds: 1
    failureThreshold: 3
  debug:
    enabled: false
    port: 40000
    initialDelaySeconds: 30000
  runAsNonRoot: true
  fsGroup: 65532
  resources: {}
  extraEnvVars: {}
dapr_scheduler:
  implementation: ""
  namespaceSpaceQuota: ""
  autoRepair: true
  raiseFormat: false
  serveBacklog: true
  oneReplicaPerSidecar: false
  backup:
    schedule: ""
    existingClaim: ""
    keep: 7
    resources: {}
  logLevel: info
  component: scheduler
  image:
    name: "scheduler"
  nameOverride: ""
  fullnameOverride: ""
  statefulsetAnnotations: {}
  service:
    annotations: {}
  ports:
    protocol: TCP
    etcdGRPCClientPort: 2379
    etcdGRPCPeerPort: 2380
  cluster:
    etcdDataDirPath: /var/run/data/dapr-scheduler
    etcdDataDirWinPath: C:\\dapr-scheduler
    storageClassName: ""
    storageSize: 16Gi
    inMemoryStorage: false
    persistentVolumeClaimRetentionPolicy: {}
  etcdSpaceQuota: 9.2E
  etcdCompactionMode: revision
  etcdCompactionRetention: "10000"
  etcdSnapshotCount: 100000
  etcdMaxSnapshots: 10
  etcdMaxWals: 10
  etcdBackendBatchLimit: 10000
  etcdBackendBatchInterval: 100ms
  etcdMaxTxnOps: 10000
  etcdDefragThresholdMB: 100
  etcdInitialElectionTickAdvance: false
  etcdMetrics: "basic"
  etcdEmbed: true
  etcdClientEndpoints: []
  etcdClientUsername: ""
  etcdClientPassword: ""
  etcdClientPasswordSecret:
    name: ""
    key: password
  workers: 2048
  livenessProbe:
    initialDelaySeconds: 180
    periodSeconds: 10
    failureThreshold: 5
  readinessProbe:
    initialDelaySeconds: 1
    periodSeconds: 1
    failureThreshold: 3
  debug:
    enabled: false
    port: 40000
    initialDelaySeconds: 30000
  securityContext:
    runAsNonRoot: true
    fsGroup: 65532
  resources: {}
  extraEnvVars: {}
dapr_config:
  dapr_config_chart_included: true
  dapr_default_system_config_name: "daprsystem"
  component: config

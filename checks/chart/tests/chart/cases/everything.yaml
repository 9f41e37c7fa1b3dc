global:
  registry: registry.example/mirror
  tag: "1.19.0"
  dnsSuffix: ".cluster.example"
  logAsJson: true
  imagePullPolicy: Always
  imagePullSecrets:
  - name: first
  - second
  priorityClassName: system-cluster-critical
  nodeSelector:
    pool: system
  tolerations:
  - key: system
    operator: Exists
    effect: NoSchedule
  ha:
    podAntiAffinityPolicy: preferredDuringSchedulingIgnoredDuringExecution
  prometheus:
    port: 9999
  mtls:
    workloadCertTTL: 1h
    allowedClockSkew: 1m
    controlPlaneTrustDomain: td.example
    sentryAddress: sentry.example:443
  extraVolumes: &volumes
    sentry: &volume
    - name: extra
      emptyDir: {}
    placement: *volume
    operator: *volume
    injector: *volume
    scheduler: *volume
  extraVolumeMounts:
    sentry: &mount
    - name: extra
      mountPath: /extra
    placement: *mount
    operator: *mount
    injector: *mount
    scheduler: *mount
  extraContainers:
    sentry: &container
    - name: extra
      image: example/extra:1
      command: ["/run"]
      ports:
      - containerPort: 1234
    placement: *container
    operator: *container
    injector: *container
    scheduler: *container
  initContainers:
    sentry: &init
    - name: prepare
      image: example/prepare:1
      command: ["/prepare"]
    placement: *init
    operator: *init
    injector: *init
    scheduler: *init
  daprControlPlaneArch: arm64
  labels:
    team: mesh
  seccompProfile: RuntimeDefault
  issuerFilenames:
    ca: a.crt
    cert: b.crt
    key: b.key
  argoRolloutServiceReconciler:
    enabled: true
  operator:
    watchdogCanPatchPodLabels: true
dapr_rbac:
  secretReader:
    namespace: apps
  serviceAccount:
    injector: &account
      annotations:
        role: x
    operator: *account
    placement: *account
    scheduler: *account
    sentry: *account
dapr_operator:
  replicaCount: 2
  logLevel: debug
  watchInterval: once
  watchNamespace: apps
  maxPodRestartsPerMinute: 5
  deploymentAnnotations: &annotations
    note: "yes"
  apiService: &service
    type: ClusterIP
    annotations:
      note: "yes"
  webhookService: *service
  runAsNonRoot: false
  ports:
    port: 8443
    targetPort: 6500
  resources: &resources
    requests:
      cpu: 10m
  extraEnvVars: &env
    OTEL_EXPORTER: "http://host:4318,x"
    COUNT: 3
  livenessProbe: &probe
    initialDelaySeconds: 1
    periodSeconds: 2
    failureThreshold: 3
  readinessProbe: *probe
dapr_sentry:
  replicaCount: 2
  logLevel: debug
  deploymentAnnotations: *annotations
  service: *service
  tls:
    issuer:
      certPEM: "cert\n"
      keyPEM: "key\n"
    root:
      certPEM: "root\nline\n"
  jwt:
    enabled: true
    keyFilename: j.key
    jwksFilename: j.json
    issuer: https://issuer.example
    signingAlgorithm: ES256
    keyID: one
  oidc:
    enabled: true
    server:
      port: 9443
    jwksURI: https://jwks.example
    pathPrefix: /p
    allowedHosts: [a.example, b.example]
    tls:
      enabled: true
      certFile: /c
      keyFile: /k
  resources: *resources
  extraEnvVars: *env
  livenessProbe: *probe
  readinessProbe: *probe
dapr_sidecar_injector:
  replicaCount: 2
  logLevel: debug
  image:
    name: example/daprd:2
  deploymentAnnotations: *annotations
  service: *service
  webhookFailurePolicy: Fail
  sidecarImagePullPolicy: Always
  runAsNonRoot: false
  sidecarRunAsUser: 1000
  sidecarRunAsGroup: 2000
  sidecarReadOnlyRootFilesystem: false
  sidecarDropALLCapabilities: true
  enableK8sDownwardAPIs: true
  allowedServiceAccounts: "apps:a,apps:b"
  allowedServiceAccountsPrefixNames: "ci*:x*"
  resources: *resources
  kubeClusterDomain: cluster.example
  ignoreEntrypointTolerations: '[{"key":"x"}]'
  nativeSidecar: true
  hostNetwork: true
  healthzPort: 8181
  objectSelector:
    matchLabels:
      inject: "yes"
  namespaceSelector:
    matchLabels:
      dapr: "yes"
  extraEnvVars: *env
  livenessProbe: *probe
  readinessProbe: *probe
dapr_placement:
  logLevel: debug
  statefulsetAnnotations: *annotations
  service: *service
  ports:
    apiPort: 50055
    raftRPCPort: 8222
  ha: true
  maxActorApiLevel: 11
  minActorApiLevel: 1
  keepAliveTime: 4s
  keepAliveTimeout: 5s
  disseminateTimeout: 9s
  disseminateCoalesceWindow: 100ms
  cluster:
    logStorePath: /data
  replicationFactor: 200
  metadataEnabled: true
  fsGroup: 1000
  resources: *resources
  extraEnvVars: *env
  debug: &debug
    enabled: true
    port: 40001
    initialDelaySeconds: 10
dapr_scheduler:
  logLevel: debug
  statefulsetAnnotations: *annotations
  service: *service
  cluster:
    storageClassName: fast
    storageSize: 1Gi
  etcdEmbed: false
  etcdClientEndpoints: [a.example, b.example]
  etcdClientUsername: user
  etcdClientPassword: word
  etcdSnapshotCount: 999999
  workers: 64
  overrideBroadcastHostPort: "host:1"
  resources: *resources
  extraEnvVars: *env
  debug: *debug

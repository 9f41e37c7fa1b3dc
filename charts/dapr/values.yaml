# Values of the Dapr control plane chart.
#
# Every key of upstream's chart has the same name and meaning here, and all but
# dapr_rbac.secretReader.enabled have the same default. Keys that upstream does not
# have are marked "added". All keys may also be below one top-level key `dapr:`, as
# in a values file for a parent chart. docs/values.md describes each key. Unknown keys are
# ignored, and listed in the notes that Helm prints after an installation.

# The version of these defaults. Do not set it: with `--reuse-values`, the chart
# recognises by it the defaults of an earlier release.
valuesVersion: "1.19.3+defaults.2"

global:
  # Registry and tag of `daprd` and of upstream's scheduler.
  registry: ghcr.io/dapr
  tag: "1.19.3"

  # added: the images of operator, sentry, placement, injector and scheduler.
  controlPlane:
    # `make chart` replaces this default in the package.
    registry: localhost/dapr
    # Empty: the chart's appVersion. It must be the version of the Dapr runtime,
    # because the dapr CLI reads the installed version from this tag.
    tag: ""
    # Whether the chart of a release names its images by their digests.
    pinDigests: true

  dnsSuffix: ".cluster.local"
  logAsJson: false
  imagePullPolicy: IfNotPresent
  # A string (one secret), a list of strings, or a list of {name: secret}.
  imagePullSecrets: ""

  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  rbac:
    # true: the services have RBAC permissions in the release's namespace only.
    namespaced: false
    # added: the services have RBAC permissions in these namespaces and the release's only.
    # Applications in other namespaces are not served.
    namespaces: []
  ha:
    enabled: false
    topologyKey: "topology.kubernetes.io/zone"
    # preferredDuringSchedulingIgnoredDuringExecution or
    # requiredDuringSchedulingIgnoredDuringExecution
    podAntiAffinityPolicy: preferredDuringSchedulingIgnoredDuringExecution
    # Replicas of operator, sentry and injector with HA, unless their own `replicas`
    # is set.
    replicaCount: 3
    disruption:
      # If set, maximumUnavailable has no effect.
      minimumAvailable: ""
      maximumUnavailable: "25%"
  prometheus:
    enabled: true
    port: 9090
    # added: objects for the Prometheus Operator. `labels` must match the selectors of
    # your Prometheus.
    podMonitor:
      enabled: false
      labels: {}
    alerts:
      enabled: false
      labels: {}
      # Also alert when the requests of an app only fail.
      apps: false
      # Where the files of the repository can be read, for the links to runbooks.
      runbookBaseUrl: ""
    # added: ConfigMaps with dashboards, which Grafana's sidecar finds by their label.
    dashboards:
      enabled: false
      # Empty: the namespace of the release.
      namespace: ""
      labels:
        grafana_dashboard: "1"
      annotations: {}
  mtls:
    enabled: true
    workloadCertTTL: 24h
    allowedClockSkew: 15m
    # The control plane's trust domain. dapr_sentry.trustDomain means the same. Two
    # different values are an error, unless this one is the default.
    controlPlaneTrustDomain: cluster.local
    mountSentryVolume: true
    # Unset: dapr-sentry.<namespace>.svc<dnsSuffix>:443
    # sentryAddress:
  # Keys of these four maps: sentry, placement, operator, injector, scheduler.
  extraVolumes: {}
  extraVolumeMounts: {}
  extraContainers: {}
  initContainers: {}

  actors:
    enabled: true
    serviceName: "placement"
    # added: sidecars from 1.18 on stop their actors when they hear nothing from placement for
    # 30 s. With false, an actor can run on two hosts after a node has failed.
    lease: true
    # added: the longest dapr.io/actors-disseminate-timeout that a pod gets, at least 30s. After
    # a node has failed, its actors wait for 1.8 times this, plus 6 s.
    maxLeaseDuration: 30s
    # How long a host that is late for a new table keeps its actors, to finish its calls. Empty means 60s.
    drainLimit: ""
  reminders:
    serviceName: ""
  scheduler:
    enabled: true
    placement:
      # true: the scheduler places actors, and placement is not installed.
      enabled: false

  daprControlPlaneOs: linux
  # Unset: any architecture.
  # daprControlPlaneArch: amd64
  labels: {}
  # RuntimeDefault, Unconfined, or empty for the node's default.
  seccompProfile: RuntimeDefault
  # added: true turns on networkPolicy.enabled, the injector's guard `deny`, and sidecars of the
  # Pod Security level `restricted`. It turns off dapr_rbac.secretReader, and the operator
  # may read Secrets in dapr_operator.secretNamespaces only. Check before whether your
  # applications work with that.
  hardened: false
  # added: annotations of the Deployments and StatefulSets themselves, for tools that read
  # them there. deploymentAnnotations and statefulsetAnnotations go to the pods.
  workloadAnnotations: {}
  # added: sizeLimit of the emptyDirs that the chart and the injector add, such as 1Gi.
  # One in place of a volume claim gets the size of that claim. Empty: no limits.
  emptyDirSizeLimit: ""
  # added: true: the pods of the control plane that need the token of their service account
  # have automountServiceAccountToken: true, for policies that turn it off where it is unset.
  explicitTokenMounts: false
  # Each value is a template.
  k8sLabels:
    app.kubernetes.io/name: "{{ .Release.Name }}"
    app.kubernetes.io/version: "{{ .Values.global.tag }}"
    app.kubernetes.io/part-of: "dapr"
    app.kubernetes.io/managed-by: "{{ .Release.Service }}"
    app.kubernetes.io/component: "{{ .Values.component }}"

  # Names of the trust anchors (ca), the issuer's certificate (cert) and its key (key) in
  # the Secret dapr-trust-bundle.
  issuerFilenames: {}
  argoRolloutServiceReconciler:
    enabled: false
  operator:
    watchdogCanPatchPodLabels: false

  # added: an upgrade that would disconnect running sidecars (another value of
  # mtls.enabled, another trust domain or certificate authority) is refused unless this
  # is true.
  allowDisruptiveUpgrade: false
  # added: Jobs before and after an upgrade apply the CRDs, and replace placement so
  # that actors wait only seconds. A Job before an installation updates older CRDs. They
  # run only if there is something to do.
  upgradeHooks: true
  # added: the state of the cluster, for `helm template` and GitOps tools, which render
  # without access to it: mtls.enabled, mtls.controlPlaneTrustDomain, trustAnchors (PEM).
  installed: {}

  # added: NetworkPolicies that allow only the connections of the control plane.
  networkPolicy:
    enabled: false
    # Ports of the API server's Service and of its endpoints.
    apiServerPorts: [443, 6443]
    # Ports of the cluster's DNS; OpenShift's pods listen on 5353.
    dnsPorts: [53]
    # Addresses of the API server, for connections to it; empty: any address.
    apiServerCIDRs: []
    # NetworkPolicy peers from which the API server's calls of webhooks come; empty: any address.
    webhookFrom: []
    # NetworkPolicy peers that may scrape metrics; empty: any pod.
    metricsFrom: []
    # Further egress rules of every policy, for example to an external etcd.
    extraEgress: []
    # true: a CiliumNetworkPolicy allows connections to the API server by its identity,
    # instead of ports and addresses.
    cilium: false
    # true: CiliumNetworkPolicies let the API server and all nodes call the webhooks, in
    # addition to webhookFrom. On Cilium, no peer of a NetworkPolicy matches a node.
    ciliumWebhooks: false

dapr_rbac:
  # added: true: Kubernetes' roles edit and admin may read Dapr's resources, as
  # `kubectl dapr` needs it.
  aggregateToEdit: false
  # A Role with which the ServiceAccount `default` reads all Secrets of a namespace. The
  # release's namespace never gets it, because the key of the certificate authority is there.
  secretReader:
    # Upstream's default is true. Empty: only if an upgrade finds the Role installed, or if
    # `namespace` is not `default`.
    enabled: ""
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
  # added: replicas with and without HA. replicaCount applies without HA only. Two
  # different values are an error, unless replicaCount is the default.
  # replicas: 2
  replicaCount: 1
  logLevel: info
  watchInterval: "0"
  watchNamespace: ""
  maxPodRestartsPerMinute: 20
  # added: true: evict every pod whose sidecar has lost placement and does not reconnect.
  # Otherwise only those that may run actors which have moved, or hang after their lease.
  restartStrandedSidecars: false
  # added: evict pods that lack the current root this long before the old one ends,
  # for example 1080h. Empty: never.
  evictBeforeRootEnds: ""
  component: operator
  # added: namespaces whose Secrets the operator may read. Empty: all, or none with
  # global.hardened.
  secretNamespaces: []
  # added: the status of Dapr's resources. inform: one with an error has no condition Ready.
  # strict: it has Ready=False, for which Helm's --wait and Flux wait. none: no status.
  resourceStatus: inform
  # A name with a "/" is a complete image reference. Any other name means
  # <global.controlPlane.registry>/<name>:<global.controlPlane.tag>.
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
  # added: see dapr_operator.replicas.
  # replicas: 2
  replicaCount: 1
  # added: the same as global.mtls.controlPlaneTrustDomain.
  # trustDomain: cluster.local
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
  # Your own certificate authority: all three PEMs. Without them sentry creates one.
  tls:
    # added: another tool manages the Secret dapr-trust-bundle (cert-manager, a vault).
    external: false
    issuer:
      certPEM: ""
      keyPEM: ""
    root:
      certPEM: ""
  # added: sentry gets its issuer from an authority of yours, and renews it. A change of
  # the root moves running applications to it. See docs/external-issuer.md.
  externalIssuer:
    # PEM of the root. An issuer below any other root is refused.
    trustAnchors: ""
    # The issuer is renewed after a third of this time.
    lifetime: 2160h
    # true: move to another root even if that cuts off running sidecars.
    allowOutage: false
    # OpenBao or Vault.
    openbao:
      # Empty: not used.
      address: ""
      # Authorities of its TLS certificate. Empty: the public ones.
      caPEM: ""
      namespace: ""
      authMount: kubernetes
      role: dapr-sentry
      audience: openbao
      pkiMount: dapr-pki
      pathLength: 3
      permittedDNSDomains: []
      # NetworkPolicy peers at which sentry may reach it; empty: any address.
      networkPeers: []
    # An issuer of cert-manager, instead of OpenBao.
    certManager:
      issuerRef:
        # Empty: not used.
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
  # Further arguments of sentry, for example "--jwt-ttl=48h".
  extraArgs: []
  mode: kubernetes

dapr_sidecar_injector:
  enabled: true
  # added: see dapr_operator.replicas.
  # replicas: 2
  replicaCount: 1
  logLevel: info
  component: sidecar-injector
  # Image of the sidecar. A name with a "/" is a complete image reference. Any other
  # name means <global.registry>/<name>:<global.tag>.
  image:
    name: "daprd"
  # Image of the injector, like dapr_operator.image.
  injectorImage:
    name: "injector"
  deploymentAnnotations: {}
  service:
    type: ClusterIP
    annotations: {}
  nameOverride: ""
  fullnameOverride: ""
  webhookFailurePolicy: Ignore
  # added: seconds for which the creation of an annotated pod waits for the injector, 1
  # to 30. Upstream's chart has 10.
  webhookTimeoutSeconds: 5
  # added: false: the API server calls the injector for every pod, as with upstream's chart.
  webhookOnlyAnnotatedPods: true
  # added: annotations of the injector's webhook configurations.
  webhookAnnotations: {}
  # added: checks the Dapr annotations of a Deployment or another workload when it is
  # applied. warn: the user gets a warning for each problem; deny: workloads whose pods
  # would have no working sidecar are refused as well; none: no check.
  advice: warn
  # added: which pods the API server refuses if they ask for a sidecar and have none.
  # denyUnseen: those that the injector never saw, for example because it is down; deny: also
  # those that it has skipped; none: no pod, for installers who may not create admission policies.
  guard: denyUnseen
  sidecarImagePullPolicy: IfNotPresent
  runAsNonRoot: true
  sidecarRunAsNonRoot: true
  # sidecarRunAsUser: 65532
  # sidecarRunAsGroup: 65532
  sidecarReadOnlyRootFilesystem: true
  sidecarDropALLCapabilities: false
  enableK8sDownwardAPIs: false
  allowedServiceAccounts: ""
  allowedServiceAccountsPrefixNames: ""
  # Resources of the injector. added: the key sidecarContainer (requests, limits) has the
  # resources of sidecars whose pods have no annotations for them.
  resources: {}
  # added: defaults for annotations that a pod lacks, for example
  # dapr.io/log-level: debug
  annotationDefaults: {}
  # added: flags of daprd for annotations that the injector does not know, for example
  # dapr.io/job-streams: --scheduler-job-streams
  annotationFlags: {}
  kubeClusterDomain: cluster.local
  ignoreEntrypointTolerations: '[{"effect":"NoSchedule","key":"alibabacloud.com/eci"},{"effect":"NoSchedule","key":"azure.com/aci"},{"effect":"NoSchedule","key":"aws"},{"effect":"NoSchedule","key":"huawei.com/cci"}]'
  # true: sidecars are native ones, which are init containers that keep running. added:
  # jobs: only the sidecars of Jobs are.
  nativeSidecar: false
  # added: true: native sidecars start before the init containers of the pod, which can
  # then use them.
  nativeSidecarFirst: false
  # added: true: pods get sysctls for short TCP keepalives, so that sidecars of 1.17 notice
  # within 20 s that the node of a placement replica has failed.
  tcpKeepalive: false
  # added: true: a sidecar with a memory limit gets GOMEMLIMIT, so that it collects its
  # garbage before it reaches that limit.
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
  # added: number of replicas. More than 1 implies `ha`. Unset: 3, but without HA
  # (`global.ha.enabled` or `ha`) `helm upgrade` keeps the number that runs.
  # replicas: 3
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
  # Time in which changes are collected for one table. 0s: depends on the load.
  disseminateCoalesceWindow: 0s
  cluster:
    forceInMemoryLog: false
    logStorePath: /var/run/dapr/raft-log
    logStoreWinPath: C:\\raft-log
  volumeclaims:
    # added: whether Raft's log is on volume claims. Unset: as in the installed
    # StatefulSet; in a new installation only with HA. Set it if a GitOps tool renders the
    # chart without access to the cluster.
    # enabled: true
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
  # added: rust: the scheduler of this control plane, which takes over upstream's jobs;
  # upstream: upstream's scheduler. Empty: rust, unless the values below name an external
  # etcd, which only upstream's scheduler can use.
  implementation: ""
  # added: 1, 3 or 5. Unset: 3. Upstream's scheduler always has 3.
  # replicas: 3
  # added: size limit for the jobs of each app, and for the reminders of each actor
  # type. Upstream's scheduler has no such limit.
  # appSpaceQuota: 64Mi
  # added: size limit for all jobs of each namespace, such as 256Mi. Upstream's scheduler
  # has no such limit.
  namespaceSpaceQuota: ""
  # added: size limit of one job, from 4Mi to 1Gi. Unset: 128Mi.
  # maxJobSize: 128Mi
  # added: whether a replica with a corrupt store is rebuilt from the others by itself.
  autoRepair: true
  # added: true: the port for metrics tells anybody how many jobs an app has, as an
  # autoscaler needs. No effect on upstream's scheduler.
  serveBacklog: false
  # added: true connects each sidecar to one replica instead of all. That saves memory in large
  # clusters, but a sidecar's jobs wait longer if its replica fails. No effect on upstream's scheduler.
  oneReplicaPerSidecar: false
  # added: backups of all jobs on a schedule.
  backup:
    # As in a CronJob. Empty: no backups.
    schedule: ""
    # A PersistentVolumeClaim in the release's namespace.
    existingClaim: ""
    # Number of backups that are kept.
    keep: 7
    resources: {}
  logLevel: info
  component: scheduler
  # Like dapr_operator.image. For upstream's scheduler, a name without a "/" means
  # <global.registry>/<name>:<global.tag>.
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
    # Size in a new installation. An upgrade keeps that of the installed StatefulSet.
    storageSize: 16Gi
    inMemoryStorage: false
    # added: as in a StatefulSet. With Delete, the jobs are deleted with their claims.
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
  # added: a Secret in the release's namespace with this password. The password in the
  # line above is visible to everybody who may read pods.
  etcdClientPasswordSecret:
    name: ""
    key: password
  workers: 2048
  # overrideBroadcastHostPort:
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

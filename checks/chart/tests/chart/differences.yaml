# Every deliberate difference between what our chart and upstream's of 1.19.3 render for the cases
# of `cases/`. `*` stands for any text. `upstream.rs` fails on a difference that no entry covers and
# on an entry that covers none.

# Images.
- object: Deployment/dapr-operator
  path: /spec/template/spec/containers/dapr-operator/image
  why: our own image
- object: Deployment/dapr-sentry
  path: /spec/template/spec/containers/dapr-sentry/image
  why: our own image
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/image
  why: our own image
- object: StatefulSet/dapr-placement-server
  path: /spec/template/spec/containers/dapr-placement-server/image
  why: our own image
- object: StatefulSet/dapr-scheduler-server
  path: /spec/template/spec/containers/dapr-scheduler-server/image
  why: our own image

# Pods.
- object: Deployment/dapr-sentry
  path: /spec/template/spec/volumes/credentials/secret/defaultMode
  why: the same mode in decimal, because parsers of YAML 1.2 do not read 0440 as octal
- object: "*"
  path: /spec/template/spec/volumes/dapr-trust-bundle/configMap/items*
  why: a pod starts as soon as sentry has written the trust anchors, instead of waiting for an update of its volume
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/IGNORE_ENTRYPOINT_TOLERATIONS/value
  why: upstream's default is not JSON and has no effect; ours is what it means
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/dnsPolicy
  why: with hostNetwork, cluster names resolve only with ClusterFirstWithHostNet
- object: StatefulSet/*
  path: /spec/template/spec/containers/*/volumeMounts/dapr-identity-token/readOnly
  why: the token is only read, as in the Deployments

- object: "*"
  path: /spec/template/metadata/labels/dapr.io/implementation
  why: upstream's pods have the same names, labels and image tags

# A single replica of placement is a member of a Raft cluster, too, so that an upgrade can turn HA on and off.
- object: StatefulSet/dapr-placement-server
  path: /spec/template/spec/containers/dapr-placement-server/args/--id
  why: other replicas can join a single one
- object: StatefulSet/dapr-placement-server
  path: /spec/template/spec/containers/dapr-placement-server/args/--initial-cluster
  why: as --id

# An actor has one owner also when a node fails.
- object: "*"
  path: /spec/template/spec/containers/*/env/DAPRCP_*_LEASE*
  why: the lease is on, and one value limits it for placement and for the sidecars
- object: StatefulSet/dapr-placement-server
  path: /spec/replicas
  why: with the lease, a single replica on a silent node would stop all actors
- object: StatefulSet/dapr-placement-server
  path: /spec/template/spec/affinity/podAntiAffinity/*
  why: the three replicas go to different zones
- object: Role/dapr-operator
  path: /rules/*/replica*/*/get
  why: the operator evicts a stranded pod only if its controller replaces it
- object: Role/dapr-operator
  path: /rules/apps/daemonsets/*/get
  why: as for ReplicaSets

# Raft members find each other while DNS has outdated addresses.
- object: StatefulSet/*
  path: /spec/template/spec/containers/*/env/DAPRCP_*_PEER_*
  why: a replica tells the others its IP address
- object: Service/dapr-*-server-peers
  why: replicas that have all moved meet at an address that never changes
- object: Service/dapr-scheduler-server-a
  path: /spec/publishNotReadyAddresses
  why: sidecars would wait 20 s for a pod that is being deleted
- object: Service/dapr-placement-server-api
  why: sidecars connect to an address that never changes

# Addresses and arguments that upstream gets wrong.
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/*_SERVICE_ADDRESS/value
  why: DNS has the addresses of deleted pods for 30 s, and a sidecar waits 20 s at each
- object: Configuration/daprsystem
  path: /spec/mtls/sentryAddress
  why: global.dnsSuffix is the cluster's domain for every address, not only for those of peers
- object: StatefulSet/*
  path: /spec/template/spec/containers/*/args/--sentry-address
  why: as the Configuration's
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/DAPR_SENTRY_ADDRESS/value
  why: as the Configuration's
- object: Deployment/dapr-sentry
  path: /spec/template/spec/containers/dapr-sentry/args/--oidc-server-tls-enabled
  why: dapr_sentry.oidc.tls.enabled=false switches TLS off; upstream's sentry is not told and exits
- object: Deployment/dapr-sentry
  path: /spec/template/spec/containers/dapr-sentry/args/--issuer-*-filename
  why: a file name that is not given keeps its default; upstream passes an empty one

- object: "*"
  path: /spec/template/spec/containers/*/--trust-anchors-file
  why: global.issuerFilenames.ca is also the name under which sentry publishes the trust anchors
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/DAPR_TRUST_ANCHORS_FILE/value
  why: as --trust-anchors-file
- object: "*/dapr-trust-bundle"
  path: /data/*
  why: sentry looks for the authority under the names of global.issuerFilenames
- object: StatefulSet/dapr-placement-server
  path: /spec/template/spec/terminationGracePeriodSeconds
  why: a replica may wait 30 s until DNS has forgotten the pod that was replaced before it
- object: StatefulSet/dapr-scheduler-server
  path: /spec/template/spec/terminationGracePeriodSeconds
  why: a replica may wait 40 s until those that leave for good have given up their votes

# Pods are hardened by default.
- object: "*"
  path: /spec/template/spec/enableServiceLinks
  why: variables of other Services, of any namespace's choosing, never look like the service's own
- object: "*"
  path: /spec/template/spec/containers/dapr-*/securityContext/seccompProfile/type
  why: the runtime's seccomp profile, which the Pod Security level restricted asks for
- object: "*"
  path: /spec/template/spec/containers/dapr-*/readinessProbe/httpGet/path
  why: a replica whose certificate has expired is not ready, but is not restarted either; nor is a Raft member without its vote
- object: "*"
  path: /spec/template/spec/containers/dapr-*/startupProbe/*
  why: a service that waits for another one at its start is not restarted meanwhile
- object: "*"
  path: /spec/template/spec/containers/dapr-*/resources/requests/*
  why: small requests where none are set, so that the scheduler of Kubernetes counts the pods
- object: "*"
  path: /spec/template/spec/topologySpreadConstraints/*
  why: replicas go to different nodes, also within one zone
- object: StatefulSet/dapr-scheduler-server
  path: /spec/template/spec/containers/dapr-scheduler-server/env/DAPR_HOST_IP/*
  why: the scheduler announces the address of its pod; a guess prefers IPv4, which on EKS with IPv6 only serves egress
- object: StatefulSet/dapr-placement-server
  path: /spec/template/spec/automountServiceAccountToken
  why: placement sends no request to the API server

# Disruption budgets.
- object: PodDisruptionBudget/*
  path: /spec/unhealthyPodEvictionPolicy
  why: a broken replica does not stop a node from being drained
- object: PodDisruptionBudget/*
  why: every workload with more than one replica has a budget, also if only placement has HA
- object: PodDisruptionBudget/*
  path: /spec/selector/matchLabels/*
  why: the selector is the app label alone, so that pods of both versions are protected during an upgrade
- object: PodDisruptionBudget/*
  path: /spec/maxUnavailable
  why: the API server refuses minAvailable beside maxUnavailable; minimumAvailable wins

# Webhook.
- object: MutatingWebhookConfiguration/dapr-sidecar-injector
  path: /webhooks/sidecar-injector.dapr.io/matchConditions/*
  why: pods without the annotation never wait for the injector
- object: MutatingWebhookConfiguration/dapr-sidecar-injector
  path: /webhooks/sidecar-injector.dapr.io/timeoutSeconds
  why: a node that is gone delays pods for 5 s instead of 10
- object: ValidatingAdmissionPolicy*/dapr-sidecar-injector
  why: no pod starts without its sidecar because the injector is away
- object: MutatingWebhookConfiguration/zzzzzzzz-dapr-sidecar-injector
  why: the first webhook's condition leaves out pods that another webhook annotates later
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/DAPRCP_INJECTOR_LAST_WEBHOOK/*
  why: the injector writes the CA bundle of that webhook too
- object: ValidatingWebhookConfiguration/dapr-sidecar-injector
  why: the user who applies a workload gets warnings about its pods
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/DAPRCP_INJECTOR_ADVICE/*
  why: as the ValidatingWebhookConfiguration
- object: Deployment/dapr-sidecar-injector
  path: /spec/template/spec/containers/dapr-sidecar-injector/env/DAPRCP_INJECTOR_ONE_JOB_STREAM_SINCE/*
  why: this scheduler needs only one job stream from a sidecar to each replica, which saves connections
- object: Deployment/dapr-operator
  path: /spec/template/spec/containers/dapr-operator/env/DAPRCP_OPERATOR_PLACEMENT_ADDRESS/*
  why: the operator asks placement which sidecars are stranded
- object: ValidatingWebhookConfiguration/dapr-operator
  why: the user who applies a resource gets warnings about the objects that it names and that do not exist

# Nothing leaks by default.
- object: Role*/*secret-reader
  why: ordinary pods could read all Secrets of their namespace, and perhaps the key of the certificate authority

# Rights that were added.
- object: ClusterRole/dapr-operator-admin
  path: /rules/admissionregistration.k8s.io/validatingwebhookconfigurations/dapr-operator/*
  why: the operator writes the CA bundle and the paths of its own webhooks
- object: "*Role/dapr-operator*"
  path: /rules/dapr.io/*/status/*/patch
  why: the operator writes the condition of each resource
- object: "*Role/dapr-operator*"
  path: /rules//events/*/create
  why: the operator reports problems of an object as an Event
- object: ClusterRole/dapr-operator-admin
  path: /rules//pods/eviction/*/create
  why: the watchdog evicts, so that disruption budgets are respected
- object: ClusterRole/dapr-operator-admin
  path: /rules/admissionregistration.k8s.io/mutatingwebhookconfigurations/dapr-sidecar-injector/get
  why: the watchdog evicts only pods for which the API server calls the injector
- object: ClusterRole/dapr-operator-admin
  path: /rules//namespaces/*/get
  why: as the webhook; its selectors also look at labels of namespaces
- object: ClusterRole/dapr-injector
  path: /rules/admissionregistration.k8s.io/mutatingwebhookconfigurations/*dapr-sidecar-injector/*
  why: the injector sees when its own webhook object is replaced and patches it again
- object: ClusterRole/dapr-injector
  path: /rules/admissionregistration.k8s.io/validatingwebhookconfigurations/dapr-sidecar-injector/*
  why: as the mutating one
- object: ClusterRole/dapr-injector
  path: /rules//namespaces/*/*
  why: annotations of a Namespace are defaults of its pods
- object: "*Role/dapr-injector"
  path: /rules/dapr.io/components/*/watch
  why: no pod costs a request to the API server
- object: Role/dapr-injector
  path: /rules/dapr.io/configurations/*
  why: as Components
- object: "*Role/dapr-injector"
  path: /rules//events/*/create
  why: the injector reports the reason as an Event on the controller of a pod without a sidecar
- object: "*Role/dapr-injector"
  path: /rules/apps/*/*/get
  why: a pod may name a controller that is not its own
- object: "*Role/dapr-injector"
  path: /rules/batch/jobs/*/get
  why: as those of apps
- object: "*Role/dapr-injector"
  path: /rules//replicationcontrollers/*/get
  why: as those of apps
- object: Role/dapr-sentry
  path: /rules//events/*/create
  why: sentry reports problems of the trust bundle as Events
- object: Role/dapr-sentry
  path: /rules//secrets/dapr-trust-bundle/list
  why: sentry watches the trust bundle, so that it signs with a new one without a restart
- object: Role/dapr-sentry
  path: /rules//secrets/dapr-trust-bundle/watch
  why: as for list

# Rights that nothing uses.
- object: ClusterRole/dapr-operator-admin
  path: /rules/apiextensions.k8s.io/customresourcedefinitions/*
  why: only the CRD with the conversion webhook is watched and patched
- object: "*Role/dapr-operator*"
  path: /rules/dapr.io/*/get
  why: resources are listed and watched; only the system Configuration is read by its name
- object: "*Role/dapr-operator*"
  path: /rules/apps/*/finalizers/*
  why: owning a Service takes update alone
- object: ClusterRole/dapr-operator-admin
  path: /rules/apps/*
  why: Deployments and StatefulSets are read for their Services only, so not with the reconciler off
- object: "*Role/dapr-operator*"
  path: /rules//services*
  why: as Deployments; nothing is owned by a Service
- object: "*Role/dapr-operator*"
  path: /rules//pods/*/delete
  why: the watchdog evicts
- object: "*Role/dapr-operator*"
  path: /rules/argoproj.io/rollouts/*/delete
  why: Rollouts are read
- object: Role/dapr-operator
  path: /rules/argoproj.io/*
  why: the ClusterRole has them already
- object: Role/dapr-operator
  path: /rules/coordination.k8s.io/leases/*
  why: one Lease is read and written, and never watched
- object: Role/dapr-operator
  path: /rules//configmaps/*
  why: leadership is a Lease, and the replicas share a ledger
- object: Role/dapr-sentry
  path: /rules//secrets/dapr-trust-bundle/delete
  why: sentry never deletes the certificate authority
- object: Role/dapr-sentry
  path: /rules/dapr.io/configurations/*
  why: the ClusterRole has them already
- object: ClusterRole/dapr-injector
  path: /rules//serviceaccounts/*
  why: the injector identifies users by name, not by UID
- object: "*Role/dapr-injector"
  path: /rules/dapr.io/components/*/get
  why: they are listed
- object: Role/dapr-injector
  path: /rules//secrets/dapr-trust-bundle/get
  why: the injector never reads the CA's private key
- object: Role/dapr-injector
  path: /rules/apps/statefulsets/*
  why: unused

# Namespaced rights (upstream's do not work).
- object: ClusterRole/dapr-operator-admin
  path: "*"
  why: a CRD can only be patched with cluster-wide rights; with namespaced rights the role holds nothing else
- object: ClusterRoleBinding/dapr-operator-admin
  why: as the role
- object: Role/dapr-operator
  path: /rules/apiextensions.k8s.io/*
  why: without effect in a Role; see the ClusterRole
- object: Role/dapr-operator
  path: /rules//pods/*
  why: the operator watches pods
- object: Role/dapr-sentry
  path: /rules//pods/*
  why: sentry reads the caller's pod
- object: ClusterRole*/dapr-scheduler
  why: the scheduler watches Namespaces, which a Role cannot grant
- object: Role*/dapr-scheduler
  why: a replica that stops reads how many replicas remain; the right to Namespaces is in the ClusterRole
- object: Deployment/dapr-operator
  path: /spec/template/spec/containers/dapr-operator/args/--watch-namespace
  why: with namespaced rights a cluster-wide watch can only fail
- object: Role/dapr-scheduler-pods
  path: /rules//pods/*/get
  why: this scheduler only watches them
- object: Secret/dapr-trust-bundle
  path: /metadata/annotations/dapr.io/ca-in-values
  why: keeps sentry from rotating a CA that the next upgrade would restore

# GitOps.
- object: "*/dapr-trust-bundle"
  path: /metadata/annotations*
  why: neither Helm nor Argo CD may delete the certificate authority
- object: ConfigMap/dapr-operator-ledger
  why: the operator's replicas share the last change of each resource
- object: ConfigMap/dapr-chart-warnings
  why: Helm prints no notes of a subchart, so `kubectl dapr check` shows their warnings
- object: ClusterRole*/dapr-injector
  why: a disabled injector gets no rights in the cluster

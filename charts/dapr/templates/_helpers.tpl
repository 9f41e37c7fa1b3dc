{{/*
Parts of objects that several services have. Each template takes a scope (see _values.tpl) as `.`,
unless its comment lists other parameters. Use the result with nindent.
*/}}

{{- define "dapr.labels" -}}
{{- $labels := list -}}
{{- range $key, $value := .Values.global.k8sLabels -}}
{{- $labels = append $labels (printf "%s: %s" $key (tpl (toString $value) $ | quote)) -}}
{{- end -}}
{{ join "\n" $labels }}
{{- end -}}

{{/* Takes a list of maps and merges them into one map of strings. Later maps win. */}}
{{- define "dapr.merged" -}}
{{- $merged := dict -}}
{{- range $map := . -}}
{{- range $key, $value := $map -}}
{{- $_ := set $merged $key (include "dapr.text" $value) -}}
{{- end -}}
{{- end -}}
{{ toYaml $merged }}
{{- end -}}

{{/*
Labels of a workload's pods. dict "scope" . "app" "dapr-operator" "image" image.name of a service in Rust

`dapr.io/implementation` distinguishes these pods from upstream's, which have the same labels and image
tags. It is left out if the image is a complete reference, which may be upstream's image.
*/}}
{{- define "dapr.podLabels" -}}
{{- $own := dict "app" .app -}}
{{- if and .image (not (contains "/" .image)) }}{{ $_ := set $own "dapr.io/implementation" "rust" }}{{ end -}}
{{ include "dapr.merged" (list (include "dapr.labels" .scope | fromYaml) .scope.Values.global.labels $own) }}
{{- end -}}

{{/* dict "scope" . "name" "operator" "extra" annotations */}}
{{- define "dapr.podAnnotations" -}}
{{ include "dapr.merged" (list (include "dapr.prometheusAnnotations" .scope | fromYaml) .extra (dict "dapr.io/control-plane" .name)) }}
{{- end -}}

{{- define "dapr.workloadAnnotations" -}}
{{- with .Values.global.workloadAnnotations }}
annotations:
  {{- include "dapr.merged" (list .) | nindent 2 }}
{{- end }}
{{- end -}}

{{/* Annotations of an object that outlives the release. Helm and Argo CD keep it, and Argo CD reports no drift for it. */}}
{{- define "dapr.kept" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false
argocd.argoproj.io/compare-options: IgnoreExtraneous
{{- end -}}

{{/* For a pod that needs the token of its service account. */}}
{{- define "dapr.tokenMount" -}}
{{- if .Values.global.explicitTokenMounts }}automountServiceAccountToken: true{{ end -}}
{{- end -}}

{{/* dict "scope" ., and optionally "medium", and "size" in place of global.emptyDirSizeLimit if that is set. */}}
{{- define "dapr.emptyDir" -}}
{{- $source := pick . "medium" -}}
{{- with .scope.Values.global.emptyDirSizeLimit }}{{ $_ := set $source "sizeLimit" (include "dapr.text" (default . $.size)) }}{{ end -}}
emptyDir: {{ toJson $source }}
{{- end -}}

{{- define "dapr.prometheusAnnotations" -}}
{{- if .Values.global.prometheus.enabled }}
prometheus.io/scrape: "true"
prometheus.io/port: {{ .Values.global.prometheus.port | quote }}
prometheus.io/path: "/"
{{- end }}
{{- end -}}

{{/* dict "scope" . "extra" annotations: the field `annotations`, or nothing if there are none. */}}
{{- define "dapr.serviceAnnotations" -}}
{{- if or .extra .scope.Values.global.prometheus.enabled }}
annotations:
  {{- include "dapr.merged" (list (include "dapr.prometheusAnnotations" .scope | fromYaml) .extra) | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "dapr.metricsServicePort" -}}
{{- if .Values.global.prometheus.enabled }}
- name: metrics
  port: {{ .Values.global.prometheus.port }}
  targetPort: {{ .Values.global.prometheus.port }}
  protocol: TCP
  appProtocol: http
{{- end }}
{{- end -}}

{{- define "dapr.metricsContainerPort" -}}
{{- if .Values.global.prometheus.enabled }}
- name: metrics
  containerPort: {{ .Values.global.prometheus.port }}
  protocol: TCP
{{- end }}
{{- end -}}

{{- define "dapr.debugContainerPort" -}}
{{- if .Values.debug.enabled }}
- name: debug
  containerPort: {{ .Values.debug.port }}
  protocol: TCP
{{- end }}
{{- end -}}

{{/*
Image of a service in Rust. dict "scope" . "name" image.name "default" name

The default applies to empty names, which `--reuse-values` takes from the values of Dapr 1.8.
*/}}
{{- define "dapr.controlPlaneImage" -}}
{{- if contains "/" .name -}}
{{ .name }}
{{- else -}}
{{- $own := .scope.Values.global.controlPlane -}}
{{- $image := print (default .default .name) ":" (default .scope.Chart.AppVersion $own.tag) -}}
{{- $isReleased := eq $image (print .default ":" .scope.Chart.AppVersion) -}}
{{ toString $own.registry | trimSuffix "/" }}/{{ $image }}{{ with and $isReleased (get $own.digests .default) }}@{{ . }}{{ end }}
{{- end -}}
{{- end -}}

{{/*
dict "global" . "name" image.name: returns "true" if the image may be upstream's, otherwise nothing. That is a complete
reference outside of the registry of this control plane.
*/}}
{{- define "dapr.mayBeUpstreams" -}}
{{- $own := print (toString .global.controlPlane.registry | trimSuffix "/") "/" -}}
{{- if and (contains "/" .name) (not (hasPrefix $own .name)) }}true{{ end -}}
{{- end -}}

{{/* Takes an image reference. Returns the version with which its tag begins, such as 1.19.0, or nothing. */}}
{{- define "dapr.imageVersion" -}}
{{ regexFind ":v?[0-9]+[.][0-9]+[.][0-9]+" (base .) | trimPrefix ":" | trimPrefix "v" }}
{{- end -}}

{{/* dict "scope" . "name" image.name "default" name: an image of upstream. */}}
{{- define "dapr.runtimeImage" -}}
{{- if contains "/" .name -}}
{{ .name }}
{{- else -}}
{{ toString .scope.Values.global.registry | trimSuffix "/" }}/{{ default .default .name }}:{{ default .scope.Chart.AppVersion .scope.Values.global.tag }}
{{- end -}}
{{- end -}}

{{/* dict "scope" . "port" 8080, and "member" true for members of a Raft cluster */}}
{{- define "dapr.probes" -}}
{{- $query := ternary "?certificate&member" "?certificate" (hasKey . "member") -}}
{{- $values := .scope.Values -}}
{{- $port := .port -}}
{{- range $kind := list "livenessProbe" "readinessProbe" }}
{{- $probe := index $values $kind }}
{{ $kind }}:
  httpGet:
    {{- /* Once its certificate has expired, a replica is not ready, but continues to serve open connections. A member
    is not ready before it votes, if there is a leader. Upstream's services ignore the query. */}}
    path: /healthz{{ eq $kind "readinessProbe" | ternary $query "" }}
    port: {{ $port }}
  initialDelaySeconds: {{ ternary $values.debug.initialDelaySeconds $probe.initialDelaySeconds (eq $values.debug.enabled true) }}
  periodSeconds: {{ $probe.periodSeconds }}
  failureThreshold: {{ $probe.failureThreshold }}
{{- end }}
{{- if not $values.debug.enabled }}
# At its start, a service may wait for another one for ten minutes without being restarted.
startupProbe:
  httpGet:
    path: /healthz
    port: {{ $port }}
  initialDelaySeconds: 1
  periodSeconds: 1
  failureThreshold: 600
{{- end }}
{{- end -}}

{{/*
dict "scope" . "component" "PLACEMENT" "service" name "port" 8201: how Raft members find each other while DNS has outdated
addresses. Variables instead of flags, because an older image would refuse unknown flags.
*/}}
{{- define "dapr.peerEnv" -}}
- name: DAPRCP_{{ .component }}_PEER_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
- name: DAPRCP_{{ .component }}_PEER_SERVICE
  value: {{ printf "%s.%s.svc%s:%v" .service .scope.Release.Namespace .scope.Values.global.dnsSuffix .port | quote }}
{{- end -}}

{{/* dict "scope" . "app" label "name" name "port" 8201: the Service of dapr.peerEnv, with a port of this name. */}}
{{- define "dapr.peerService" -}}
# Replicas meet at this address, which never changes, while DNS has outdated addresses of their pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ .app }}-peers
  namespace: {{ .scope.Release.Namespace }}
  labels:
    app: {{ .app }}
    {{- include "dapr.labels" .scope | nindent 4 }}
spec:
  selector:
    app: {{ .app }}
  publishNotReadyAddresses: true
  ports:
  - name: {{ .name }}
    port: {{ .port }}
    appProtocol: tls
{{- end -}}

{{/* dict "own" resources "cpu" "10m" "memory" "32Mi": the given resources, or these requests if there are none. */}}
{{- define "dapr.resources" -}}
resources:
  {{- toYaml (default (dict "requests" (dict "cpu" .cpu "memory" .memory)) .own) | nindent 2 }}
{{- end -}}

{{/* dict "scope" . "runAs" dict: the container's security context. */}}
{{- define "dapr.securityContext" -}}
{{- $values := .scope.Values -}}
{{- if eq $values.global.daprControlPlaneOs "linux" }}
securityContext:
  {{- toYaml .runAs | nindent 2 }}
  allowPrivilegeEscalation: false
  {{- if $values.debug.enabled }}
  capabilities:
    add: ["SYS_PTRACE"]
  {{- else }}
  readOnlyRootFilesystem: true
  capabilities:
    drop: ["ALL"]
  {{- end }}
  {{- with $values.global.seccompProfile }}
  seccompProfile:
    type: {{ . }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "dapr.namespaceEnv" -}}
- name: NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
{{- end -}}

{{/*
dict "scope" . "service" "operator" "own" YAML of a list: these environment variables, those for the capacity, and
extraEnvVars, which win if both have a name. Server-side apply refuses two variables with one name.
*/}}
{{- define "dapr.env" -}}
{{- $extra := .scope.Values.extraEnvVars -}}
{{- $all := list -}}
{{- $own := fromYamlArray .own -}}
{{- range $flag, $value := dict "MAX_CONNECTIONS" .scope.Values.maxConnections "WORKER_THREADS" .scope.Values.workerThreads -}}
{{- if $value -}}
{{- $own = append $own (dict "name" (printf "DAPRCP_%s_%s" (upper $.service) $flag) "value" (include "dapr.text" $value)) -}}
{{- end -}}
{{- end -}}
{{- range $own -}}
{{- if not (hasKey (default dict $extra) .name) }}{{ $all = append $all . }}{{ end -}}
{{- end -}}
{{- range $name, $value := $extra -}}
{{- $all = append $all (dict "name" $name "value" (include "dapr.text" $value)) -}}
{{- end -}}
{{ toYaml $all }}
{{- end -}}

{{/* Takes a scalar and returns its text. Large integers have no exponent. */}}
{{- define "dapr.text" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) -}}
{{ printf "%.0f" . }}
{{- else -}}
{{ toString . }}
{{- end -}}
{{- end -}}

{{/* Takes the values. Returns `global.actors.drainLimit`, also if it is the number 0, or nothing if it is not set. */}}
{{- define "dapr.drainLimit" -}}
{{- if not (kindIs "invalid" .global.actors.drainLimit) }}{{ .global.actors.drainLimit }}{{ end -}}
{{- end -}}

{{/* Takes `global.actors`. Returns its `maxLeaseDuration`, or fails if that is no duration of at least 30 s. */}}
{{- define "dapr.maxLeaseDuration" -}}
{{- if not (regexMatch "^(([3-9][0-9]|[1-9][0-9]{2,})s|[1-9][0-9]*(h([0-9]+m)?|m)([0-9]+s)?)$" .maxLeaseDuration) -}}
{{- fail (printf "global.actors.maxLeaseDuration is %q; allowed is a duration from 30s on, such as 45s or 2m" .maxLeaseDuration) -}}
{{- end -}}
{{ .maxLeaseDuration }}
{{- end -}}

{{/* dict "prefix" of the names "actors" global.actors: the variables for the lease, in the service that places actors. */}}
{{- define "dapr.leaseEnv" -}}
- name: {{ .prefix }}_ACTOR_LEASE
  value: {{ .actors.lease | quote }}
- name: {{ .prefix }}_MAX_LEASE_DURATION
  value: {{ include "dapr.maxLeaseDuration" .actors | quote }}
{{- end -}}

{{/* dict "scope" . "binary" "/operator" "apiVersion" true: command and first arguments, in the debugger if it is on. */}}
{{- define "dapr.command" -}}
command:
- {{ ternary "/dlv" .binary (eq .scope.Values.debug.enabled true) | quote }}
args:
{{- if .scope.Values.debug.enabled }}
- "--listen=:{{ .scope.Values.debug.port }}"
- "--accept-multiclient"
- "--headless=true"
- "--log"
{{- if .apiVersion }}
- "--api-version=2"
{{- end }}
- "exec"
- {{ .binary | quote }}
- "--"
{{- end }}
{{- end -}}

{{- define "dapr.logAsJsonArg" -}}
{{- if .Values.global.logAsJson }}
- "--log-as-json"
{{- end }}
{{- end -}}

{{- define "dapr.metricsArgs" -}}
{{- if .Values.global.prometheus.enabled }}
- "--enable-metrics"
- "--metrics-port"
- {{ .Values.global.prometheus.port | quote }}
{{- else }}
- "--enable-metrics=false"
{{- end }}
{{- end -}}

{{/* Arguments of placement and scheduler for mTLS. */}}
{{- define "dapr.tlsArgs" -}}
- "--tls-enabled"
- "--trust-domain={{ .Values.global.mtls.controlPlaneTrustDomain }}"
- "--trust-anchors-file={{ include "dapr.anchorsFile" . }}"
- "--sentry-address={{ include "dapr.sentryAddress" . }}"
- "--mode=kubernetes"
{{- end -}}

{{/* Takes values. Key of the trust anchors in Secret and ConfigMap `dapr-trust-bundle`. */}}
{{- define "dapr.anchorsName" -}}
{{ default "ca.crt" .global.issuerFilenames.ca }}
{{- end -}}

{{- define "dapr.anchorsFile" -}}
/var/run/secrets/dapr.io/tls/{{ include "dapr.anchorsName" .Values }}
{{- end -}}

{{- define "dapr.sentryAddress" -}}
{{- if .Values.global.mtls.sentryAddress -}}
{{ .Values.global.mtls.sentryAddress }}
{{- else -}}
dapr-sentry.{{ .Release.Namespace }}.svc{{ .Values.global.dnsSuffix }}:443
{{- end -}}
{{- end -}}

{{- define "dapr.identityMounts" -}}
- name: dapr-trust-bundle
  mountPath: /var/run/secrets/dapr.io/tls
  readOnly: true
{{- if .Values.global.mtls.mountSentryVolume }}
- name: dapr-identity-token
  mountPath: /var/run/secrets/dapr.io/sentrytoken
  readOnly: true
{{- end }}
{{- end -}}

{{- define "dapr.identityVolumes" -}}
- name: dapr-trust-bundle
  configMap:
    name: dapr-trust-bundle
    {{- /* The kubelet retries a missing key within seconds, but updates a mounted volume only after 60 to 90 s. */}}
    items:
    - key: {{ include "dapr.anchorsName" .Values | toJson }}
      path: {{ include "dapr.anchorsName" .Values | toJson }}
{{- if .Values.global.mtls.mountSentryVolume }}
- name: dapr-identity-token
  projected:
    sources:
    - serviceAccountToken:
        path: token
        expirationSeconds: 600
        audience: "spiffe://{{ .Values.global.mtls.controlPlaneTrustDomain }}/ns/{{ .Release.Namespace }}/dapr-sentry"
{{- end }}
{{- end -}}

{{/* dict "app" name "replicas" number: spreads replicas over nodes, if possible. The affinity only spreads them over zones. */}}
{{- define "dapr.spread" -}}
{{- if gt (int .replicas) 1 }}
topologySpreadConstraints:
- maxSkew: 1
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: ScheduleAnyway
  labelSelector:
    matchLabels:
      app: {{ .app }}
{{- end }}
{{- end -}}

{{- define "dapr.validatePodAntiAffinityPolicy" -}}
{{- if not (has .Values.global.ha.podAntiAffinityPolicy (list "preferredDuringSchedulingIgnoredDuringExecution" "requiredDuringSchedulingIgnoredDuringExecution")) -}}
{{- fail "global.ha.podAntiAffinityPolicy must be either 'preferredDuringSchedulingIgnoredDuringExecution' or 'requiredDuringSchedulingIgnoredDuringExecution'" -}}
{{- end -}}
{{- end -}}

{{/*
Node and pod affinity. dict "scope" . "app" name "spread" bool "byPolicy" bool

`spread` adds the pod anti-affinity. With `byPolicy`, global.ha.podAntiAffinityPolicy applies to it.
*/}}
{{- define "dapr.affinity" -}}
{{- $global := .scope.Values.global -}}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
      - matchExpressions:
        - key: kubernetes.io/os
          operator: In
          values:
          - {{ $global.daprControlPlaneOs }}
        {{- with $global.daprControlPlaneArch }}
        - key: kubernetes.io/arch
          operator: In
          values:
          - {{ . }}
        {{- end }}
{{- if .spread }}
{{- if .byPolicy }}{{ include "dapr.validatePodAntiAffinityPolicy" .scope }}{{ end }}
  podAntiAffinity:
  {{- if and .byPolicy (eq $global.ha.podAntiAffinityPolicy "requiredDuringSchedulingIgnoredDuringExecution") }}
    requiredDuringSchedulingIgnoredDuringExecution:
    - labelSelector:
        matchExpressions:
        - key: app
          operator: In
          values:
          - {{ .app }}
      topologyKey: {{ $global.ha.topologyKey }}
  {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        labelSelector:
          matchExpressions:
          - key: app
            operator: In
            values:
            - {{ .app }}
        topologyKey: {{ $global.ha.topologyKey }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* Fields of a pod for scheduling, and the Secrets for pulling its images. */}}
{{- define "dapr.scheduling" -}}
{{- with .Values.global.imagePullSecrets }}
imagePullSecrets:
{{- include "dapr.imagePullSecrets" . }}
{{- end }}
{{- with .Values.global.nodeSelector }}
nodeSelector:
  {{- include "dapr.merged" (list .) | nindent 2 }}
{{- end }}
{{- with .Values.global.tolerations }}
tolerations:
{{ toYaml . }}
{{- end }}
{{- with .Values.global.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end -}}

{{/* Takes a string, a list of strings, or a list of maps with `name`. */}}
{{- define "dapr.imagePullSecrets" -}}
{{- if kindIs "string" . }}
- name: {{ . }}
{{- else }}
{{- range . }}
{{- if kindIs "map" . }}
- name: {{ .name }}
{{- else }}
- name: {{ . }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* dict "scope" . "app" name "name" object: a PodDisruptionBudget. */}}
{{- define "dapr.podDisruptionBudget" -}}
{{- $disruption := .scope.Values.global.ha.disruption -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  namespace: {{ .scope.Release.Namespace }}
  labels:
    app: {{ .app }}
    {{- include "dapr.labels" .scope | nindent 4 }}
spec:
  {{- if $disruption.minimumAvailable }}
  minAvailable: {{ $disruption.minimumAvailable }}
  {{- else if $disruption.maximumUnavailable }}
  maxUnavailable: {{ $disruption.maximumUnavailable }}
  {{- end }}
  # Replicas that are not ready do not prevent draining a node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  # No version label, because an upgrade has pods of both versions for a while.
  selector:
    matchLabels:
      app: {{ .app }}
{{- end -}}

{{/* dict "scope" (rbac scope) "name" "operator": a ServiceAccount. */}}
{{- define "dapr.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: dapr-{{ .name }}
  namespace: {{ .scope.Release.Namespace }}
  {{- with (index .scope.Values.serviceAccount .name).annotations }}
  annotations:
    {{- include "dapr.merged" (list .) | nindent 4 }}
  {{- end }}
  labels:
    {{- include "dapr.labels" .scope | nindent 4 }}
{{- end -}}

{{/*
Binds a role to a ServiceAccount of the release's namespace.
dict "scope" (rbac scope) "kind" "ClusterRole"|"Role" "name" role "account" ServiceAccount "namespace" of the
role, by default the release's
*/}}
{{- define "dapr.binding" -}}
{{- $own := .scope.Release.Namespace -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}Binding
metadata:
  name: {{ .name }}
  {{- if eq .kind "Role" }}
  namespace: {{ default $own .namespace }}
  {{- end }}
  labels:
    {{- include "dapr.labels" .scope | nindent 4 }}
subjects:
- kind: ServiceAccount
  name: {{ .account }}
  namespace: {{ $own }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ .kind }}
  name: {{ .name }}
{{- end -}}

{{/* A role without its rules. Takes the dict of dapr.binding without "account". */}}
{{- define "dapr.roleHead" -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}
metadata:
  name: {{ .name }}
  {{- if eq .kind "Role" }}
  namespace: {{ default .scope.Release.Namespace .namespace }}
  {{- end }}
  labels:
    {{- include "dapr.labels" .scope | nindent 4 }}
{{- end -}}

{{/*
A role with its binding in each namespace of global.rbac.namespaces except the release's.
dict "scope" (rbac scope) "name" of role and ServiceAccount "rules" YAML
*/}}
{{- define "dapr.rolesElsewhere" -}}
{{- range $namespace := without .scope.Values.global.rbac.namespaces .scope.Release.Namespace }}
---
{{ include "dapr.roleHead" (dict "scope" $.scope "kind" "Role" "name" $.name "namespace" $namespace) }}
rules:
{{ $.rules }}
---
{{ include "dapr.binding" (dict "scope" $.scope "kind" "Role" "name" $.name "account" $.name "namespace" $namespace) }}
{{- end }}
{{- end -}}

{{/* Takes global. Returns "true" if placement is installed, otherwise nothing. */}}
{{- define "dapr.placementEnabled" -}}
{{- if and .actors.enabled (eq .actors.serviceName "placement") (not .scheduler.placement.enabled) }}true{{ end -}}
{{- end -}}

{{/* dict "key" path of the value "name" its value: the address of the service with this name. */}}
{{- define "dapr.serviceAddress" -}}
{{- $addresses := dict "placement" "dapr-placement-server-api:50005" "scheduler" "dapr-scheduler-server:50006" -}}
{{- if not (hasKey $addresses .name) -}}
{{- fail (printf "%s is %q; known services: placement, scheduler" .key .name) -}}
{{- end -}}
{{ index $addresses .name }}
{{- end -}}

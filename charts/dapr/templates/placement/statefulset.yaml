{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_placement }}
{{- if include "dapr.placementEnabled" .Values.global }}
{{- /* A single replica has no log on disk. After HA is turned off, its log would name the former members, and the
replica would wait for a majority of them. */}}
{{- $claims := include "dapr.placementClaims" . }}
{{- $keepsLog := and $claims (gt (int .Values.peers) 1) (not .Values.cluster.forceInMemoryLog) }}
{{- $windows := eq .Values.global.daprControlPlaneOs "windows" }}
{{- $logPath := ternary .Values.cluster.logStoreWinPath .Values.cluster.logStorePath $windows }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dapr-placement-server
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-placement-server
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.workloadAnnotations" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: dapr-placement-server
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: dapr-placement-server
  template:
    metadata:
      labels:
        {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-placement-server" "image" .Values.image.name) | nindent 8 }}
      annotations:
        {{- include "dapr.podAnnotations" (dict "scope" . "name" "placement" "extra" .Values.statefulsetAnnotations) | nindent 8 }}
    spec:
      serviceAccountName: dapr-placement
      enableServiceLinks: false
      # A replica may wait 30 s for DNS before it stops.
      terminationGracePeriodSeconds: 60
      {{- if include "dapr.needsNoToken" .Values.global }}
      automountServiceAccountToken: false
      {{- else }}
      {{- include "dapr.tokenMount" . | nindent 6 }}
      {{- end }}
      {{- if ne (toString .Values.fsGroup) "" }}
      securityContext:
        fsGroup: {{ include "dapr.text" .Values.fsGroup }}
      {{- end }}
      {{- with .Values.global.initContainers.placement }}
      initContainers:
        {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: dapr-placement-server
        image: {{ include "dapr.controlPlaneImage" (dict "scope" . "name" .Values.image.name "default" "placement") | quote }}
        imagePullPolicy: {{ .Values.global.imagePullPolicy }}
        {{- include "dapr.probes" (dict "scope" . "port" 8080 "member" true) | nindent 8 }}
        {{- include "dapr.securityContext" (dict "scope" . "runAs" (dict "runAsNonRoot" .Values.runAsNonRoot)) | nindent 8 }}
        {{- /* On a busy node the request is the pod's share of the CPU, and all actors wait for this pod. */}}
        {{- include "dapr.resources" (dict "own" .Values.resources "cpu" "100m" "memory" "32Mi") | nindent 8 }}
        volumeMounts:
        {{- include "dapr.identityMounts" . | nindent 8 }}
        {{- with .Values.global.extraVolumeMounts.placement }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $keepsLog }}
        - name: raft-log
          mountPath: {{ $logPath }}
        {{- end }}
        ports:
        - name: api
          containerPort: {{ .Values.ports.apiPort }}
        - name: raft-node
          containerPort: {{ .Values.ports.raftRPCPort }}
        {{- include "dapr.metricsContainerPort" . | nindent 8 }}
        {{- include "dapr.command" (dict "scope" . "binary" "/placement" "apiVersion" true) | nindent 8 }}
        # Also for a single replica, so that others can join it later.
        - "--id"
        - "$(PLACEMENT_ID)"
        - "--initial-cluster"
        - {{ include "dapr.placementPeers" . | quote }}
        {{- if $keepsLog }}
        - "--raft-logstore-path"
        - "{{ $logPath }}{{ ternary "\\\\" "/" $windows }}cluster-v2-nonroot-$(PLACEMENT_ID)"
        {{- end }}
        - "--log-level"
        - {{ .Values.logLevel | quote }}
        {{- include "dapr.logAsJsonArg" . | nindent 8 }}
        {{- if .Values.metadataEnabled }}
        - "--metadata-enabled"
        {{- end }}
        - "--replicationFactor={{ include "dapr.text" .Values.replicationFactor }}"
        - "--max-api-level={{ include "dapr.text" .Values.maxActorApiLevel }}"
        - "--min-api-level={{ include "dapr.text" .Values.minActorApiLevel }}"
        - "--keepalive-time={{ .Values.keepAliveTime }}"
        - "--keepalive-timeout={{ .Values.keepAliveTimeout }}"
        - "--disseminate-timeout={{ .Values.disseminateTimeout }}"
        - "--disseminate-coalesce-window={{ .Values.disseminateCoalesceWindow }}"
        {{- with include "dapr.drainLimit" .Values }}
        - "--disseminate-drain-limit={{ . }}"
        {{- end }}
        {{- include "dapr.metricsArgs" . | nindent 8 }}
        {{- include "dapr.tlsArgs" . | nindent 8 }}
        env:
        {{- include "dapr.env" (dict "scope" . "service" "placement" "own" (include "dapr.placementEnv" .)) | nindent 8 }}
      {{- with .Values.global.extraContainers.placement }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      {{- include "dapr.identityVolumes" . | nindent 6 }}
      {{- with .Values.global.extraVolumes.placement }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- include "dapr.affinity" (dict "scope" . "app" "dapr-placement-server" "spread" (or .Values.ha (gt (int .Values.peers) 1)) "byPolicy" true) | nindent 6 }}
      {{- include "dapr.spread" (dict "app" "dapr-placement-server" "replicas" .Values.replicas) | nindent 6 }}
      {{- include "dapr.scheduling" . | nindent 6 }}
  {{- with $claims }}
  volumeClaimTemplates:
  {{- . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Takes global. Returns "true" if the pod needs no token for the API server: placement does not call it, and has another
token for sentry.
*/}}
{{- define "dapr.needsNoToken" -}}
{{- if and .mtls.mountSentryVolume (not .extraContainers.placement) (not .initContainers.placement) }}true{{ end -}}
{{- end -}}

{{- define "dapr.placementEnv" -}}
- name: PLACEMENT_ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{ include "dapr.namespaceEnv" . }}
{{ include "dapr.peerEnv" (dict "scope" . "component" "PLACEMENT" "service" "dapr-placement-server-peers" "port" .Values.ports.raftRPCPort) }}
{{ include "dapr.leaseEnv" (dict "prefix" "DAPRCP_PLACEMENT" "actors" .Values.global.actors) }}
{{- end -}}

{{/* With HA, Raft's log is on a volume claim, and otherwise in memory. dapr.claims keeps the existing ones when HA is turned on or off. */}}
{{- define "dapr.placementClaims" -}}
{{- $own := .Values.volumeclaims -}}
{{- $wanted := ternary (and .Values.ha (not .Values.cluster.forceInMemoryLog)) $own.enabled (kindIs "invalid" $own.enabled) -}}
{{- include "dapr.claims" (dict "scope" . "set" "dapr-placement-server" "claim" "raft-log" "wanted" $wanted "size" $own.storageSize "class" $own.storageClassName) | trim -}}
{{- end -}}

{{- define "dapr.placementPeers" -}}
{{- $peers := list -}}
{{- range $n := until (int .Values.peers) -}}
{{- $pod := printf "dapr-placement-server-%d" $n -}}
{{- $peers = append $peers (printf "%s=%s.dapr-placement-server.%s.svc%s:%v" $pod $pod $.Release.Namespace $.Values.global.dnsSuffix $.Values.ports.raftRPCPort) -}}
{{- end -}}
{{ join "," $peers }}
{{- end -}}

{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_scheduler }}
{{- if .Values.global.scheduler.enabled }}
{{- $windows := eq .Values.global.daprControlPlaneOs "windows" }}
{{- $claims := include "dapr.claims" (dict "scope" . "set" "dapr-scheduler-server" "claim" "dapr-scheduler-data-dir" "wanted" (not .Values.cluster.inMemoryStorage) "size" .Values.cluster.storageSize "class" .Values.cluster.storageClassName) | trim }}
{{- $ownImage := ternary .Values.image.name "" (eq .Values.implementation "rust") }}
{{- $dataDir := ternary .Values.cluster.etcdDataDirWinPath .Values.cluster.etcdDataDirPath $windows }}
# Upstream's scheduler and the one in Rust accept the same arguments.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dapr-scheduler-server
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-scheduler-server
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.workloadAnnotations" . | nindent 2 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: dapr-scheduler-server
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: dapr-scheduler-server
  {{- with $claims }}
  volumeClaimTemplates:
  {{- . | nindent 2 }}
  {{- end }}
  {{- with and $claims .Values.cluster.persistentVolumeClaimRetentionPolicy }}
  persistentVolumeClaimRetentionPolicy: {{ toJson . }}
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-scheduler-server" "image" $ownImage) | nindent 8 }}
        {{- if include "dapr.schedulerServesPlacement" $.V }}
        dapr.io/serves-placement: "true"
        {{- end }}
      annotations:
        {{- include "dapr.podAnnotations" (dict "scope" . "name" "scheduler" "extra" .Values.statefulsetAnnotations) | nindent 8 }}
    spec:
      serviceAccountName: dapr-scheduler
      {{- include "dapr.tokenMount" . | nindent 6 }}
      enableServiceLinks: false
      {{- if eq .Values.implementation "rust" }}
      # A replica may wait 40 s until those that leave for good have given up their votes.
      terminationGracePeriodSeconds: 60
      {{- end }}
      {{- if int .Values.securityContext.fsGroup }}
      securityContext:
        fsGroup: {{ include "dapr.text" .Values.securityContext.fsGroup }}
      {{- end }}
      {{- with .Values.global.initContainers.scheduler }}
      initContainers:
        {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: dapr-scheduler-server
        image: {{ include "dapr.schedulerImage" (dict "scope" . "name" .Values.image.name "default" "scheduler") | quote }}
        imagePullPolicy: {{ .Values.global.imagePullPolicy }}
        {{- include "dapr.probes" (dict "scope" . "port" 8080 "member" true) | nindent 8 }}
        {{- include "dapr.securityContext" (dict "scope" . "runAs" (dict "runAsNonRoot" .Values.securityContext.runAsNonRoot)) | nindent 8 }}
        {{- include "dapr.resources" (dict "own" .Values.resources "cpu" (include "dapr.schedulerCpu" .Installed) "memory" "64Mi") | nindent 8 }}
        volumeMounts:
        - name: dapr-scheduler-data-dir
          mountPath: {{ $dataDir }}/
          readOnly: false
        - name: dapr-scheduler-writeable-identity
          mountPath: /tmp
        {{- include "dapr.identityMounts" . | nindent 8 }}
        {{- with .Values.global.extraVolumeMounts.scheduler }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - containerPort: 50006
        - name: etcd-client
          containerPort: {{ .Values.ports.etcdGRPCClientPort }}
        - name: etcd-peer
          containerPort: {{ .Values.ports.etcdGRPCPeerPort }}
        {{- if include "dapr.schedulerServesPlacement" $.V }}
        - name: placement
          containerPort: 50005
        {{- end }}
        {{- include "dapr.metricsContainerPort" . | nindent 8 }}
        {{- include "dapr.command" (dict "scope" . "binary" "/scheduler" "apiVersion" false) | nindent 8 }}
        - "--listen-address=0.0.0.0"
        - "--id"
        - "$(SCHEDULER_ID)"
        {{- include "dapr.schedulerEtcdArgs" . | nindent 8 }}
        - "--log-level"
        - {{ .Values.logLevel | quote }}
        {{- include "dapr.logAsJsonArg" . | nindent 8 }}
        {{- include "dapr.metricsArgs" . | nindent 8 }}
        - "--etcd-client-port"
        - "2379"
        - "--etcd-data-dir={{ $dataDir }}/{{ .Release.Namespace }}/$(SCHEDULER_ID)"
        {{- include "dapr.schedulerTuningArgs" . | nindent 8 }}
        {{- include "dapr.schedulerPlacementArgs" . | nindent 8 }}
        {{- include "dapr.tlsArgs" . | nindent 8 }}
        {{- with .Values.overrideBroadcastHostPort }}
        - "--override-broadcast-host-port={{ . }}"
        {{- end }}
        env:
        {{- include "dapr.env" (dict "scope" . "service" "scheduler" "own" (include "dapr.schedulerEnv" .)) | nindent 8 }}
      {{- with .Values.global.extraContainers.scheduler }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      {{- if not $claims }}
      - name: dapr-scheduler-data-dir
        {{ include "dapr.emptyDir" (dict "scope" . "medium" "Memory" "size" .Values.cluster.storageSize) }}
      {{- end }}
      - name: dapr-scheduler-writeable-identity
        {{ include "dapr.emptyDir" (dict "scope" .) }}
      {{- include "dapr.identityVolumes" . | nindent 6 }}
      {{- with .Values.global.extraVolumes.scheduler }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- include "dapr.affinity" (dict "scope" . "app" "dapr-scheduler-server" "spread" true "byPolicy" true) | nindent 6 }}
      {{- include "dapr.spread" (dict "app" "dapr-scheduler-server" "replicas" .Values.replicas) | nindent 6 }}
      {{- include "dapr.scheduling" . | nindent 6 }}
{{- end }}
{{- end }}

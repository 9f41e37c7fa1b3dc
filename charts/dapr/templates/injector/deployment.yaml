{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sidecar_injector }}
{{- if .Values.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dapr-sidecar-injector
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-sidecar-injector
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.workloadAnnotations" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      app: dapr-sidecar-injector
  template:
    metadata:
      labels:
        {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-sidecar-injector" "image" .Values.injectorImage.name) | nindent 8 }}
      annotations:
        {{- include "dapr.podAnnotations" (dict "scope" . "name" "injector" "extra" .Values.deploymentAnnotations) | nindent 8 }}
    spec:
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      serviceAccountName: dapr-injector
      {{- include "dapr.tokenMount" . | nindent 6 }}
      enableServiceLinks: false
      {{- with .Values.global.initContainers.injector }}
      initContainers:
        {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: dapr-sidecar-injector
        image: {{ include "dapr.controlPlaneImage" (dict "scope" . "name" .Values.injectorImage.name "default" "injector") | quote }}
        imagePullPolicy: {{ .Values.global.imagePullPolicy }}
        {{- include "dapr.probes" (dict "scope" . "port" .Values.healthzPort) | nindent 8 }}
        {{- include "dapr.securityContext" (dict "scope" . "runAs" (ternary (dict "runAsNonRoot" true) (dict "runAsUser" 1000) (eq .Values.runAsNonRoot true))) | nindent 8 }}
        {{- include "dapr.command" (dict "scope" . "binary" "/injector" "apiVersion" true) | nindent 8 }}
        - "--log-level"
        - {{ .Values.logLevel | quote }}
        {{- include "dapr.logAsJsonArg" . | nindent 8 }}
        {{- include "dapr.metricsArgs" . | nindent 8 }}
        - "--healthz-port"
        - {{ .Values.healthzPort | quote }}
        - "--scheduler-enabled={{ .Values.global.scheduler.enabled }}"
        env:
        {{- include "dapr.env" (dict "scope" . "service" "injector" "own" (include "dapr.injectorEnv" .)) | nindent 8 }}
        ports:
        - name: https
          containerPort: 4000
          protocol: TCP
        {{- include "dapr.metricsContainerPort" . | nindent 8 }}
        {{- include "dapr.debugContainerPort" . | nindent 8 }}
        {{- /* On a busy node the request is the pod's share of the CPU, and the API server waits for this pod. */}}
        {{- include "dapr.resources" (dict "own" (omit .Values.resources "sidecarContainer") "cpu" "100m" "memory" "32Mi") | nindent 8 }}
        volumeMounts:
        {{- include "dapr.identityMounts" . | nindent 8 }}
        {{- with .Values.global.extraVolumeMounts.injector }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.global.extraContainers.injector }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      {{- include "dapr.identityVolumes" . | nindent 6 }}
      {{- with .Values.global.extraVolumes.injector }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- include "dapr.affinity" (dict "scope" . "app" "dapr-sidecar-injector" "spread" .Values.global.ha.enabled "byPolicy" false) | nindent 6 }}
      {{- include "dapr.spread" (dict "app" "dapr-sidecar-injector" "replicas" .Values.replicas) | nindent 6 }}
      {{- include "dapr.scheduling" . | nindent 6 }}
{{- end }}
{{- end }}

{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_operator }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dapr-operator
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-operator
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.workloadAnnotations" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      app: dapr-operator
  template:
    metadata:
      labels:
        {{- include "dapr.podLabels" (dict "scope" . "app" "dapr-operator" "image" .Values.image.name) | nindent 8 }}
      annotations:
        {{- include "dapr.podAnnotations" (dict "scope" . "name" "operator" "extra" .Values.deploymentAnnotations) | nindent 8 }}
    spec:
      serviceAccountName: dapr-operator
      {{- include "dapr.tokenMount" . | nindent 6 }}
      enableServiceLinks: false
      {{- with .Values.global.initContainers.operator }}
      initContainers:
        {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: dapr-operator
        image: {{ include "dapr.controlPlaneImage" (dict "scope" . "name" .Values.image.name "default" "operator") | quote }}
        imagePullPolicy: {{ .Values.global.imagePullPolicy }}
        {{- include "dapr.probes" (dict "scope" . "port" 8080) | nindent 8 }}
        {{- include "dapr.securityContext" (dict "scope" . "runAs" (dict "runAsNonRoot" .Values.runAsNonRoot)) | nindent 8 }}
        env:
        {{- include "dapr.env" (dict "scope" . "service" "operator" "own" (include "dapr.operatorEnv" .)) | nindent 8 }}
        ports:
        - containerPort: 6500
        {{- include "dapr.metricsContainerPort" . | nindent 8 }}
        {{- include "dapr.debugContainerPort" . | nindent 8 }}
        {{- include "dapr.resources" (dict "own" .Values.resources "cpu" "10m" "memory" "32Mi") | nindent 8 }}
        volumeMounts:
        {{- include "dapr.identityMounts" . | nindent 8 }}
        {{- if not .Values.debug.enabled }}
        - name: dapr-operator-tmp
          mountPath: /tmp
        {{- end }}
        {{- with .Values.global.extraVolumeMounts.operator }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- include "dapr.command" (dict "scope" . "binary" "/operator" "apiVersion" true) | nindent 8 }}
        - "--watch-interval"
        - {{ include "dapr.text" .Values.watchInterval | quote }}
        - "--max-pod-restarts-per-minute"
        - {{ include "dapr.text" .Values.maxPodRestartsPerMinute | quote }}
        - "--log-level"
        - {{ .Values.logLevel | quote }}
        - "--trust-anchors-file"
        - {{ include "dapr.anchorsFile" . | quote }}
        {{- include "dapr.logAsJsonArg" . | nindent 8 }}
        {{- include "dapr.metricsArgs" . | nindent 8 }}
        {{- with include "dapr.watchNamespace" . }}
        - "--watch-namespace"
        - {{ . | quote }}
        {{- end }}
        {{- if not .Values.serviceReconciler.enabled }}
        - "--disable-service-reconciler"
        {{- end }}
        {{- if .Values.global.argoRolloutServiceReconciler.enabled }}
        - "--enable-argo-rollout-service-reconciler"
        {{- end }}
        {{- if .Values.global.operator.watchdogCanPatchPodLabels }}
        - "--watchdog-can-patch-pod-labels"
        {{- end }}
      {{- with .Values.global.extraContainers.operator }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      volumes:
      - name: dapr-operator-tmp
        emptyDir:
          sizeLimit: 64Mi
          medium: Memory
      {{- include "dapr.identityVolumes" . | nindent 6 }}
      {{- with .Values.global.extraVolumes.operator }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- include "dapr.affinity" (dict "scope" . "app" "dapr-operator" "spread" .Values.global.ha.enabled "byPolicy" false) | nindent 6 }}
      {{- include "dapr.spread" (dict "app" "dapr-operator" "replicas" .Values.replicas) | nindent 6 }}
      {{- include "dapr.scheduling" . | nindent 6 }}
{{- end }}

{{/* Settings that upstream's operator lacks are variables, because it refuses unknown flags. */}}
{{- define "dapr.operatorEnv" -}}
{{ include "dapr.namespaceEnv" . }}
{{- if ne .Values.resourceStatus "inform" }}
- name: DAPRCP_OPERATOR_RESOURCE_STATUS
  value: {{ .Values.resourceStatus | quote }}
{{- end }}
{{- with .Values.evictBeforeRootEnds }}
- name: DAPRCP_OPERATOR_EVICT_BEFORE_ROOT_ENDS
  value: {{ include "dapr.text" . | quote }}
{{- end }}
{{- with .Values.placementPort }}
- name: DAPRCP_OPERATOR_PLACEMENT_ADDRESS
  value: "dapr-placement-server.{{ $.Release.Namespace }}.svc{{ $.Values.global.dnsSuffix }}:{{ . }}"
{{- if $.Values.restartStrandedSidecars }}
- name: DAPRCP_OPERATOR_RESTART_STRANDED_SIDECARS
  value: "true"
{{- end }}
{{- end }}
{{- end -}}

{{/* Namespaces to watch. With namespaced rights, a cluster-wide watch would be forbidden. */}}
{{- define "dapr.watchNamespace" -}}
{{- if .Values.watchNamespace -}}
{{ .Values.watchNamespace }}
{{- else -}}
{{ join "," .Values.global.rbac.namespaces }}
{{- end -}}
{{- end -}}

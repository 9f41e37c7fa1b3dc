{{- include "dapr.prepare" . }}
{{- $global := .V.global }}
{{- $scope := .Scope.dapr_config }}
{{- if $global.prometheus.podMonitor.enabled }}
{{ include "dapr.monitoringHead" (dict "scope" $scope "kind" "PodMonitor" "name" "dapr-control-plane" "labels" $global.prometheus.podMonitor.labels) }}
spec:
  selector:
    matchExpressions:
    - key: app
      operator: In
      values: [dapr-operator, dapr-sentry, dapr-sidecar-injector, dapr-placement-server, dapr-scheduler-server]
  podMetricsEndpoints:
  - port: metrics
---
{{ include "dapr.monitoringHead" (dict "scope" $scope "kind" "PodMonitor" "name" "dapr-sidecars" "labels" $global.prometheus.podMonitor.labels) }}
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      dapr.io/sidecar-injected: "true"
  podMetricsEndpoints:
  - port: dapr-metrics
{{- end }}
{{- if $global.prometheus.alerts.enabled }}
{{- $base := "" }}
{{- with $global.prometheus.alerts.runbookBaseUrl }}{{ $base = print (trimSuffix "/" .) "/" }}{{ end }}
{{- $groups := list }}
{{- range concat (.Files.Get "files/alerts.yaml" | fromYaml).groups (.Files.Get "files/app-alerts.yaml" | fromYaml).groups }}
{{- $absent := or
  (and (eq .name "dapr-apps") (not $global.prometheus.alerts.apps))
  (and (eq .name "dapr-placement") (not (include "dapr.placementEnabled" $global)))
  (and (eq .name "dapr-scheduler") (not (include "dapr.ownScheduler" $.V)))
  (and (eq .name "dapr-injector") (not $.V.dapr_sidecar_injector.enabled)) }}
{{- if not $absent }}{{ $groups = append $groups . }}{{ end }}
{{- range .rules }}{{ $_ := set .annotations "runbook_url" (print $base .annotations.runbook_url) }}{{ end }}
{{- end }}
---
{{ include "dapr.monitoringHead" (dict "scope" $scope "kind" "PrometheusRule" "name" "dapr-control-plane" "labels" $global.prometheus.alerts.labels) }}
spec:
  groups:
  {{- toYaml $groups | nindent 2 }}
{{- end }}
{{- $dashboards := $global.prometheus.dashboards }}
{{- if $dashboards.enabled }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ base $path | trimSuffix ".json" }}-dashboard
  namespace: {{ default $.Release.Namespace $dashboards.namespace | quote }}
  labels:
    {{- include "dapr.merged" (list (include "dapr.labels" $scope | fromYaml) $dashboards.labels) | nindent 4 }}
  {{- with $dashboards.annotations }}
  annotations:
    {{- include "dapr.merged" (list .) | nindent 4 }}
  {{- end }}
data:
  {{- dict (base $path) ($.Files.Get $path) | toYaml | nindent 2 }}
{{- end }}
{{- end }}

{{/* dict "scope" . "kind" "PodMonitor" "name" name "labels" map */}}
{{- define "dapr.monitoringHead" -}}
apiVersion: monitoring.coreos.com/v1
kind: {{ .kind }}
metadata:
  name: {{ .name }}
  namespace: {{ .scope.Release.Namespace }}
  labels:
    {{- include "dapr.merged" (list (include "dapr.labels" .scope | fromYaml) .labels) | nindent 4 }}
{{- end -}}

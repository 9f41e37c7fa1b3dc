{{- include "dapr.prepare" . }}
{{- with include "dapr.valueWarnings" . | trim }}
# For `kubectl dapr check`. Helm prints no notes of a subchart, and GitOps tools show none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: dapr-chart-warnings
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "dapr.labels" $.Scope.dapr_config | nindent 4 }}
data:
  warnings: {{ toJson . }}
{{- end }}

{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_operator }}
# The operator's replicas write the data: the last change of each resource, and whether it has passed its trial.
apiVersion: v1
kind: ConfigMap
metadata:
  name: dapr-operator-ledger
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-operator
    {{- include "dapr.labels" . | nindent 4 }}
{{- end }}

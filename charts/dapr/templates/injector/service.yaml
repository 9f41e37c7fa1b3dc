{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sidecar_injector }}
{{- if .Values.enabled }}
apiVersion: v1
kind: Service
metadata:
  name: dapr-sidecar-injector
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.serviceAnnotations" (dict "scope" . "extra" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  selector:
    app: dapr-sidecar-injector
  ports:
  - name: https
    port: 443
    targetPort: https
    protocol: TCP
    appProtocol: https
  {{- include "dapr.metricsServicePort" . | nindent 2 }}
{{- end }}
{{- end }}

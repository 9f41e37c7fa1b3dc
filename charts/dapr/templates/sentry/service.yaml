{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_sentry }}
apiVersion: v1
kind: Service
metadata:
  name: dapr-sentry
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.serviceAnnotations" (dict "scope" . "extra" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  selector:
    app: dapr-sentry
  ports:
  - name: grpc
    protocol: TCP
    port: {{ .Values.ports.port }}
    targetPort: {{ .Values.ports.targetPort }}
    appProtocol: tls
  {{- include "dapr.metricsServicePort" . | nindent 2 }}
  {{- if .Values.oidc.enabled }}
  - name: oidc
    port: {{ .Values.oidc.server.port }}
    targetPort: 9080
    protocol: TCP
    appProtocol: {{ ternary "https" "http" (eq .Values.oidc.tls.enabled true) }}
  {{- end }}
{{- end }}

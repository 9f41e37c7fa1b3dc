{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_operator }}
apiVersion: v1
kind: Service
metadata:
  name: dapr-api
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.serviceAnnotations" (dict "scope" . "extra" .Values.apiService.annotations) | nindent 2 }}
spec:
  type: {{ .Values.apiService.type }}
  selector:
    app: dapr-operator
  ports:
  - name: grpc
    protocol: TCP
    port: {{ .Values.ports.port }}
    targetPort: {{ .Values.ports.targetPort }}
    appProtocol: tls
  {{- if ne (int .Values.ports.port) 80 }}
  # Sidecars before 1.14 connect to port 80.
  - name: legacy
    protocol: TCP
    port: 80
    targetPort: {{ .Values.ports.targetPort }}
    appProtocol: tls
  {{- end }}
  {{- include "dapr.metricsServicePort" . | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: dapr-webhook
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "dapr.labels" . | nindent 4 }}
  {{- with .Values.webhookService.annotations }}
  annotations:
    {{- include "dapr.merged" (list .) | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.webhookService.type }}
  selector:
    app: dapr-operator
  ports:
  - port: 443
    targetPort: 19443
    protocol: TCP
    appProtocol: https
{{- end }}

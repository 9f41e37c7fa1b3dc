{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_scheduler }}
{{- if .Values.global.scheduler.enabled }}
{{- $scope := . }}
{{- $isOurs := eq .Values.implementation "rust" }}
{{- range $headless := list false true }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ ternary "dapr-scheduler-server" "dapr-scheduler-server-a" $headless }}
  namespace: {{ $scope.Release.Namespace }}
  labels:
    app: dapr-scheduler-server
    {{- include "dapr.labels" $scope | nindent 4 }}
  {{- include "dapr.serviceAnnotations" (dict "scope" $scope "extra" $scope.Values.service.annotations) | nindent 2 }}
spec:
  {{- if $headless }}
  clusterIP: None
  {{- else }}
  type: ClusterIP
  {{- end }}
  selector:
    app: dapr-scheduler-server
  {{- /* Sidecars use the address that never changes. They would wait 20 s for a pod that is being deleted. */}}
  {{- if or $headless (not $isOurs) }}
  # Peers resolve each other before any of them is ready.
  publishNotReadyAddresses: true
  {{- end }}
  ports:
  - name: api
    {{- if $headless }}
    port: 50006
    {{- else }}
    port: 443
    targetPort: 50006
    {{- end }}
    appProtocol: tls
  - name: etcd-client
    port: {{ $scope.Values.ports.etcdGRPCClientPort }}
    appProtocol: tcp
  - name: etcd-peer
    port: {{ $scope.Values.ports.etcdGRPCPeerPort }}
    appProtocol: tls
  {{- include "dapr.metricsServicePort" $scope | nindent 2 }}
{{- end }}
{{- if $isOurs }}
---
{{ include "dapr.peerService" (dict "scope" . "app" "dapr-scheduler-server" "name" "etcd-peer" "port" .Values.ports.etcdGRPCPeerPort) }}
{{- end }}
{{- end }}
{{- end }}

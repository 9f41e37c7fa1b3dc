{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_placement }}
{{- if include "dapr.placementEnabled" .Values.global }}
apiVersion: v1
kind: Service
metadata:
  name: dapr-placement-server
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-placement-server
    {{- include "dapr.labels" . | nindent 4 }}
  {{- include "dapr.serviceAnnotations" (dict "scope" . "extra" .Values.service.annotations) | nindent 2 }}
spec:
  clusterIP: None
  selector:
    app: dapr-placement-server
  # Peers resolve each other before any of them is ready.
  publishNotReadyAddresses: true
  ports:
  - name: api
    port: {{ .Values.ports.apiPort }}
  - name: raft-node
    port: {{ .Values.ports.raftRPCPort }}
  {{- include "dapr.metricsServicePort" . | nindent 2 }}
---
# Sidecars connect to this address, which never changes. With the headless Service they would wait 20 s at each address
# of a deleted pod that DNS still has.
apiVersion: v1
kind: Service
metadata:
  name: dapr-placement-server-api
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-placement-server
    {{- include "dapr.labels" . | nindent 4 }}
  annotations:
    # Running sidecars still need it after a rollback to a chart without it.
    helm.sh/resource-policy: keep
spec:
  selector:
    app: dapr-placement-server
  ports:
  - name: api
    port: {{ .Values.ports.apiPort }}
---
# Replicas meet at this address, which never changes, while DNS has outdated addresses of their pods.
apiVersion: v1
kind: Service
metadata:
  name: dapr-placement-server-peers
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-placement-server
    {{- include "dapr.labels" . | nindent 4 }}
spec:
  selector:
    app: dapr-placement-server
  publishNotReadyAddresses: true
  ports:
  - name: raft-node
    port: {{ .Values.ports.raftRPCPort }}
{{- end }}
{{- end }}

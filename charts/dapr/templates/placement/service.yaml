{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_placement }}
{{- $isSeparate := include "dapr.placementEnabled" .Values.global }}
{{- if or $isSeparate (include "dapr.schedulerServesPlacement" $.V) }}
{{- /* Upstream's scheduler stops placing actors when the name of placement resolves, so its pods are not selected. */}}
{{- $selector := ternary (dict "app" "dapr-scheduler-server" "dapr.io/serves-placement" "true") (dict "app" "dapr-placement-server") (empty $isSeparate) }}
{{- $api := dict "name" "api" "port" .Values.ports.apiPort "appProtocol" "tls" }}
{{- if not $isSeparate }}{{ $_ := set $api "targetPort" 50005 }}{{ end }}
apiVersion: v1
kind: Service
metadata:
  name: dapr-placement-server
  namespace: {{ .Release.Namespace }}
  labels:
    app: dapr-placement-server
    {{- include "dapr.labels" . | nindent 4 }}
  {{- if $isSeparate }}
  {{- include "dapr.serviceAnnotations" (dict "scope" . "extra" .Values.service.annotations) | nindent 2 }}
  {{- else if .Values.service.annotations }}
  annotations:
    {{- include "dapr.merged" (list .Values.service.annotations) | nindent 4 }}
  {{- end }}
spec:
  clusterIP: None
  selector:
    {{- toYaml $selector | nindent 4 }}
  ports:
  {{- toYaml (list $api) | nindent 2 }}
  {{- if $isSeparate }}
  - name: raft-node
    port: {{ .Values.ports.raftRPCPort }}
    appProtocol: tls
  {{- include "dapr.metricsServicePort" . | nindent 2 }}
  # Peers resolve each other before any of them is ready.
  publishNotReadyAddresses: true
  {{- end }}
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
    {{- include "dapr.kept" . | nindent 4 }}
spec:
  selector:
    {{- toYaml $selector | nindent 4 }}
  ports:
  {{- toYaml (list $api) | nindent 2 }}
  {{- if not $isSeparate }}
  # The scheduler names this address to sidecars of 1.19 as the leader of placement.
  - name: scheduler
    port: 50006
    appProtocol: tls
  {{- end }}
{{- end }}
{{- if $isSeparate }}
---
{{ include "dapr.peerService" (dict "scope" . "app" "dapr-placement-server" "name" "raft-node" "port" .Values.ports.raftRPCPort) }}
{{- end }}
{{- end }}

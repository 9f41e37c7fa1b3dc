{{/* Takes the values. Returns "true" if the scheduler of this control plane is installed, otherwise nothing. */}}
{{- define "dapr.ownScheduler" -}}
{{- if and .global.scheduler.enabled (eq .dapr_scheduler.implementation "rust") }}true{{ end -}}
{{- end -}}

{{/*
Takes the values. Returns "true" if the scheduler of this control plane places actors, otherwise nothing. It also serves
the port and the Services of placement then.
*/}}
{{- define "dapr.schedulerServesPlacement" -}}
{{- if and (include "dapr.ownScheduler" .) .global.scheduler.placement.enabled }}true{{ end -}}
{{- end -}}

{{/* No flag is set unless the scheduler places actors, because an older image would refuse it. */}}
{{- define "dapr.schedulerPlacementArgs" -}}
{{- if .Values.global.scheduler.placement.enabled }}
- "--placement-enabled=true"
{{- if eq .Values.implementation "rust" }}
- "--placement-port=50005"
{{- with include "dapr.drainLimit" .Values }}
- "--placement-disseminate-drain-limit={{ . }}"
{{- end }}
{{- /* Sidecars deactivate all actors when the address of the leader changes. This one never does, and it has only
ready pods. */}}
- "--placement-leader-address=dapr-placement-server-api.{{ .Release.Namespace }}.svc{{ .Values.global.dnsSuffix }}:50006"
{{- end }}
{{- end }}
{{- end -}}

{{/* Takes the values. Returns "true" if backups are made on a schedule, otherwise nothing. */}}
{{- define "dapr.schedulerBackups" -}}
{{- if and (include "dapr.ownScheduler" .) .dapr_scheduler.backup.schedule }}true{{ end -}}
{{- end -}}

{{/* dict "scope" . "name" image.name "default" name: the image of the chosen scheduler. */}}
{{- define "dapr.schedulerImage" -}}
{{- include (ternary "dapr.controlPlaneImage" "dapr.runtimeImage" (eq .scope.Values.implementation "rust")) . -}}
{{- end -}}

{{- define "dapr.schedulerEtcdArgs" -}}
{{- $peers := list -}}
{{- range $n := until (int .Values.replicas) -}}
{{- $pod := printf "dapr-scheduler-server-%d" $n -}}
{{- $peers = append $peers (printf "%s=https://%s.dapr-scheduler-server.%s.svc%s:2380" $pod $pod $.Release.Namespace $.Values.global.dnsSuffix) -}}
{{- end -}}
- "--etcd-initial-cluster"
- {{ join "," $peers | quote }}
- "--etcd-embed={{ .Values.etcdEmbed }}"
{{- with .Values.etcdClientEndpoints }}
- "--etcd-client-endpoints"
- {{ join "," . | quote }}
{{- end }}
{{- with .Values.etcdClientUsername }}
- "--etcd-client-username"
- {{ . | quote }}
{{- end }}
{{- if .Values.etcdClientPasswordSecret.name }}
- "--etcd-client-password"
- "$(ETCD_CLIENT_PASSWORD)"
{{- else if .Values.etcdClientPassword }}
- "--etcd-client-password"
- {{ .Values.etcdClientPassword | quote }}
{{- end }}
{{- end -}}

{{/*
`--workers` exists since 1.17, and `--etcd-max-txn-ops` since 1.18. A scheduler exits if it does not know a flag, and its
image may be older than the chart, because `--reuse-values` and `global.tag` keep it. If the tag is no version, a flag is
set only if its value is not the default.
*/}}
{{- define "dapr.schedulerTuningArgs" -}}
{{- $values := .Values -}}
{{- $image := include "dapr.schedulerImage" (dict "scope" . "name" $values.image.name "default" "scheduler") -}}
{{- $version := include "dapr.imageVersion" $image -}}
{{- range $flag := list
  (list "space-quota" "etcdSpaceQuota")
  (list "compaction-mode" "etcdCompactionMode")
  (list "compaction-retention" "etcdCompactionRetention")
  (list "snapshot-count" "etcdSnapshotCount")
  (list "max-snapshots" "etcdMaxSnapshots")
  (list "max-wals" "etcdMaxWals")
  (list "backend-batch-limit" "etcdBackendBatchLimit")
  (list "backend-batch-interval" "etcdBackendBatchInterval")
  (list "experimental-bootstrap-defrag-threshold-megabytes" "etcdDefragThresholdMB")
  (list "initial-election-tick-advance" "etcdInitialElectionTickAdvance")
  (list "metrics" "etcdMetrics") }}
- "--etcd-{{ index $flag 0 }}={{ include "dapr.text" (index $values (index $flag 1)) }}"
{{- end }}
{{- range $flag := list (list "workers" $values.workers "2048" ">=1.17") (list "etcd-max-txn-ops" $values.etcdMaxTxnOps "10000" ">=1.18") }}
{{- $value := include "dapr.text" (index $flag 1) }}
{{- if ternary (semverCompare (index $flag 3) (default "0.0.0" $version)) (ne $value (index $flag 2)) (ne $version "") }}
- "--{{ index $flag 0 }}={{ $value }}"
{{- end }}
{{- end }}
{{- with $values.appSpaceQuota }}
- "--app-space-quota={{ include "dapr.text" . }}"
{{- end }}
{{- with $values.namespaceSpaceQuota }}
- "--namespace-space-quota={{ include "dapr.text" . }}"
{{- end }}
{{- with $values.maxJobSize }}
- "--max-job-size={{ include "dapr.text" . }}"
{{- end }}
{{- if eq $values.implementation "rust" }}
{{- if not $values.autoRepair }}
- "--auto-repair=false"
{{- end }}
{{- if $values.serveBacklog }}
- "--serve-backlog=true"
{{- end }}
{{- if $values.oneReplicaPerSidecar }}
- "--one-replica-per-sidecar=true"
{{- end }}
{{- end }}
{{- end -}}

{{- define "dapr.schedulerEnv" -}}
- name: SCHEDULER_ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{ include "dapr.namespaceEnv" . }}
{{- if eq .Values.implementation "rust" }}
{{ include "dapr.peerEnv" (dict "scope" . "component" "SCHEDULER" "service" "dapr-scheduler-server-peers" "port" .Values.ports.etcdGRPCPeerPort) }}
{{- if .Values.global.scheduler.placement.enabled }}
{{ include "dapr.leaseEnv" (dict "prefix" "DAPRCP_SCHEDULER_PLACEMENT" "actors" .Values.global.actors) }}
{{- end }}
{{- end }}
{{- /* The address that sidecars are told. A pod may have others, which only its own node reaches. */}}
- name: DAPR_HOST_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
- name: POD_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
{{- with .Values.etcdClientPasswordSecret }}
{{- if .name }}
- name: ETCD_CLIENT_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ .name }}
      key: {{ .key }}
{{- end }}
{{- end }}
{{- end -}}

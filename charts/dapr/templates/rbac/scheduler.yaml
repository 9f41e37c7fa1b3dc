{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_rbac }}
{{- if .Values.global.scheduler.enabled }}
{{ include "dapr.serviceAccount" (dict "scope" . "name" "scheduler") }}
---
# Upstream's scheduler and the one in Rust watch Namespaces, which a Role cannot allow.
{{ include "dapr.roleHead" (dict "scope" . "kind" "ClusterRole" "name" "dapr-scheduler") }}
rules:
- apiGroups: [""]
  resources: ["namespaces"]
  verbs: ["get", "list", "watch"]
---
{{ include "dapr.binding" (dict "scope" . "kind" "ClusterRole" "name" "dapr-scheduler" "account" "dapr-scheduler") }}
---
# A scheduler places actors only while no pod of placement exists. Upstream's is not ready without this watch.
{{ include "dapr.roleHead" (dict "scope" . "kind" "Role" "name" "dapr-scheduler-pods") }}
rules:
- apiGroups: [""]
  resources: ["pods"]
  verbs: [{{ if ne $.V.dapr_scheduler.implementation "rust" }}"get", {{ end }}"list", "watch"]
---
{{ include "dapr.binding" (dict "scope" . "kind" "Role" "name" "dapr-scheduler-pods" "account" "dapr-scheduler") }}
{{- if eq $.V.dapr_scheduler.implementation "rust" }}
---
# A replica that stops reads how many replicas remain, to let those that leave for good stop first.
{{ include "dapr.roleHead" (dict "scope" . "kind" "Role" "name" "dapr-scheduler") }}
rules:
- apiGroups: ["apps"]
  resources: ["statefulsets/scale"]
  verbs: ["get"]
  resourceNames: ["dapr-scheduler-server"]
---
{{ include "dapr.binding" (dict "scope" . "kind" "Role" "name" "dapr-scheduler" "account" "dapr-scheduler") }}
{{- end }}
{{- end }}
{{- end }}

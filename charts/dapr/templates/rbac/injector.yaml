{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_rbac }}
{{ include "dapr.serviceAccount" (dict "scope" . "name" "injector") }}
{{- if $.V.dapr_sidecar_injector.enabled }}
---
{{ include "dapr.roleHead" (dict "scope" . "kind" "ClusterRole" "name" "dapr-injector") }}
rules:
# The injector writes the CA bundle into its own webhook configurations.
- apiGroups: ["admissionregistration.k8s.io"]
  resources: ["mutatingwebhookconfigurations"{{ if ne $.V.dapr_sidecar_injector.advice "none" }}, "validatingwebhookconfigurations"{{ end }}]
  verbs: ["list", "watch", "patch"]
  resourceNames: ["dapr-sidecar-injector"{{ if $.V.dapr_sidecar_injector.seesEveryPod }}, {{ include "dapr.lastWebhook" . | quote }}{{ end }}]
# Annotations of a Namespace are defaults for its pods.
- apiGroups: [""]
  resources: ["namespaces"]
  verbs: ["list", "watch"]
{{- if include "dapr.mayBeUpstreams" (dict "global" .Values.global "name" $.V.dapr_sidecar_injector.injectorImage.name) }}
# Upstream's injector exits without this right.
- apiGroups: [""]
  resources: ["serviceaccounts"]
  verbs: ["get", "list"]
{{- end }}
{{- if not .Values.global.rbac.namespaced }}
{{ include "dapr.injectorPodRules" . }}
{{- end }}
---
{{ include "dapr.binding" (dict "scope" . "kind" "ClusterRole" "name" "dapr-injector" "account" "dapr-injector") }}
{{- end }}
---
{{ include "dapr.roleHead" (dict "scope" . "kind" "Role" "name" "dapr-injector") }}
rules:
{{- if .Values.global.rbac.namespaced }}
{{ include "dapr.injectorPodRules" . }}
{{- end }}
- apiGroups: ["dapr.io"]
  resources: ["configurations"]
  verbs: ["get", "list", "watch"]
---
{{ include "dapr.binding" (dict "scope" . "kind" "Role" "name" "dapr-injector" "account" "dapr-injector") }}
{{- include "dapr.rolesElsewhere" (dict "scope" . "name" "dapr-injector" "rules" (include "dapr.injectorPodRules" .)) }}
{{- end }}

{{/* Rights of the injector in the namespaces of applications. */}}
{{- define "dapr.injectorPodRules" -}}
- apiGroups: ["dapr.io"]
  resources: ["components"]
  verbs: ["list", "watch"]
# If a pod gets no sidecar, its controller gets an Event with the reason.
- apiGroups: [""]
  resources: ["events"]
  verbs: ["create"]
# The injector checks that a pod's controller exists, before it creates an Event, or adds default variables or the
# containers of Components.
- apiGroups: [""]
  resources: ["replicationcontrollers"]
  verbs: ["get"]
- apiGroups: ["apps"]
  resources: ["daemonsets", "replicasets", "statefulsets"]
  verbs: ["get"]
- apiGroups: ["batch"]
  resources: ["jobs"]
  verbs: ["get"]
{{- end -}}

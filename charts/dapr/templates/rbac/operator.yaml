{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_rbac }}
{{- $global := .Values.global }}
{{- $namespaced := $global.rbac.namespaced }}
{{- $operator := $.V.dapr_operator }}
{{- $watchdog := ne (toString $operator.watchInterval) "0" }}
{{- $roots := not (has (toString (default "" $operator.evictBeforeRootEnds)) (list "" "0" "0s")) }}
{{- $evicts := or $watchdog $roots $operator.placementPort }}
{{- $rules := dict "global" $global "secrets" (and (empty $operator.secretNamespaces) (not $global.hardened)) "watchdog" $watchdog "evicts" $evicts "reconciler" $operator.serviceReconciler.enabled }}
{{- $_ := set $rules "upstreams" (include "dapr.mayBeUpstreams" (dict "global" $global "name" $operator.image.name)) }}
{{ include "dapr.serviceAccount" (dict "scope" . "name" "operator") }}
---
{{ include "dapr.roleHead" (dict "scope" . "kind" "ClusterRole" "name" "dapr-operator-admin") }}
rules:
# The operator writes the address and the CA bundle of the conversion webhook.
- apiGroups: ["apiextensions.k8s.io"]
  resources: ["customresourcedefinitions"]
  verbs: ["get", "list", "watch", "patch"]
  resourceNames: ["subscriptions.dapr.io"]
# It watches whether it has validating webhooks, and then writes their paths and their CA bundle too.
- apiGroups: ["admissionregistration.k8s.io"]
  resources: ["validatingwebhookconfigurations"]
  verbs: ["get", "list", "watch"{{ if include "dapr.operatorAdvises" $.V }}, "patch"{{ end }}]
  resourceNames: ["dapr-operator"]
{{- if $evicts }}
# The operator evicts only pods that the injector's webhook selects. Others would come back without a sidecar.
{{- if $roots }}
# Its CA bundle tells whether the injector has the current root.
{{- end }}
- apiGroups: ["admissionregistration.k8s.io"]
  resources: ["mutatingwebhookconfigurations"]
  verbs: ["get"]
  resourceNames: ["dapr-sidecar-injector"]
- apiGroups: [""]
  resources: ["namespaces"]
  verbs: ["get"]
{{- end }}
{{- if not $namespaced }}
{{ include "dapr.operatorRules" $rules }}
{{- end }}
---
{{ include "dapr.binding" (dict "scope" . "kind" "ClusterRole" "name" "dapr-operator-admin" "account" "dapr-operator") }}
---
{{ include "dapr.roleHead" (dict "scope" . "kind" "Role" "name" "dapr-operator") }}
rules:
- apiGroups: ["coordination.k8s.io"]
  resources: ["leases"]
  verbs: ["get", "update"]
  resourceNames: ["operator.dapr.io"]
# The operator reads the trust domain and the address of sentry at its start.
- apiGroups: ["dapr.io"]
  resources: ["configurations"]
  verbs: ["get"]
  resourceNames: ["daprsystem"]
# No `resourceNames`, because the name is unknown when the API server authorises a `create`.
- apiGroups: ["coordination.k8s.io"]
  resources: ["leases"]
  verbs: ["create"]
# Its replicas share the last change of each resource.
- apiGroups: [""]
  resources: ["configmaps"]
  verbs: ["get", "list", "watch", "patch"]
  resourceNames: ["dapr-operator-ledger"]
{{- if $roots }}
# Before it evicts a pod that lacks the current root, it reads when the old one ends.
- apiGroups: [""]
  resources: ["configmaps"]
  verbs: ["get", "list", "watch"]
  resourceNames: ["dapr-trust-bundle"]
{{- end }}
{{- if $namespaced }}
{{ include "dapr.operatorRules" $rules }}
{{- end }}
---
{{ include "dapr.binding" (dict "scope" . "kind" "Role" "name" "dapr-operator" "account" "dapr-operator") }}
{{- include "dapr.rolesElsewhere" (dict "scope" . "name" "dapr-operator" "rules" (include "dapr.operatorRules" $rules)) }}
{{- range $namespace := $operator.secretNamespaces }}
---
{{ include "dapr.roleHead" (dict "scope" $.Scope.dapr_rbac "kind" "Role" "name" "dapr-operator-secrets" "namespace" $namespace) }}
rules:
- apiGroups: [""]
  resources: ["secrets"]
  verbs: ["get", "list", "watch"]
---
{{ include "dapr.binding" (dict "scope" $.Scope.dapr_rbac "kind" "Role" "name" "dapr-operator-secrets" "account" "dapr-operator" "namespace" $namespace) }}
{{- end }}
{{- end }}

{{/*
Rights of the operator in the namespaces that it watches.
dict "global" . "secrets" bool "watchdog" bool "evicts" bool "reconciler" bool "upstreams" text: what needs further rights
*/}}
{{- define "dapr.operatorRules" -}}
- apiGroups: ["dapr.io"]
  resources: ["components", "configurations", "subscriptions", "resiliencies", "httpendpoints", "mcpservers", "workflowaccesspolicies"]
  verbs: ["list", "watch"]
- apiGroups: ["dapr.io"]
  resources:
    ["components/status", "configurations/status", "subscriptions/status", "resiliencies/status", "httpendpoints/status", "mcpservers/status", "workflowaccesspolicies/status"]
  verbs: ["patch"]
- apiGroups: [""]
  resources: ["pods"]
  verbs: ["get", "list", "watch"{{ if .global.operator.watchdogCanPatchPodLabels }}, "patch"{{ end }}]
# The operator reports problems with a resource as Events on it.
- apiGroups: [""]
  resources: ["events"]
  verbs: ["create"]
{{- if .secrets }}
- apiGroups: [""]
  resources: ["secrets"]
  verbs: ["get", "list", "watch"]
{{- end }}
{{- if .evicts }}
- apiGroups: [""]
  resources: ["pods/eviction"]
  verbs: ["create"]
# Its controller and the injector tell whether an evicted pod would be replaced.
- apiGroups: ["apps"]
  resources: ["deployments", "replicasets", "statefulsets", "daemonsets"]
  verbs: ["get"]
- apiGroups: [""]
  resources: ["replicationcontrollers"]
  verbs: ["get"]
{{- end }}
{{- if .watchdog }}
# The watchdog also looks for an injector in other namespaces.
- apiGroups: ["apps"]
  resources: ["deployments"]
  verbs: ["list"]
{{- if .upstreams }}
# Upstream's watchdog deletes pods.
- apiGroups: [""]
  resources: ["pods"]
  verbs: ["delete"]
{{- end }}
{{- end }}
{{- if .reconciler }}
- apiGroups: ["apps"]
  resources: ["deployments", "statefulsets"]
  verbs: ["get", "list", "watch"]
- apiGroups: [""]
  resources: ["services"]
  verbs: ["get", "list", "watch", "create", "update", "delete"]
# Some API servers require this right to set a workload as the owner of its Service.
- apiGroups: ["apps"]
  resources: ["deployments/finalizers", "statefulsets/finalizers"]
  verbs: ["update"]
{{- if .global.argoRolloutServiceReconciler.enabled }}
- apiGroups: ["argoproj.io"]
  resources: ["rollouts"]
  verbs: ["get", "list", "watch"]
- apiGroups: ["argoproj.io"]
  resources: ["rollouts/finalizers"]
  verbs: ["update"]
{{- end }}
{{- end }}
{{- end -}}

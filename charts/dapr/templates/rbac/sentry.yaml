{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_rbac }}
{{ include "dapr.serviceAccount" (dict "scope" . "name" "sentry") }}
---
{{ include "dapr.roleHead" (dict "scope" . "kind" "ClusterRole" "name" "dapr-sentry") }}
rules:
- apiGroups: ["authentication.k8s.io"]
  resources: ["tokenreviews"]
  verbs: ["create"]
{{- if not .Values.global.rbac.namespaced }}
{{ include "dapr.sentryCallerRules" . }}
{{- end }}
---
{{ include "dapr.binding" (dict "scope" . "kind" "ClusterRole" "name" "dapr-sentry" "account" "dapr-sentry") }}
---
{{ include "dapr.roleHead" (dict "scope" . "kind" "Role" "name" "dapr-sentry") }}
rules:
- apiGroups: [""]
  resources: ["secrets"]
  verbs: ["get", "list", "watch", "update"]
  resourceNames: ["dapr-trust-bundle"]
- apiGroups: [""]
  resources: ["configmaps"]
  verbs: ["get", "list", "watch", "update"]
  resourceNames: ["dapr-trust-bundle"]
# Sentry reports problems with the trust bundle as Events on its Secret.
- apiGroups: [""]
  resources: ["events"]
  verbs: ["create"]
{{- if $.V.dapr_sentry.externalIssuer.certManager.issuerRef.name }}
# Sentry asks cert-manager for its issuer. It may not approve the request.
- apiGroups: ["cert-manager.io"]
  resources: ["certificaterequests"]
  verbs: ["create"]
- apiGroups: ["cert-manager.io"]
  resources: ["certificaterequests"]
  verbs: ["get", "delete"]
  resourceNames: ["dapr-sentry-issuer"]
{{- end }}
{{- if .Values.global.rbac.namespaced }}
{{ include "dapr.sentryCallerRules" . }}
{{- end }}
---
{{ include "dapr.binding" (dict "scope" . "kind" "Role" "name" "dapr-sentry" "account" "dapr-sentry") }}
{{- include "dapr.rolesElsewhere" (dict "scope" . "name" "dapr-sentry" "rules" (include "dapr.sentryCallerRules" .)) }}
{{- end }}

{{/* Sentry reads the pod that requests a certificate, and its Configuration. */}}
{{- define "dapr.sentryCallerRules" -}}
- apiGroups: ["dapr.io"]
  resources: ["configurations"]
  verbs: ["list", "get", "watch"]
- apiGroups: [""]
  resources: ["pods"]
  verbs: ["list", "get", "watch"]
{{- end -}}

{{- include "dapr.prepare" . }}
{{- with .Scope.dapr_rbac }}
{{- if .Values.aggregateToEdit }}
{{ include "dapr.roleHead" (dict "scope" . "kind" "ClusterRole" "name" "dapr-resource-reader") }}
    # Not to `view`, which may not read Secrets: a Component may have a password.
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: ["dapr.io"]
  resources: ["components", "configurations", "httpendpoints", "mcpservers", "resiliencies", "subscriptions", "workflowaccesspolicies"]
  verbs: ["get", "list", "watch"]
{{- end }}
{{- end }}

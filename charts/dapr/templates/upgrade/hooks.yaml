{{- /* docs/upgrade.md describes these hooks. */}}
{{- include "dapr.prepare" . }}
{{- $steps := include "dapr.upgradeSteps" . | fromJson }}
{{- if and $steps (not (include "dapr.mayBeUpstreams" (dict "global" .V.global "name" .V.dapr_operator.image.name))) }}
{{- $scope := .Scope.dapr_operator }}
{{- $replaces := or $steps.placement $steps.scheduler }}
{{- $before := list (ternary "pre-upgrade" "pre-install" .Release.IsUpgrade) }}
{{- $all := ternary $before (append $before "post-upgrade") (not $replaces) }}
{{- $labels := include "dapr.labels" $scope | fromYaml }}
{{- $metadata := dict "name" "dapr-upgrade" "namespace" .Release.Namespace "labels" $labels }}
{{- $needed := list (dict "events" $before "object" (dict "apiVersion" "v1" "kind" "ServiceAccount" "metadata" $metadata | toYaml)) }}

{{- if $steps.crds }}
{{- $files := dict }}
{{- $names := list }}
{{- range $path := $steps.crds }}
{{- $definition := $.Files.Get $path | fromYaml }}
{{- $_ := set $files (print $definition.metadata.name ".json") (toJson $definition) }}
{{- $names = append $names $definition.metadata.name }}
{{- end }}
{{- $role := dict "scope" $scope "kind" "ClusterRole" "name" "dapr-upgrade" "account" "dapr-upgrade" }}
{{- $rule := dict "apiGroups" (list "apiextensions.k8s.io") "resources" (list "customresourcedefinitions") "verbs" (list "get" "create" "patch") "resourceNames" $names }}
{{- range list
  (dict "apiVersion" "v1" "kind" "ConfigMap" "metadata" $metadata "data" $files | toYaml)
  (print (include "dapr.roleHead" $role) "\n" (dict "rules" (list $rule) | toYaml))
  (include "dapr.binding" $role) }}
{{- $needed = append $needed (dict "events" $before "object" .) }}
{{- end }}
{{- end }}

{{- if $replaces }}
{{- $rules := include "dapr.upgradeRules" (dict "root" . "steps" $steps) }}
{{- $role := dict "scope" $scope "kind" "Role" "name" "dapr-upgrade" "account" "dapr-upgrade" }}
{{- range list (print (include "dapr.roleHead" $role) "\n" $rules) (include "dapr.binding" $role) }}
{{- $needed = append $needed (dict "events" $before "object" .) }}
{{- end }}
{{- /* Helm would delete these rights when it gives up, and the hook could not follow a rollback. They go with its Job. */}}
{{- $role = dict "scope" $scope "kind" "Role" "name" "dapr-upgrade-finish" "account" "dapr-upgrade-finish" }}
{{- range list
  (dict "apiVersion" "v1" "kind" "ServiceAccount" "metadata" (merge (dict "name" $role.name) $metadata) | toYaml)
  (print (include "dapr.roleHead" $role) "\n" $rules "\n" (include "dapr.handOverRules" .))
  (include "dapr.binding" $role) }}
{{- $needed = append $needed (dict "events" (list "post-upgrade") "object" . "stays" true) }}
{{- end }}
{{- end }}

{{- $policy := .V.global.networkPolicy }}
{{- if $policy.enabled }}
{{- $flows := dict "scope" $scope "app" "dapr-upgrade" "ingress" list "egress" (include "dapr.toAPIServer" $policy | fromJsonArray) }}
{{- $needed = append $needed (dict "events" $all "object" (include "dapr.networkPolicy" $flows)) }}
{{- if $policy.cilium }}
{{- $cilium := dict "scope" $scope "name" "dapr-upgrade" "apps" (list "dapr-upgrade") }}
{{- $needed = append $needed (dict "events" $all "object" (include "dapr.ciliumPolicy" $cilium)) }}
{{- end }}
{{- end }}

{{- range $needed }}
---
{{ include "dapr.hook" (set . "weight" 0) }}
{{- end }}
{{- range $event := $all }}
{{- $job := dict "scope" $scope "steps" $steps "command" (ternary "finish" "prepare" (eq $event "post-upgrade")) }}
---
{{ include "dapr.hook" (dict "object" (include "dapr.upgradeJob" $job) "events" (list $event) "weight" 1) }}
{{- end }}
{{- end }}
